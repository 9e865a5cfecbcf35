"""Gatekeeper: a policy rejects Pods, and the audit finds older ones, while masters are killed in turn."""
import os

import coredns
from cluster import OPERATORS, Cluster, Object, build, missing_programs, module
from run import Context

MODULE = 'github.com/open-policy-agent/gatekeeper/v3'
VERSION = 'v3.23.1'
# The image that the manifest names.
IMAGE = f'openpolicyagent/gatekeeper:{VERSION}'
NAMESPACE = 'gatekeeper-system'
# Namespace, kind and name of the constraint in upstream's demo.
GUARDED = 'production'
CONSTRAINT = ('k8sallowedrepos', 'prod-repo-is-openpolicyagent')
MESSAGE = 'container <app> has an invalid image repo <trireme.local/demo:1>, allowed repos are ["openpolicyagent"]'


def archive(cache: str) -> str:
    """Path of the image."""
    return os.path.join(cache, 'gatekeeper', f'gatekeeper-{VERSION}.tar')


def prepare(cache: str) -> str | None:
    """Builds Gatekeeper and its image; returns what is missing."""
    missing = missing_programs('go', 'kubectl')
    if not missing and not os.path.exists(archive(cache)):
        module(MODULE, VERSION)
        program = build(OPERATORS, MODULE, os.path.join(cache, 'gatekeeper', 'manager'))
        coredns.write_image({'manager': program}, IMAGE, {'Entrypoint': ['/manager'], 'User': '65532'}, archive(cache))
        os.remove(program)
    return missing


def run(context: Context) -> tuple[int, int]:
    """Installs the manifest and the policy; creates Pods with another image than the policy allows."""
    source = module(MODULE, VERSION)
    demo = os.path.join(source, 'demo', 'agilebank')
    with Cluster(context, images=[archive(context.cache)]) as cluster:
        with open(os.path.join(source, 'deploy', 'gatekeeper.yaml')) as file:
            # The image is not in a registry.
            objects = file.read().replace('imagePullPolicy: Always', 'imagePullPolicy: IfNotPresent')
        cluster.output('kubectl', 'apply', '--server-side', '-f', '-', text=objects)
        for name in ('gatekeeper-controller-manager', 'gatekeeper-audit'):
            cluster.until_condition('deployment', name, NAMESPACE, 'Available')
        cluster.apply({'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {'name': GUARDED}})
        cluster.until('the namespace has its ServiceAccount', lambda: cluster.get('serviceaccount', 'default', GUARDED))
        cluster.apply(pod('older', 'trireme.local/demo:1'))
        masters = cluster.each_master_killed()
        next(masters)
        cluster.output('kubectl', 'apply', '-f', os.path.join(demo, 'templates', 'k8sallowedrepos_template.yaml'))
        constraint = os.path.join(demo, 'constraints', 'prod_repo_is_openpolicyagent.yaml')
        cluster.until('the template has its definition', lambda: not cluster.run('kubectl', 'apply', '-f', constraint)[0])
        create = ['kubectl', 'create', '--dry-run=server', '-f', '-']
        cluster.until('the policy is enforced', lambda: cluster.run(*create, text=pod('app', 'trireme.local/demo:1'))[0])
        while True:
            code, output = cluster.run(*create, text=pod('app', 'trireme.local/demo:1'))
            assert code, f'accepted: {output}'
            assert MESSAGE in output and 'admission webhook "validation.gatekeeper.sh" denied the request' in output, output
            cluster.output(*create, text=pod('app', IMAGE))
            if not next(masters, None):
                break
        print(output)
        violations = cluster.until('the audit finds the older Pod', lambda: audited(cluster))
        assert [(one['name'], one['message']) for one in violations] == [('older', MESSAGE)], violations
    return 1, 0


def audited(cluster: Cluster) -> list[Object] | None:
    """Violations that the audit has written to the constraint's status."""
    return cluster.get(*CONSTRAINT).get('status', {}).get('violations')


def pod(name: str, image: str) -> str:
    """Manifest of a Pod in the guarded namespace."""
    return f"""
apiVersion: v1
kind: Pod
metadata: {{name: {name}, namespace: {GUARDED}}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - {{name: app, image: "{image}", command: [sleep, "100000"]}}
"""
