"""Kueue, unmodified and installed with its manifests: Jobs that are gangs wait for quota while masters are killed."""

import re
import subprocess
from pathlib import Path

import coredns
from cluster import Cluster, Object, missing_programs
from conformance import ORACLES, PROGRAMS
from run import Context

IMAGE = "trireme.local/kueue:test"
SIZE = 3
# Quota for one Job at a time.
QUEUES = f"""
apiVersion: kueue.x-k8s.io/v1beta2
kind: ResourceFlavor
metadata: {{name: any}}
---
apiVersion: kueue.x-k8s.io/v1beta2
kind: ClusterQueue
metadata: {{name: shared}}
spec:
  namespaceSelector: {{}}
  resourceGroups:
    - coveredResources: [cpu]
      flavors: [{{name: any, resources: [{{name: cpu, nominalQuota: {SIZE * 10}m}}]}}]
---
apiVersion: kueue.x-k8s.io/v1beta2
kind: LocalQueue
metadata: {{name: team}}
spec: {{clusterQueue: shared}}
"""
JOB = f"""
apiVersion: scheduling.k8s.io/v1beta1
kind: PodGroup
metadata: {{name: NAME}}
spec: {{schedulingPolicy: {{gang: {{minCount: {SIZE}}}}}}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: NAME
  labels: {{kueue.x-k8s.io/queue-name: team}}
spec:
  parallelism: {SIZE}
  template:
    spec:
      schedulingGroup: {{podGroupName: NAME}}
      restartPolicy: Never
      terminationGracePeriodSeconds: 0
      containers:
        - name: work
          image: trireme.local/demo:1
          command: [sleep, "1000"]
          resources: {{requests: {{cpu: 10m}}}}
"""


def prepare(cache: str) -> str | None:
    """Builds Kueue and its image; returns what is missing."""
    if missing := missing_programs("go", "kubectl"):
        return missing
    subprocess.run([Path(__file__).parent / "../oracles/build.sh", "kueue"], stdout=subprocess.DEVNULL, check=True)
    coredns.write_image({"manager": str(PROGRAMS / "kueue")}, IMAGE, {"User": "65532"}, f"{cache}/kueue.tar")
    return None


def run(context: Context) -> tuple[int, int]:
    """With each master dead, a Job waits for the quota of the previous one and then starts as a gang."""
    with Cluster(context, images=[f"{context.cache}/kueue.tar"], flags=["--profile=upstream"]) as cluster:
        install(cluster)
        previous = "first"
        cluster.apply(JOB.replace("NAME", previous))
        until_running(cluster, previous)
        for master in cluster.each_master_killed():
            cluster.apply(JOB.replace("NAME", master))
            cluster.until("a Job waits for quota", lambda: queue(cluster).get("pendingWorkloads") == 1)
            assert cluster.get("job", master)["spec"]["suspend"]
            cluster.output("kubectl", "delete", f"job/{previous}", f"podgroup/{previous}")
            until_running(cluster, master)
            previous = master
    return 1, 0


def install(cluster: Cluster) -> None:
    manifests = subprocess.check_output(["kubectl", "kustomize", ORACLES / "kueue/config/default"], text=True)
    manifests = re.sub(r"image: \S+/kueue:\S+", f"image: {IMAGE}", manifests)
    manifests = manifests.replace("imagePullPolicy: Always", "imagePullPolicy: Never")
    cluster.output("kubectl", "apply", "--server-side", "-f", "-", text=manifests)
    cluster.until_condition("deployment", "kueue-controller-manager", "kueue-system", "Available")
    cluster.until("its webhook responds", lambda: not cluster.run("kubectl", "apply", "-f", "-", text=QUEUES)[0])


def queue(cluster: Cluster) -> Object:
    return cluster.get("clusterqueue", "shared").get("status", {})


def until_running(cluster: Cluster, name: str) -> None:
    cluster.until(f"{name} runs", lambda: cluster.get("job", name).get("status", {}).get("ready") == SIZE)
    assert "schedulingGroup" in cluster.get("job", name)["spec"]["template"]["spec"]
    cluster.until_condition("podgroup", name, condition="PodGroupInitiallyScheduled")
    cluster.until("no Job waits", lambda: queue(cluster).get("pendingWorkloads") == 0)
