"""Values that move objects through their states, which values made from types alone seldom do. By kind and JSON pointer."""
from typing import Any

EARLY, LATE = '2024-01-01T00:00:00Z', '2024-01-01T01:00:00Z'


def conditions(*sets: str) -> list[Any]:
    return [[{'type': name, 'status': 'True'} for name in names.split()] for names in sets]


CONTAINER_STATES = [{'running': {}}, {'waiting': {'reason': 'CrashLoopBackOff'}}, {'terminated': {'exitCode': 0, 'reason': 'Completed'}}, {'terminated': {'exitCode': 1, 'signal': 9}}]
CLASS = 'volume.beta.kubernetes.io/storage-class'
STATES: dict[str, dict[str, list[Any]]] = {
    'Job': {
        '/spec/suspend': [True, True, False], '/spec/parallelism': [2, 5], '/spec/completions': [5], '/spec/template/spec/nodeSelector': [{'a': 'b'}, None],
        '/status/conditions': conditions('', 'Suspended', 'FailureTarget', 'FailureTarget Failed', 'SuccessCriteriaMet', 'SuccessCriteriaMet Complete', 'SuccessCriteriaMet FailureTarget'),
        '/status/startTime': [EARLY, EARLY, LATE, None], '/status/completionTime': [EARLY, LATE, None], '/status/active': [0, 1], '/status/succeeded': [0, 1, 2],
        '/status/completedIndexes': ['', '0-1'], '/status/failedIndexes': [None, '1'],
    },
    'Service': {
        '/spec/type': ['ClusterIP', 'NodePort', 'LoadBalancer', 'LoadBalancer', 'ExternalName'], '/spec/externalName': ['a.example.com'], '/spec/clusterIP': ['None', '', None],
        '/spec/clusterIPs': [None], '/spec/externalTrafficPolicy': ['Local', 'Cluster', None], '/spec/allocateLoadBalancerNodePorts': [False, True, None], '/spec/selector': [None, {'a': 'b'}],
        '/spec/ipFamilyPolicy': ['SingleStack', 'PreferDualStack', 'RequireDualStack', None], '/spec/ipFamilies': [None, ['IPv6'], ['IPv4', 'IPv6']], '/spec/sessionAffinity': ['ClientIP', 'None'],
        '/spec/ports': [[{'port': 80}], [{'name': 'a', 'port': 53}, {'name': 'b', 'port': 53, 'protocol': 'UDP'}]], '/spec/externalIPs': [None, ['192.0.2.1']],
        '/status/loadBalancer/ingress': [None, [{'ip': '192.0.2.1'}], [{'hostname': 'a.example.com'}, {'ip': '2001:DB8::1', 'ipMode': 'Proxy'}]],
    },
    'Pod': {
        '/spec/activeDeadlineSeconds': [5, 9, None], '/spec/schedulingGates': [None, [{'name': 'g'}]], '/spec/nodeSelector': [{'a': 'b'}, None],
        '/status/phase': ['Running', 'Failed', 'Succeeded'], '/status/reason': ['Evicted', 'NodeLost', None], '/status/podIP': ['192.0.2.1', '2001:DB8::1', None],
        '/status/conditions': [*conditions('Ready', 'Initialized Ready'), [{'type': 'Ready', 'status': 'False', 'observedGeneration': 1}]], '/status/podIPs': [[{'ip': '192.0.2.2'}], None],
        '/status/containerStatuses': [[{'name': 'c', 'state': state, 'ready': 'running' in state, 'restartCount': 1}] for state in CONTAINER_STATES],
        '/status/initContainerStatuses': [[{'name': 'i', 'state': state}] for state in CONTAINER_STATES],
    },
    'PersistentVolumeClaim': {
        '/spec/resources/requests/storage': ['1Gi', '1073741824', '5Gi'], '/spec/volumeName': ['a', 'b'], '/spec/storageClassName': ['a', '', None], '/spec/volumeAttributesClassName': ['a', '', None],
        '/metadata/annotations': [{CLASS: 'a'}, None], '/status/phase': ['Bound'], '/status/capacity/storage': ['1Gi', '5Gi'], '/status/currentVolumeAttributesClassName': ['a', None],
    },
    'PersistentVolume': {'/metadata/annotations': [{CLASS: 'a'}, {'volume.beta.kubernetes.io/mount-options': 'ro'}], '/status/phase': ['Bound', 'Released', None], '/status/lastPhaseTransitionTime': [EARLY, None]},
    'Ingress': {'/metadata/annotations': [{'kubernetes.io/ingress.class': 'a'}, None], '/spec/ingressClassName': ['a', None], '/status/loadBalancer/ingress': [[{'ip': '2001:DB8::1'}], None]},
    'Node': {'/spec/podCIDR': ['10.1.0.0/24', '10.2.0.0/24', None], '/spec/podCIDRs': [['10.1.0.0/24', 'fd00::/64'], None], '/status/capacity': [{'cpu': '1'}], '/status/allocatable': [None, {}]},
    'Secret': {'/immutable': [True, False], '/stringData': [{'k': 'v'}, {'k': ''}]},
}
