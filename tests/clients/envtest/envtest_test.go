// Package envtest runs a controller of a custom resource in controller-runtime's test environment, whose API server and
// etcd are links to trireme in $KUBEBUILDER_ASSETS.
package envtest

import (
	"context"
	"os"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

// Maximum time for a controller to react.
const timeout = 30 * time.Second

var widget = schema.GroupVersionKind{Group: "example.com", Version: "v1", Kind: "Widget"}

// Definition of Widgets with a size from 1 to 10 and a status.
func definition() *apiextensionsv1.CustomResourceDefinition {
	low, high := 1.0, 10.0
	object := func(properties map[string]apiextensionsv1.JSONSchemaProps) apiextensionsv1.JSONSchemaProps {
		return apiextensionsv1.JSONSchemaProps{Type: "object", Properties: properties}
	}
	size := apiextensionsv1.JSONSchemaProps{Type: "integer", Minimum: &low, Maximum: &high}
	all := object(map[string]apiextensionsv1.JSONSchemaProps{
		"spec":   object(map[string]apiextensionsv1.JSONSchemaProps{"size": size}),
		"status": object(map[string]apiextensionsv1.JSONSchemaProps{"configMap": {Type: "string"}}),
	})
	return &apiextensionsv1.CustomResourceDefinition{
		ObjectMeta: metav1.ObjectMeta{Name: "widgets.example.com"},
		Spec: apiextensionsv1.CustomResourceDefinitionSpec{
			Group: widget.Group,
			Names: apiextensionsv1.CustomResourceDefinitionNames{Plural: "widgets", Kind: widget.Kind},
			Scope: apiextensionsv1.NamespaceScoped,
			Versions: []apiextensionsv1.CustomResourceDefinitionVersion{{
				Name: widget.Version, Served: true, Storage: true,
				Schema:       &apiextensionsv1.CustomResourceValidation{OpenAPIV3Schema: &all},
				Subresources: &apiextensionsv1.CustomResourceSubresources{Status: &apiextensionsv1.CustomResourceSubresourceStatus{}},
			}},
		},
	}
}

func newWidget(name string, size int64) *unstructured.Unstructured {
	object := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"size": size}}}
	object.SetGroupVersionKind(widget)
	object.SetNamespace("default")
	object.SetName(name)
	return object
}

// Reconciler that creates a ConfigMap for each Widget and names it in the status.
type reconciler struct{ client.Client }

func (r reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	object := newWidget(request.Name, 1)
	if err := r.Get(ctx, request.NamespacedName, object); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	configMap := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: request.Namespace, Name: request.Name}}
	if err := ctrl.SetControllerReference(object, configMap, r.Scheme()); err != nil {
		return ctrl.Result{}, err
	}
	if err := r.Create(ctx, configMap); err != nil && !apierrors.IsAlreadyExists(err) {
		return ctrl.Result{}, err
	}
	if err := unstructured.SetNestedField(object.Object, configMap.Name, "status", "configMap"); err != nil {
		return ctrl.Result{}, err
	}
	return ctrl.Result{}, r.Status().Update(ctx, object)
}

// Returns once a condition holds, or fails the test.
func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for end := time.Now().Add(timeout); !condition(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", timeout, what)
		}
	}
}

func TestOperator(t *testing.T) {
	environment := &envtest.Environment{CRDs: []*apiextensionsv1.CustomResourceDefinition{definition()}}
	environment.ControlPlane.GetAPIServer().Out, environment.ControlPlane.GetAPIServer().Err = os.Stdout, os.Stderr
	environment.ControlPlane.Etcd = &envtest.Etcd{Out: os.Stdout, Err: os.Stderr}
	defer func() {
		if err := environment.Stop(); err != nil {
			t.Error(err)
		}
	}()
	config, err := environment.Start()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	admin, err := client.New(config, client.Options{})
	if err != nil {
		t.Fatal(err)
	}

	t.Run("objects are validated by the definition", func(t *testing.T) {
		if err := admin.Create(ctx, newWidget("large", 11)); !apierrors.IsInvalid(err) {
			t.Fatalf("a Widget of size 11: %v", err)
		}
	})

	t.Run("a controller reconciles custom resources", func(t *testing.T) {
		manager, err := ctrl.NewManager(config, ctrl.Options{Metrics: metricsserver.Options{BindAddress: "0"}})
		if err != nil {
			t.Fatal(err)
		}
		watched := &unstructured.Unstructured{}
		watched.SetGroupVersionKind(widget)
		err = ctrl.NewControllerManagedBy(manager).For(watched).Owns(&corev1.ConfigMap{}).Complete(reconciler{manager.GetClient()})
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = manager.Start(ctx) }()
		object := newWidget("one", 1)
		if err := admin.Create(ctx, object); err != nil {
			t.Fatal(err)
		}
		eventually(t, "status of the Widget", func() bool {
			err := admin.Get(ctx, client.ObjectKeyFromObject(object), object)
			name, _, _ := unstructured.NestedString(object.Object, "status", "configMap")
			return err == nil && name == "one"
		})
	})

	t.Run("Pods need no ServiceAccount", func(t *testing.T) {
		pod := &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "p"},
			Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "example.com/c"}}},
		}
		if err := admin.Create(ctx, pod); err != nil {
			t.Fatal(err)
		}
	})

	t.Run("a user has the permissions of its roles", func(t *testing.T) {
		user, err := environment.AddUser(envtest.User{Name: "alice", Groups: []string{"dev"}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		alice, err := client.New(user.Config(), client.Options{})
		if err != nil {
			t.Fatal(err)
		}
		list := func() error { return alice.List(ctx, &corev1.ConfigMapList{}, client.InNamespace("default")) }
		if err := list(); !apierrors.IsForbidden(err) {
			t.Fatalf("without a role: %v", err)
		}
		binding := &rbacv1.RoleBinding{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "dev"},
			Subjects:   []rbacv1.Subject{{Kind: "Group", Name: "dev", APIGroup: rbacv1.GroupName}},
			RoleRef:    rbacv1.RoleRef{Kind: "ClusterRole", Name: "view", APIGroup: rbacv1.GroupName},
		}
		if err := admin.Create(ctx, binding); err != nil {
			t.Fatal(err)
		}
		eventually(t, "permission of the role", func() bool { return list() == nil })
	})
}
