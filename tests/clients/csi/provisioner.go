package main

import (
	"context"
	"fmt"

	"github.com/container-storage-interface/spec/lib/go/csi"
	snapshots "github.com/kubernetes-csi/external-snapshotter/client/v8/clientset/versioned"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/sig-storage-lib-external-provisioner/v13/controller"
)

// provisioner creates volumes for claims, as external-provisioner does with the same library.
type provisioner struct {
	*driver
	client    kubernetes.Interface
	snapshots snapshots.Interface
}

// content resolves the dataSource of a claim; nil without one.
func (p provisioner) content(ctx context.Context, claim *v1.PersistentVolumeClaim) (*csi.VolumeContentSource, error) {
	source, options := claim.Spec.DataSource, metav1.GetOptions{}
	if source == nil {
		return nil, nil
	}
	if source.Kind == "PersistentVolumeClaim" {
		original, err := p.client.CoreV1().PersistentVolumeClaims(claim.Namespace).Get(ctx, source.Name, options)
		if err != nil {
			return nil, err
		}
		volume := &csi.VolumeContentSource_VolumeSource{VolumeId: original.Spec.VolumeName}
		return &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Volume{Volume: volume}}, nil
	}
	api := p.snapshots.SnapshotV1()
	taken, err := api.VolumeSnapshots(claim.Namespace).Get(ctx, source.Name, options)
	if err != nil {
		return nil, err
	}
	if taken.Status == nil || taken.Status.ReadyToUse == nil || !*taken.Status.ReadyToUse {
		return nil, fmt.Errorf("snapshot %s is not ready", source.Name)
	}
	content, err := api.VolumeSnapshotContents().Get(ctx, *taken.Status.BoundVolumeSnapshotContentName, options)
	if err != nil {
		return nil, err
	}
	snapshot := &csi.VolumeContentSource_SnapshotSource{SnapshotId: *content.Status.SnapshotHandle}
	return &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Snapshot{Snapshot: snapshot}}, nil
}

func (p provisioner) Provision(
	ctx context.Context, options controller.ProvisionOptions,
) (*v1.PersistentVolume, controller.ProvisioningState, error) {
	content, err := p.content(ctx, options.PVC)
	if err != nil {
		return nil, controller.ProvisioningFinished, err
	}
	spec := options.PVC.Spec
	asked := spec.Resources.Requests[v1.ResourceStorage]
	mount := &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{}}
	mode := &csi.VolumeCapability_AccessMode{Mode: csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER}
	created, err := p.CreateVolume(ctx, &csi.CreateVolumeRequest{
		Name:                options.PVName,
		VolumeContentSource: content,
		CapacityRange:       &csi.CapacityRange{RequiredBytes: asked.Value()},
		VolumeCapabilities:  []*csi.VolumeCapability{{AccessType: mount, AccessMode: mode}},
	})
	if err != nil {
		return nil, controller.ProvisioningFinished, err
	}
	source := &v1.CSIPersistentVolumeSource{Driver: name, VolumeHandle: created.Volume.VolumeId}
	source.NodeExpandSecretRef = &v1.SecretReference{Namespace: "kube-system", Name: "csi-expansion"}
	volume := &v1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: options.PVName},
		Spec: v1.PersistentVolumeSpec{
			AccessModes:                   spec.AccessModes,
			Capacity:                      v1.ResourceList{v1.ResourceStorage: asked},
			PersistentVolumeReclaimPolicy: *options.StorageClass.ReclaimPolicy,
			PersistentVolumeSource:        v1.PersistentVolumeSource{CSI: source},
		},
	}
	return volume, controller.ProvisioningFinished, nil
}

func (p provisioner) Delete(ctx context.Context, volume *v1.PersistentVolume) error {
	_, err := p.DeleteVolume(ctx, &csi.DeleteVolumeRequest{VolumeId: volume.Spec.CSI.VolumeHandle})
	return err
}

// provision runs until ctx ends.
func provision(ctx context.Context, d *driver) error {
	config, err := rest.InClusterConfig()
	if err != nil {
		return err
	}
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	p := provisioner{d, client, snapshots.NewForConfigOrDie(config)}
	controller.NewProvisionController(ctx, client, name, p, controller.LeaderElection(false)).Run(ctx)
	return nil
}
