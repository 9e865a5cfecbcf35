"""Traefik as a controller of the Gateway API: new HTTPRoutes take effect while masters are killed in turn."""
import os

import gateway_api
from cluster import Cluster, conda_image, condition_of, missing_programs, module

# conda-forge's build; Traefik's module has no web interface, without which it can't be built.
VERSION = '3.7.1'
IMAGE = f'docker.io/library/traefik:v{VERSION}'
PROXY = '/api/v1/namespaces/default/services/traefik:web/proxy'
OBJECTS = f"""
apiVersion: v1
kind: ServiceAccount
metadata: {{name: traefik}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{name: traefik}}
rules:
  - {{apiGroups: [""], resources: [configmaps, namespaces, nodes, secrets, services], verbs: [get, list, watch]}}
  - {{apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}}
  - {{apiGroups: [gateway.networking.k8s.io], resources: ["*"], verbs: [get, list, watch, update]}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{name: traefik}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: traefik}}
subjects: [{{kind: ServiceAccount, name: traefik, namespace: default}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: traefik}}
spec:
  selector: {{matchLabels: {{app: traefik}}}}
  template:
    metadata: {{labels: {{app: traefik}}}}
    spec:
      serviceAccountName: traefik
      containers:
        - name: traefik
          image: {IMAGE}
          args:
            - --entrypoints.web.address=:8000
            - --providers.kubernetesgateway
            - --ping
            - --global.checknewversion=false
          ports: [{{name: web, containerPort: 8000}}, {{name: ping, containerPort: 8080}}]
          readinessProbe: {{httpGet: {{port: ping, path: /ping}}, periodSeconds: 1}}
---
apiVersion: v1
kind: Service
metadata: {{name: traefik}}
spec:
  selector: {{app: traefik}}
  ports: [{{name: web, port: 80, targetPort: web}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: page}}
spec:
  selector: {{matchLabels: {{app: page}}}}
  template:
    metadata: {{labels: {{app: page}}}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: page
          image: trireme.local/demo:1
          command: [sh, -c, "mkdir /page; echo hello > /page/index.html; exec busybox httpd -f -p 8080 -h /page"]
---
apiVersion: v1
kind: Service
metadata: {{name: page}}
spec:
  selector: {{app: page}}
  ports: [{{port: 80, targetPort: 8080}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {{name: traefik}}
spec: {{controllerName: traefik.io/gateway-controller}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {{name: web}}
spec:
  gatewayClassName: traefik
  listeners: [{{name: web, port: 8000, protocol: HTTP}}]
"""
ROUTE = """
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: NAME}
spec:
  parentRefs: [{name: web}]
  rules:
    - matches: [{path: {type: PathPrefix, value: /NAME}}]
      filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}}]
      backendRefs: [{name: page, port: 80}]
"""


def archive(cache):
    """Path of the image."""
    return os.path.join(cache, 'traefik', f'traefik-{VERSION}.tar')


def prepare(cache):
    """Downloads Traefik and the Gateway API; returns what is missing."""
    return prepare_image(cache) or gateway_api.prepare(cache)


def prepare_image(cache: str) -> str | None:
    """Downloads Traefik and makes its image; returns what is missing."""
    missing = missing_programs('micromamba')
    if missing or os.path.exists(archive(cache)):
        return missing
    os.makedirs(os.path.dirname(archive(cache)), exist_ok=True)
    conda_image('traefik', VERSION, IMAGE, archive(cache))
    return None


def run(context):
    """Adds a route with each master dead, and sends a request through it."""
    source = module(gateway_api.MODULE, gateway_api.VERSION)
    with Cluster(context, images=[archive(context.cache)]) as cluster:
        cluster.output('kubectl', 'apply', '--server-side', '-f', os.path.join(source, 'config', 'crd', 'standard'))
        cluster.apply(OBJECTS)
        for name in ('traefik', 'page'):
            cluster.until_condition('deployment', name, condition='Available')
        cluster.until_condition('gateway', 'web', condition='Programmed')
        for master in cluster.each_master_killed():
            cluster.apply(ROUTE.replace('NAME', master))
            request = ['kubectl', 'get', '--raw', f'{PROXY}/{master}/']
            cluster.until('the route works', lambda: cluster.run(*request) == (0, 'hello\n'))
            cluster.until('the route is accepted', lambda: accepted(cluster, master))
    return 1, 0


def accepted(cluster, route):
    """Whether Traefik has accepted a route."""
    parents = cluster.get('httproute', route).get('status', {}).get('parents', [])
    return [condition_of({'status': parent}, 'Accepted') for parent in parents] == ['True']
