"""The steps of docs/guides/ingress.md: Traefik from a master's directory of manifests, behind a load balancer."""
import os
import shutil

import traefik
from cluster import Cluster, missing_programs
from run import Context

EXAMPLES = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'examples')
HOST = 'web.example.com'
PAGE = (0, 'It serves.')


def prepare(cache: str) -> str | None:
    """Makes Traefik's image; returns what is missing."""
    return missing_programs('curl', 'openssl') or traefik.prepare_image(cache)


def run(context: Context) -> tuple[int, int]:
    """Requests a page over HTTP and HTTPS, also without a master."""
    with Cluster(context, images=[traefik.archive(context.cache)], masters=1) as cluster:
        shutil.copy(f'{EXAMPLES}/ingress/traefik.yaml', f'{cluster.directory}/master-1/data/server/manifests/')
        cluster.output('kubectl', 'apply', '-f', f'{EXAMPLES}/web.yaml', '-f', f'{EXAMPLES}/ingress/web.yaml')
        cluster.until_condition('deployment', 'traefik', 'traefik', 'Available')
        status = ['kubectl', 'get', 'ingress', 'web', '--output=jsonpath={.status.loadBalancer.ingress[0].ip}']
        address = cluster.until('the Ingress has an address', lambda: cluster.output(*status))

        def curl(*arguments: str) -> tuple[int, str]:
            return cluster.run('curl', '-sS', '-m', '10', '--noproxy', '*', '--connect-to', f'::{address}:', *arguments)

        cluster.until('HTTP works', lambda: curl(f'http://{HOST}/motto') == PAGE)
        assert curl('http://other.example.com/motto') == (0, '404 page not found\n')

        cert, key = f'{context.directory}/web.crt', f'{context.directory}/web.key'
        cluster.output('openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', f'/CN={HOST}',
                       '-addext', f'subjectAltName=DNS:{HOST}', '-out', cert, '-keyout', key)
        cluster.output('kubectl', 'create', 'secret', 'tls', 'web-tls', f'--cert={cert}', f'--key={key}')
        cluster.until('HTTPS works', lambda: curl('--cacert', cert, f'https://{HOST}/motto') == PAGE)

        cluster.host('kill', 'master-1')
        cluster.until('HTTP works without a master', lambda: curl(f'http://{HOST}/motto') == PAGE)
    return 1, 0
