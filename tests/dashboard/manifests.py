"""Objects for tests. Containers run a shell script in the development cluster's busybox image."""

IMAGE = "trireme.local/demo:1"
IDLE = "trap exit TERM; sleep 3600 & wait"
RBAC = "rbac.authorization.k8s.io"


def manifest(api_version, kind, name, **fields):
    return {"apiVersion": api_version, "kind": kind, **fields, "metadata": {"name": name, **fields.get("metadata", {})}}


def container(name="main", script=IDLE, **fields):
    return {"name": name, "image": IMAGE, "command": ["sh", "-c", script], **fields}


def template(name, script=IDLE, **spec):
    spec = {"terminationGracePeriodSeconds": 1, "containers": [container(script=script)], **spec}
    return {"metadata": {"labels": {"app": name}}, "spec": spec}


def pod(name, script=IDLE, **spec):
    return manifest("v1", "Pod", name, **template(name, script, **spec))


def workload(name, script=IDLE, kind="Deployment", replicas=1, **pod_spec):
    spec = {"selector": {"matchLabels": {"app": name}}, "template": template(name, script, **pod_spec)}
    return manifest("apps/v1", kind, name, spec=spec if kind == "DaemonSet" else {**spec, "replicas": replicas})


def rule(verbs="get list watch", resources="*", groups=("*",)):
    return {"verbs": verbs.split(), "resources": resources.split(), "apiGroups": list(groups)}


def definition(group, **subresources):
    """The custom kind `Widget`, with any fields."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": subresources}
    names = {"kind": "Widget", "plural": "widgets"}
    spec = {"group": group, "scope": "Namespaced", "names": names, "versions": [version]}
    return manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"widgets.{group}", spec=spec)
