"""cert-manager, installed with its chart: issues certificates and injects authorities while masters are killed.

Its controllers and webhook are upstream's, its `main` is not: see operators/cert-manager/main.go.
"""
import base64
import os
import subprocess

import coredns
import helm
from cluster import OPERATORS, Cluster, build, missing_programs, module
from run import Context

MODULE = 'github.com/cert-manager/cert-manager'
VERSION = 'v1.21.3'
NAMESPACE = 'cert-manager'
PROGRAMS = ('controller', 'webhook', 'cainjector', 'startupapicheck')
# A self-signed root, which signs the certificate of a server.
ISSUED = """
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: self-signed}
spec: {selfSigned: {}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: NAME-ca}
spec:
  isCA: true
  commonName: NAME
  secretName: NAME-ca
  privateKey: {algorithm: ECDSA}
  issuerRef: {name: self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: NAME}
spec: {ca: {secretName: NAME-ca}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: NAME}
spec:
  dnsNames: [NAME.example.com]
  secretName: NAME
  privateKey: {algorithm: ECDSA}
  issuerRef: {name: NAME}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: NAME
  annotations: {cert-manager.io/inject-ca-from: default/NAME}
webhooks:
  - name: nothing.example.com
    clientConfig: {service: {namespace: default, name: NAME}}
    rules: []
    sideEffects: None
    admissionReviewVersions: [v1]
"""
INVALID = """
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: invalid}
spec: {selfSigned: {}, ca: {secretName: authority}}
"""


def archive(cache: str, name: str) -> str:
    """Path of a program's image."""
    return os.path.join(cache, f'cert-manager-{VERSION}', f'{name}.tar')


def prepare(cache: str) -> str | None:
    """Builds cert-manager, its images and helm; returns what is missing."""
    missing = missing_programs('openssl') or helm.prepare(cache)
    if missing or os.path.exists(archive(cache, PROGRAMS[-1])):
        return missing
    module(MODULE, VERSION)
    program = build(OPERATORS, './cert-manager', os.path.join(os.path.dirname(archive(cache, '')), 'cert-manager'))
    for name in PROGRAMS:
        config = {'Entrypoint': ['/cert-manager', name], 'User': '1000'}
        image = f'quay.io/jetstack/cert-manager-{name}:{VERSION}'
        coredns.write_image({'cert-manager': program}, image, config, archive(cache, name))
    os.remove(program)
    return None


def run(context: Context) -> tuple[int, int]:
    """Issues a chain of certificates with each master dead, and checks it with openssl."""
    chart = os.path.join(module(MODULE, VERSION), 'deploy', 'charts', 'cert-manager')
    with Cluster(context, images=[archive(context.cache, name) for name in PROGRAMS]) as cluster:
        program = helm.program(context.cache)
        cluster.output(program, 'package', chart, f'--version={VERSION}', f'--app-version={VERSION}',
                       f'--destination={context.directory}')
        # Its last hook waits until the API accepts a CertificateRequest.
        print(cluster.output(program, 'install', 'cert-manager', f'{context.directory}/cert-manager-{VERSION}.tgz',
                             f'--namespace={NAMESPACE}', '--create-namespace', '--wait',
                             '--set=crds.enabled=true,cainjector.replicaCount=2'))
        for master in cluster.each_master_killed():
            delete_leader(cluster)
            cluster.apply(ISSUED.replace('NAME', master))
            cluster.until_condition('certificate', master)
            secret = {name: base64.b64decode(value) for name, value in cluster.get('secret', master)['data'].items()}
            print(verify(context.directory, secret, f'{master}.example.com'))
            cluster.until('the authority is injected', lambda: injected(cluster, master) == secret['ca.crt'])
            output = cluster.rejected(INVALID)
            assert 'admission webhook "webhook.cert-manager.io" denied the request' in output, output
            assert 'may not specify more than one issuer type' in output, output
    return 1, 0


def verify(directory: str, secret: dict[str, bytes], name: str) -> str:
    """Checks a Secret's certificate: its authority, name and key."""
    paths = {}
    for entry, content in secret.items():
        paths[entry] = os.path.join(directory, entry)
        with open(paths[entry], 'wb') as file:
            file.write(content)

    def openssl(*arguments: str) -> str:
        return subprocess.run(['openssl', *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout
    assert openssl('x509', '-in', paths['tls.crt'], '-noout', '-pubkey') == openssl('pkey', '-in', paths['tls.key'], '-pubout')
    return openssl('verify', '-verify_hostname', name, '-CAfile', paths['ca.crt'], paths['tls.crt'])


def delete_leader(cluster: Cluster) -> None:
    """Deletes the cainjector that leads, so that the other one takes over."""
    lease = cluster.get('lease', 'cert-manager-cainjector-leader-election', 'kube-system')
    leader, _, _ = lease['spec']['holderIdentity'].partition('_')
    cluster.output('kubectl', 'delete', 'pod', leader, f'--namespace={NAMESPACE}', '--wait=false')


def injected(cluster: Cluster, name: str) -> bytes:
    """Authority in a webhook's configuration."""
    webhooks = cluster.get('validatingwebhookconfiguration', name).get('webhooks') or [{}]
    return base64.b64decode(webhooks[0].get('clientConfig', {}).get('caBundle', ''))
