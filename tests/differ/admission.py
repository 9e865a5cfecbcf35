"""Sequences in namespaces with limit ranges, quotas and Pod Security levels."""
from typing import Any

import built_in
from facts import Object
from generator import PATCHES
from session import Recorder

CLAIMS, SERVICES = '/api/v1/persistentvolumeclaims', '/api/v1/services'
POD_QUOTA: dict[str, list[Any]] = {'pods': ['1', '3'], 'cpu': ['1'], 'requests.memory': ['512Mi', '2Gi'], 'limits.cpu': ['2'], 'limits.memory': ['1Gi'], 'count/pods': ['2']}
OTHER_QUOTA: dict[str, list[Any]] = {
    'services': ['1'], 'services.nodeports': ['0', '2'], 'services.loadbalancers': ['0', '1'], 'requests.storage': ['1Gi', '20Gi'], 'persistentvolumeclaims': ['1'],
    'requests.ephemeral-storage': ['1Gi'], 'requests.example.com/gpu': ['0'], 'hugepages-2Mi': ['2Mi'],
}
SECURITY: dict[str, list[Any]] = {
    'runAsNonRoot': [True, False], 'runAsUser': [0, 1], 'seccompProfile': [{'type': 'RuntimeDefault'}, {'type': 'Unconfined'}], 'appArmorProfile': [{'type': 'Unconfined'}],
    'seLinuxOptions': [{'type': 'container_engine_t'}, {'type': 'x', 'user': 'u', 'role': 'r'}],
}


def consumer(s: Recorder, name: str) -> tuple[str, Object]:
    """An object that limits apply to, with its resource."""
    at = s.pick(*[built_in.PODS] * 4, CLAIMS, SERVICES)
    if at != built_in.PODS:
        return at, {**built_in.sample(s, at), 'metadata': {'name': name}}
    first = {'name': 'i', 'image': 'x:1', 'resources': built_in.resources(s), **s.some({'restartPolicy': ['Always']}, 0.5)}
    spec = {'initContainers': [[first]], 'activeDeadlineSeconds': [5], 'resources': [built_in.resources(s)], 'priorityClassName': ['system-node-critical']}
    return at, built_in.pod(s, name, **s.some(spec, 0.2))


def limit_ranges(s: Recorder) -> None:
    s.create_namespace()
    low, high = {'cpu': ['100m', '200m'], 'memory': ['100Mi']}, {'cpu': ['1', '1500m'], 'memory': ['512Mi', '1Gi']}
    bounds = {'min': low, 'max': high, 'maxLimitRequestRatio': {'cpu': ['2', '1.5']}}
    kinds = {'Pod': bounds, 'Container': {**bounds, 'default': {'cpu': ['500m'], 'memory': ['256Mi']}, 'defaultRequest': {'cpu': ['300m']}}}
    limits = [{'type': kind, **{key: s.some(amounts, 0.35) for key, amounts in fields.items()}} for kind, fields in kinds.items() if s.chance(0.7)]
    limits.append({'type': 'PersistentVolumeClaim', s.pick('min', 'max'): {'storage': '2Gi'}})
    s.send('POST', s.collection('/api/v1/limitranges'), {'metadata': {'name': 'a'}, 'spec': {'limits': limits}})
    s.wait_for_informers()
    for name in 'abcd':
        item = built_in.subject(s, *consumer(s, name))
        item.create()
        if item.stored:
            item.update('resize' if 'resize' in item.subresources else '', s.pick('put', 'strategic'))


def quotas(s: Recorder) -> None:
    s.create_namespace()
    collection = s.collection('/api/v1/resourcequotas')
    scopes = s.pick({}, {}, {'scopes': [s.pick('Terminating', 'NotTerminating', 'NotBestEffort')]},
                    {'scopeSelector': {'matchExpressions': [{'scopeName': 'PriorityClass', 'operator': s.pick('Exists', 'DoesNotExist')}]}})
    hard = {**s.some(POD_QUOTA, 0.3), **s.some(OTHER_QUOTA, 0 if scopes else 0.4)}
    s.send('POST', collection, {'metadata': {'name': 'a'}, 'spec': {'hard': hard, **scopes}})
    s.send('PATCH', f'{collection}/a/status', {'status': {'hard': hard, 'used': {name: '0' for name in hard if s.chance(0.95)}}}, content_type=PATCHES['merge'])
    s.wait_for_informers()
    for name in 'abcd':
        item = built_in.subject(s, *consumer(s, name))
        item.create()
        if item.stored:
            item.update(s.pick('', 'resize') if 'resize' in item.subresources else '', s.pick('put', 'strategic'))
        s.send('GET', f'{collection}/a')


def pod_security(s: Recorder) -> None:
    def labels() -> Object:
        modes = [f'pod-security.kubernetes.io/{mode}' for mode in ('enforce', 'warn')]
        return {**s.some({mode: ['baseline', 'restricted'] for mode in modes}, 0.6), **s.some({f'{mode}-version': ['latest', 'v1.0', 'v1.21', 'v1.24', 'v1.30', 'v1.99'] for mode in modes}, 0.4)}

    s.create_namespace(labels())
    for name in 'abcde':
        item = built_in.sample(s, built_in.PODS) if s.chance(0.4) else built_in.pod(s, name, **s.some({'hostPID': [True], 'hostUsers': [False], 'os': [{'name': 'windows'}]}, 0.15))
        item['metadata']['name'] = name
        item['spec']['securityContext'] = s.some({**SECURITY, 'sysctls': [[{'name': each, 'value': '1'}] for each in ('kernel.msgmax', 'net.ipv4.tcp_rmem', 'net.ipv4.tcp_keepalive_time')]}, 0.2)
        for container in item['spec']['containers']:
            container['securityContext'] = s.some({**SECURITY, 'allowPrivilegeEscalation': [False], 'capabilities': [{'drop': ['ALL']}, {'add': ['CHOWN', 'NET_RAW']}]}, 0.2)
            container.update(s.some({'livenessProbe': [{'tcpSocket': {'host': '127.0.0.1', 'port': 1}}]}, 0.1))
        s.send('POST', s.collection(built_in.PODS), item)
    s.wait_for_informers()
    s.send('PATCH', f'/api/v1/namespaces/{s.name}', {'metadata': {'labels': labels()}}, content_type=PATCHES['merge'])
