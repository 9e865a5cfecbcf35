"""Sequences of requests as a user with a few permissions, and as a node."""
import built_in
import reads
from facts import Object
from session import Recorder

RBAC = '/apis/rbac.authorization.k8s.io/v1'
REVIEWS = '/apis/authorization.k8s.io/v1'
VERBS = ['get', 'list', 'watch', 'create', 'update', 'patch', 'delete', 'deletecollection']
NODE_RESOURCES = ['/api/v1/nodes', '/api/v1/nodes', built_in.PODS, built_in.PODS, '/api/v1/secrets', '/api/v1/configmaps', '/api/v1/persistentvolumeclaims', '/api/v1/events',
                  '/apis/coordination.k8s.io/v1/leases', '/apis/storage.k8s.io/v1/csinodes', '/apis/storage.k8s.io/v1/volumeattachments', '/apis/resource.k8s.io/v1/resourceslices',
                  '/api/v1/serviceaccounts', '/apis/certificates.k8s.io/v1/certificatesigningrequests']


def review(s: Recorder, attributes: Object, eventually: bool = False) -> None:
    s.send('POST', f'{REVIEWS}/selfsubjectaccessreviews', {'spec': {'resourceAttributes': {'namespace': s.name, **attributes}}}, eventually=eventually)


def limited_user(s: Recorder) -> None:
    s.create_namespace()
    at = s.pick(built_in.any_resource(s), built_in.any_resource(s), s.pick(f'{RBAC}/roles', f'{RBAC}/rolebindings', f'{RBAC}/clusterroles', '/apis/certificates.k8s.io/v1/clustertrustbundles'))
    item, resource = built_in.subject(s, at), built_in.generator().facts.resources[at]
    group, plural = resource['gvk'][0], resource['names'][0]
    rules = [{'apiGroups': [s.pick(group, '*')], 'resources': names, 'verbs': [verb for verb in VERBS if s.chance(0.7)] + s.pick(['get'], ['get'], ['bind'], ['escalate']),
              **s.some({'resourceNames': [[item.name]]}, 0.2)} for names in ([plural], s.pick(['*/status'], [f'{plural}/{each}' for each in ['x', *item.subresources]]))]
    rules.append({'apiGroups': ['certificates.k8s.io'], 'resources': ['signers'], 'verbs': ['get', *(verb for verb in ('approve', 'sign', 'attest') if s.chance(0.4))]})
    kind = 'Role' if resource['ns'] else 'ClusterRole'
    roles = s.collection(f'{RBAC}/role') if resource['ns'] else f'{RBAC}/clusterrole'
    metadata = {'name': f'{s.name}-granted'}
    s.send('POST', f'{roles}s', {'metadata': metadata, 'rules': rules})
    holder = s.pick({'kind': 'User', 'name': s.limited_user}, {'kind': 'Group', 'name': f'team-{s.limited_user}'})
    s.send('POST', f'{roles}bindings', {'metadata': metadata, 'roleRef': {'kind': kind, **metadata}, 'subjects': [holder]})
    if s.chance(0.7):
        item.create()
    s.user = s.limited_user
    review(s, {'verb': 'get', 'group': 'certificates.k8s.io', 'resource': 'signers'}, eventually=True)
    review(s, {'verb': s.pick(*VERBS, '*'), 'group': group, 'resource': plural, **s.some({'name': [item.name], 'subresource': ['status'], 'namespace': ['']}, 0.3)})
    item.live(10)
    if resource['ns'] and not at.startswith(RBAC):
        reads.delete_collection(s, item.collection, [f'metadata.name={item.name}'])


def node(s: Recorder) -> None:
    """A node uses objects that belong to it or to its Pod, and others."""
    s.create_namespace()
    s.send('POST', '/api/v1/nodes', {'metadata': {'name': s.name}})
    volumes = [{'name': 'a', 'secret': {'secretName': s.name}}, {'name': 'b', 'configMap': {'name': s.name}}, {'name': 'c', 'persistentVolumeClaim': {'claimName': s.name}}]
    s.send('POST', s.collection(built_in.PODS), {'metadata': {'name': 'own'}, 'spec': {'nodeName': s.name, 'containers': [{'name': 'c', 'image': 'x:1'}], 'volumes': volumes}})
    bound = {'apiVersion': 'v1', 'kind': 'Pod', 'name': 'own', 'uid': s.last()['metadata']['uid']}
    at, owner = s.pick(*NODE_RESOURCES), s.pick(s.name, s.name, s.name, f'{s.name}-other')
    sample = built_in.pod(s, owner, nodeName=owner, terminationGracePeriodSeconds=3000) if at == built_in.PODS else built_in.sample(s, at)
    sample['metadata']['name'] = owner
    if 'nodeName' in sample.get('spec', {}):
        sample['spec']['nodeName'] = owner
    item = built_in.subject(s, at, sample)
    if at.endswith('leases') and s.chance(0.8):
        item.collection = item.collection.replace(s.name, 'kube-node-lease')
        item.path = f'{item.collection}/{owner}'
    s.send('POST', item.collection, sample)
    item.read()
    s.user = s.node_user
    review(s, {'verb': 'get', 'resource': 'secrets', 'name': s.name}, eventually=True)
    s.send('GET', item.path, eventually=True)
    s.send('GET', item.collection, query={'fieldSelector': s.pick(f'metadata.name={owner}', f'spec.nodeName={owner}')})
    s.send('GET', s.collection(built_in.PODS), query=s.some({'fieldSelector': ['metadata.name=own', f'spec.nodeName={owner}', 'spec.nodeName!=x']}, 0.9))
    token = {'boundObjectRef': {**bound, **s.some({'uid': ['', 'x'], 'name': ['x'], 'kind': ['Secret']}, 0.15)}, **s.some({'audiences': [['x']], 'expirationSeconds': [600, 3607]}, 0.3)}
    s.send('POST', s.collection('/api/v1/serviceaccounts') + '/default/token', {'spec': token}, query={'dryRun': 'All'})
    for _ in range(8):
        item.update(s.pick('', *item.subresources[-1:] * 2, *item.subresources), s.pick('put', 'merge', 'strategic', 'json', 'apply'))
    item.delete()
    item.create()
