"""prometheus-operator: starts a Prometheus that scrapes it, and reconfigures it while masters are killed in turn."""
import glob
import json
import os
import shutil

import coredns
from cluster import OPERATORS, Cluster, Object, build, conda_image, missing_programs, module
from run import Context

MODULE = 'github.com/prometheus-operator/prometheus-operator'
# Later versions need a newer Go.
VERSION = 'v0.93.0'
PROGRAMS = {'operator': 'prometheus-operator', 'prometheus-config-reloader': 'prometheus-config-reloader'}
# conda-forge's Prometheus: Debian's has no service discovery for Kubernetes.
PROMETHEUS_VERSION = '2.34.0'
PROMETHEUS = f'trireme.local/prometheus:{PROMETHEUS_VERSION}'
PROXY = '/api/v1/namespaces/default/services/prometheus-operated:web/proxy/api/v1'


def folder(cache: str) -> str:
    """Directory of the images."""
    return os.path.join(cache, f'prometheus-operator-{VERSION}')


def prepare(cache: str) -> str | None:
    """Builds the operator and all images; returns what is missing."""
    missing = missing_programs('go', 'kubectl', 'micromamba')
    if missing or os.path.isdir(folder(cache)):
        return missing
    made = folder(cache) + '.new'
    shutil.rmtree(made, ignore_errors=True)
    for name, image in PROGRAMS.items():
        module(MODULE, VERSION)
        program = build(OPERATORS, f'{MODULE}/cmd/{name}', os.path.join(made, name))
        image = f'quay.io/prometheus-operator/{image}:{VERSION}'
        config = {'Entrypoint': [f'/bin/{name}'], 'User': '65534'}
        coredns.write_image({f'bin/{name}': program}, image, config, f'{program}.tar')
        os.remove(program)
    conda_image('prometheus', PROMETHEUS_VERSION, PROMETHEUS, os.path.join(made, 'prometheus.tar'))
    os.rename(made, folder(cache))
    return None


def run(context: Context) -> tuple[int, int]:
    """Installs upstream's bundle; checks the configuration and the metrics of a Prometheus object."""
    source = module(MODULE, VERSION)
    examples = os.path.join(source, 'example', 'rbac')
    images = glob.glob(os.path.join(folder(context.cache), '*.tar'))
    with Cluster(context, images=images) as cluster:
        cluster.output('kubectl', 'apply', '--server-side', '-f', os.path.join(source, 'bundle.yaml'))
        cluster.until_condition('deployment', 'prometheus-operator', condition='Available')
        access = [name for name in glob.glob(os.path.join(examples, 'prometheus', '*.yaml')) if 'prometheus.yaml' not in name]
        monitor = os.path.join(examples, 'prometheus-operator', 'prometheus-operator-service-monitor.yaml')
        cluster.output('kubectl', 'apply', *(f'--filename={name}' for name in (*access, monitor)))
        for master in cluster.each_master_killed():
            cluster.apply(prometheus(master))
            # The operator writes the configuration, the node updates the volume, and the reloader calls Prometheus.
            cluster.until(f'Prometheus has the label {master}', lambda: f'dead: {master}' in configuration(cluster))
        cluster.until_condition('prometheus', 'main', condition='Available')
        cluster.until('the operator is scraped', lambda: up(cluster) == ['1'])
        cluster.output('kubectl', 'delete', 'prometheus', 'main')
        cluster.until('its StatefulSet is gone', lambda: not cluster.get('statefulset', 'prometheus-main'))
    return 1, 0


def prometheus(label: str) -> Object:
    """A Prometheus object with an external label."""
    spec = {
        'image': PROMETHEUS, 'version': PROMETHEUS_VERSION, 'replicas': 1, 'serviceAccountName': 'prometheus',
        'serviceMonitorSelector': {}, 'scrapeInterval': '2s', 'externalLabels': {'dead': label}}
    return {'apiVersion': 'monitoring.coreos.com/v1', 'kind': 'Prometheus', 'metadata': {'name': 'main'}, 'spec': spec}


def ask(cluster: Cluster, path: str) -> Object:
    """Response of Prometheus through the API server's proxy; empty while it doesn't answer."""
    code, output = cluster.run('kubectl', 'get', '--raw', f'{PROXY}/{path}')
    return {} if code else json.loads(output)['data']


def configuration(cluster: Cluster) -> str:
    """Configuration with which Prometheus runs."""
    return ask(cluster, 'status/config').get('yaml', '')


def up(cluster: Cluster) -> list[str]:
    """Values of the metric `up` of all targets."""
    return [one['value'][1] for one in ask(cluster, 'query?query=up').get('result', [])]
