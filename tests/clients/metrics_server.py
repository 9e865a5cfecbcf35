"""metrics-server with its own manifest: `kubectl top` and an autoscaled Deployment, while masters are killed in turn."""
import json
import os

import coredns
from cluster import Cluster, build, missing_programs, module
from run import Context

MODULE = 'sigs.k8s.io/metrics-server'
VERSION = 'v0.8.1'
# The image that the manifest names.
IMAGE = f'registry.k8s.io/metrics-server/metrics-server:{VERSION}'
NODES = 2
# Each Pod occupies 64 MiB, and all CPU time up to its limit while it has the file /memory/busy.
LOAD = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: load}
spec:
  selector: {matchLabels: {app: load}}
  template:
    metadata: {labels: {app: load}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: load
          image: trireme.local/demo:1
          command: [sh, -c, "dd if=/dev/zero of=/memory/file bs=1M count=64; while :; do [ -e /memory/busy ] || sleep 1; done"]
          resources: {limits: {cpu: 100m, memory: 128Mi}}
          volumeMounts: [{name: memory, mountPath: /memory}]
      volumes: [{name: memory, emptyDir: {medium: Memory}}]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: load}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: load}
  maxReplicas: 5
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 75}}}]
  behavior: {scaleDown: {stabilizationWindowSeconds: 0}}
"""
# Busy Pods while each master is dead, and the replicas that bring their average below the target.
STEPS = ((1, 2), (2, 3), (0, 1))


def archive(cache: str) -> str:
    """Path of the image."""
    return os.path.join(cache, 'metrics-server', f'metrics-server-{VERSION}.tar')


def prepare(cache: str) -> str | None:
    """Builds metrics-server and its image; returns what is missing."""
    missing = missing_programs('go', 'kubectl')
    if not missing and not os.path.exists(archive(cache)):
        program = build(module(MODULE, VERSION), './cmd/metrics-server', archive(cache).removesuffix('.tar'))
        config = {'Entrypoint': ['/metrics-server'], 'User': '65534'}
        coredns.write_image({'metrics-server': program}, IMAGE, config, archive(cache))
        os.remove(program)
    return missing


def run(context: Context) -> tuple[int, int]:
    """Changes the load with each master dead; checks the figures and the number of replicas."""
    release = os.path.join(module(MODULE, VERSION), 'manifests', 'overlays', 'release')
    with Cluster(context, images=[archive(context.cache)], nodes=NODES) as cluster:
        cluster.until('the addon serves metrics', lambda: cluster.run('kubectl', 'top', 'node')[0] == 0)
        cluster.output('kubectl', 'apply', '--kustomize', release)
        cluster.apply(LOAD)
        cluster.until_condition('apiservice', 'v1beta1.metrics.k8s.io', condition='Available')
        addon = ('kubectl', 'get', 'deployment/trireme-metrics', '--namespace=kube-system')
        cluster.until('the addon has given way', lambda: cluster.run(*addon)[0] != 0)
        cluster.until_condition('horizontalpodautoscaler', 'load', condition='ScalingActive')
        for _, (busy, replicas) in zip(cluster.each_master_killed(), STEPS, strict=True):
            loaded = set_load(cluster, busy)
            print(cluster.until('kubectl top shows the load', lambda: top_with_load(cluster, loaded)))
            cluster.until(f'there are {replicas} replicas', lambda: has_replicas(cluster, replicas))
            nodes = cluster.output('kubectl', 'top', 'node', '--no-headers')
            assert len(nodes.splitlines()) == NODES and 'unknown' not in nodes, nodes
        for member in cluster.members():
            path = '/apis/metrics.k8s.io/v1beta1/nodes'
            listed = cluster.output('kubectl', 'get', '--raw', path, f'--server={member["api_url"]}')
            assert len(json.loads(listed)['items']) == NODES, listed
        print(cluster.output('kubectl', 'describe', 'horizontalpodautoscaler', 'load'))
    return 1, 0


def set_load(cluster: Cluster, busy: int) -> list[str]:
    """Makes the oldest Pods busy and the others idle; returns the names of the busy ones."""
    pods = cluster.output('kubectl', 'get', 'pods', '--output=name', '--sort-by=.metadata.creationTimestamp').split()
    for pod in pods:
        command = ['touch'] if pod in pods[:busy] else ['rm', '-f']
        cluster.output('kubectl', 'exec', pod, '--', *command, '/memory/busy')
    return [pod.removeprefix('pod/') for pod in pods[:busy]]


def top_with_load(cluster: Cluster, busy: list[str]) -> str | None:
    """Output of `kubectl top pod`, if it shows the memory of all Pods, and the CPU limit for just the busy ones."""
    code, output = cluster.run('kubectl', 'top', 'pod', '--no-headers')
    if code or not output.startswith('load-') or not all(name in output for name in busy):
        return None
    for name, cpu, memory in map(str.split, output.splitlines()):
        millicores = range(90, 111) if name in busy else range(20)
        if int(cpu.removesuffix('m')) not in millicores or int(memory.removesuffix('Mi')) not in range(64, 80):
            return None
    return output


def has_replicas(cluster: Cluster, replicas: int) -> bool:
    """Whether the Deployment asks for this many Pods, and all are ready."""
    found = cluster.get('deployment', 'load')
    return bool(found) and found['spec']['replicas'] == found['status'].get('readyReplicas') == replicas
