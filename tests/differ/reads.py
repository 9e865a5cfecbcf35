"""Sequences on collections: selectors, pages, watches and deletes; and methods, paths and media types."""
from typing import Any

import built_in
from facts import Object
from generator import ACCEPT, JSON, PATCHES, TABLE, YAML
from session import Recorder
from writes import DELETE_OPTIONS

LABELS: dict[str, list[Any]] = {'a': ['1', '2', ''], 'b': ['x', 'y']}
LABEL_SELECTORS = ['a', '!a', 'a=1', 'a!=1', 'a=', 'a in (1,2)', 'b notin (x)', 'a>1', 'a<2,b', 'a==2,b!=y', 'a in ()', 'a in (1']
FIELD_SELECTORS = {
    '/api/v1/pods': ['spec.nodeName=', 'status.phase!=Pending', 'spec.restartPolicy=Always', 'spec.hostNetwork=false', 'spec.serviceAccountName=default', 'status.podIP='],
    '/api/v1/secrets': ['type=Opaque', 'type!=Opaque'], '/api/v1/configmaps': ['data.k=v'], '/api/v1/services': ['spec.type=ClusterIP', 'spec.clusterIP!=None'],
    '/api/v1/events': ['type=Normal', 'involvedObject.kind=Pod', 'source=', 'reason!=x'], '/apis/events.k8s.io/v1/events': ['regarding.kind=Pod', 'reportingController!='],
    '/apis/batch/v1/jobs': ['status.successful=0'], '/apis/apps/v1/replicasets': ['status.replicas=0'], '/api/v1/replicationcontrollers': ['status.replicas=0'],
    '/apis/autoscaling/v1/horizontalpodautoscalers': [], '/api/v1/persistentvolumeclaims': ['name=a'],
}
LIST_FORMS = ['', '', '', TABLE, 'application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io']


def selectors(s: Recorder, fields: list[str]) -> Object:
    return {**s.some({'labelSelector': LABEL_SELECTORS}, 0.35), **s.some({'fieldSelector': [*fields, 'metadata.name=a', 'metadata.name!=b']}, 0.65)}


def pages(s: Recorder, collection: str, fields: list[str]) -> None:
    query, accept = {**selectors(s, fields), **s.some({'limit': [1, 2, 3]}, 0.5)}, s.pick(*LIST_FORMS)
    while s.send('GET', collection, query=query, accept=accept)['status'] == 200 and s.last()['metadata'].get('continue'):
        query['continue'] = s.last()['metadata']['continue']


def delete_collection(s: Recorder, collection: str, fields: list[str]) -> None:
    s.send('DELETE', collection, s.some({**DELETE_OPTIONS, 'dryRun': [['All']]}, 0.12) or None,
           query={**selectors(s, fields), **s.some({'limit': [1, 2], 'dryRun': ['All']}, 0.1)}, accept=s.pick('', '', *LIST_FORMS))
    s.send('GET', collection, admin=True)


def collections(s: Recorder) -> None:
    s.create_namespace()
    at = s.pick(*FIELD_SELECTORS)
    collection, fields = s.collection(at), FIELD_SELECTORS[at]
    for name in 'cadb':
        s.send('POST', collection, {**built_in.sample(s, at), 'metadata': {'name': name, 'labels': s.some(LABELS, 0.7), **s.some({'finalizers': [['example.com/a']]}, 0.2)}})
    s.send('GET', collection)
    start = s.last()['metadata']['resourceVersion']
    for _ in range(2):
        pages(s, collection, fields)
        s.send('PATCH', f"{collection}/{s.pick(*'abcd')}", {'metadata': {'labels': s.some(LABELS, 0.8) or None}}, content_type=PATCHES['merge'])
        delete_collection(s, collection, fields)
    s.send('GET', collection, query={**selectors(s, fields), 'resourceVersion': start, **s.pick({'resourceVersionMatch': 'Exact'}, {'limit': 9})})
    s.send('GET', collection, query={**selectors(s, fields), 'watch': 1, 'resourceVersion': start, 'timeoutSeconds': 2}, accept=s.pick('', '', TABLE), watch=True)


def odd_requests(s: Recorder, collection: str, item: Object, count: int) -> None:
    """Methods, paths, parameters and media types in combinations that clients seldom send."""
    path = f"{collection}/{item['metadata']['name']}"
    parameters: dict[str, list[Any]] = {
        'dryRun': ['All', '', 'all'], 'timeout': ['30s', 'x', '5'], 'fieldManager': ['', 'a b'], 'fieldValidation': ['', 'strict'], 'force': ['false', ''], 'export': ['true'],
        'gracePeriodSeconds': ['x', ''], 'propagationPolicy': ['', 'x'], 'includeObject': ['None', 'Object', 'x'], 'limit': ['0', '', '1.5'], 'resourceVersion': ['', '-1'],
        'labelSelector': ['a b', ''], 'fieldSelector': ['a=b', 'metadata.name=x'], 'continue': ['x'], 'resourceVersionMatch': ['Exact'], 'watch': ['false', '0'],
    }
    for _ in range(count):
        method = s.pick('GET', 'GET', 'POST', 'POST', 'PUT', 'PUT', 'PATCH', 'PATCH', 'DELETE', 'HEAD', 'OPTIONS')
        target = s.pick(*[collection if method == 'POST' else path] * 7, collection, path, f'{collection}/', f'{path}/', f'{path}x', f'{path}/status', f'{path}/scale',
                        f'{path}/status/x', f'{path}x/status', f'{path}%25', path.replace(f'/namespaces/{s.name}', ''), path.replace(f'/namespaces/{s.name}', '/namespaces/missing'))
        body = s.pick(*[item] * 7, {}, [], '', 'null', 'a: b', {**item, 'kind': 'Status'}, {**item, 'apiVersion': 'x/v9'}, {**item, 'kind': ''}, {'metadata': item['metadata']})
        types = [*PATCHES.values()] * 2 if method == 'PATCH' else [JSON] * 8
        has_body = method.startswith('P') or method == 'DELETE' and s.chance(0.3)
        s.send(method, target, body if has_body else None, query=s.some(parameters, 0.05), content_type=s.pick(*types, JSON, YAML, '', 'application/cbor'),
               accept=s.pick(*(each for each in ACCEPT if each != YAML)) if s.chance(0.3) else '')


def protocol(s: Recorder) -> None:
    s.create_namespace()
    at = s.pick(*FIELD_SELECTORS)
    item = built_in.sample(s, at)
    s.send('POST', s.collection(at), item)
    odd_requests(s, s.collection(at), item, 20)
