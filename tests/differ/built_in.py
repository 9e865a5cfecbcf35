"""Sequences of real writes of built-in kinds."""
import functools
import json
from typing import Any

import values
from facts import Object
from generator import Generator
from session import Recorder
from states import STATES
from writes import DELETE_OPTIONS, Subject

# Changed objects of these resources would act on other sequences, or make the server connect to a generated address.
SHARED = ('apiservices', 'webhookconfigurations', 'policybindings', 'customresourcedefinitions', 'flowschemas', 'prioritylevelconfigurations',
          'servicecidrs', 'priorityclasses')
WRITABLE = ('status', 'scale', 'resize', 'ephemeralcontainers', 'approval', 'finalize')
PODS = '/api/v1/pods'
FREQUENT = [PODS, PODS, '/api/v1/services', '/api/v1/services', '/apis/batch/v1/jobs', '/api/v1/persistentvolumeclaims', '/apis/apps/v1/statefulsets',
            '/apis/apps/v1/deployments', '/api/v1/nodes', '/apis/certificates.k8s.io/v1/certificatesigningrequests']
CONDITIONS = {
    'Job': ['Complete', 'Failed', 'FailureTarget', 'SuccessCriteriaMet', 'Suspended'], 'CertificateSigningRequest': ['Approved', 'Denied', 'Failed'],
    'Pod': ['Ready', 'Initialized', 'PodScheduled', 'PodResizePending'], 'PodCertificateRequest': ['Issued', 'Denied', 'Failed'],
    'PersistentVolumeClaim': ['Resizing', 'FileSystemResizePending'], 'StorageVersionMigration': ['Running', 'Succeeded', 'Failed'],
}
AMOUNTS: dict[str, dict[str, list[Any]]] = {
    'requests': {'cpu': ['100m', '500m'], 'memory': ['64Mi', '256Mi', '268435456']}, 'limits': {'cpu': ['500m', '1', '2'], 'memory': ['256Mi', '1Gi']},
}
generator = functools.cache(Generator)


def resources(s: Recorder) -> Object:
    """Requests and limits, nearly always valid."""
    others = s.some({'ephemeral-storage': ['1Gi'], 'example.com/gpu': ['1'], 'hugepages-2Mi': ['4Mi']}, 0.04)
    return {part: {**s.some(amounts, 0.75), **others} for part, amounts in AMOUNTS.items() if s.chance(0.7)}


def change(s: Recorder, at: str, target: Object, subresource: str) -> str:
    """Changes fields, mostly to values that can be stored."""
    facts, spec = generator().facts, target.get('spec')
    inside = 'status' if subresource in ('status', 'approval') else None
    states = {path: choices for path, choices in STATES.get(target['kind'], {}).items() if path.startswith('/status') == bool(inside)}
    if states and subresource in ('', 'status') and s.chance(0.6):
        chosen = s.some(states, 2 / len(states))
        for path, value in chosen.items():
            *parents, key = path.split('/')[1:]
            functools.reduce(lambda parent, name: parent.setdefault(name, {}), parents, target)[key] = value
        return json.dumps(chosen)
    if inside and s.chance(0.8 if subresource == 'approval' else 0.25):
        types = CONDITIONS.get(target['kind'], ['Ready', 'Other'])
        added = [{'type': s.pick(*types), 'status': s.pick('True', 'True', 'True', 'False', ''), **s.some({'reason': ['R'], 'lastTransitionTime': values.TIMES[:1]}, 0.8)}
                 for _ in range(s.pick(0, 1, 1, 2))]
        status = target.setdefault('status', {})
        status['conditions'] = s.pick([], status.get('conditions') or []) + added
        return f"conditions={status['conditions']}"
    if subresource == 'resize' and spec and s.chance(0.8):
        s.rng.choice([spec, *spec.get('containers', []) * 4, *spec.get('initContainers', [])])['resources'] = resources(s)
        return 'resources'
    if subresource == 'ephemeralcontainers' and spec and s.chance(0.7):
        extras = {'targetContainerName': ['c', 'x'], 'ports': [[{'containerPort': 80}]], 'resources': [resources(s)], 'securityContext': [{'privileged': True}]}
        spec.setdefault('ephemeralContainers', []).append({'name': s.pick('c', 'debug', 'shell'), 'image': 'x:1', **s.some(extras, 0.15)})
        return 'ephemeral container'
    if s.chance(0.25):
        return '; '.join(generator().change(s.rng, at, target, inside))
    if spec and not inside and s.chance(0.15):
        other = sample(s, at).get('spec', {})
        spec.update({key: value for key, value in other.items() if s.chance(0.6)})
        return 'fields of another sample'
    notes = []
    for _ in range(s.pick(1, 1, 2, 3)):
        skipped = ('metadata', 'kind', 'apiVersion', *([] if inside else ['status']))
        found = [place for place in generator().places(facts.type(facts.resources[at]['ty']), target, inside) if place[0][0] not in skipped]
        if found:
            path, container, key, field = s.rng.choices(found, [4 if len(place[0]) == 2 else 1 for place in found])[0]
            container[key] = values.fill_field(facts, field, s.rng) if isinstance(key, int) or s.chance(0.85) else None
            notes.append(f"{'.'.join(path)}={json.dumps(container[key])[:100]}")
    return '; '.join(notes)


def sample(s: Recorder, at: str) -> Object:
    """A sample object that claims nothing that other sequences need."""
    item = json.loads(json.dumps(s.pick(*generator().samples[at])).replace('"differ"', f'"{s.name}"'))
    number = int(s.name[1:])
    names = {'ClusterTrustBundle': f'base.example.com:x:{s.name}', 'IPAddress': f'2001:db8::{1 + number // 9000}:{1 + number % 9000}', 'Namespace': f'{s.name}-other'}
    item['metadata']['name'] = names.get(item['kind'], s.name)
    if item['kind'] in ('StorageClass', 'IngressClass'):
        item['metadata'].pop('annotations', None)
    if item['kind'] == 'Service':
        item['spec'].pop('healthCheckNodePort', None)
        for port in item['spec'].get('ports', []):
            port.pop('nodePort', None)
    return item


def subject(s: Recorder, at: str, item: Object | None = None) -> Subject:
    resource = generator().facts.resources[at]
    subresources = [each['name'] for each in resource['subs'] if each['name'] in WRITABLE]
    return Subject(s, s.collection(at) if resource['ns'] else at, item or sample(s, at), functools.partial(change, s, at), subresources)


def any_resource(s: Recorder) -> str:
    return s.pick(*FREQUENT * 3, *(at for at in generator().samples if generator().is_stored(at) and not at.endswith(SHARED)))


def pod(s: Recorder, name: str, **spec: Any) -> Object:
    containers = [{'name': each, 'image': 'x:1', 'resources': resources(s) if s.chance(0.7) else {}} for each in s.pick('c', 'c', 'cd')]
    return {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name, 'labels': {'a': '1'}}, 'spec': {'containers': containers, **spec}}


def lifecycle(s: Recorder) -> None:
    s.create_namespace()
    subject(s, any_resource(s)).live(14)


def managers(s: Recorder) -> None:
    """Several field managers apply parts of an object."""
    s.create_namespace()
    subject(s, any_resource(s)).live(12, ('apply', 'apply', 'apply', 'apply', 'merge'))


def evictions(s: Recorder) -> None:
    """A Pod is bound, runs and is evicted, under disruption budgets."""
    s.create_namespace()
    budgets, merge = s.collection('/apis/policy/v1/poddisruptionbudgets'), 'application/merge-patch+json'
    for name in s.pick('', 'a', 'a', 'a', 'ab'):
        spec = {'minAvailable': 1, 'selector': s.pick({}, {'matchLabels': {'a': '1'}}, None), **s.some({'unhealthyPodEvictionPolicy': ['AlwaysAllow', 'IfHealthyBudget']}, 0.4)}
        s.send('POST', budgets, {'metadata': {'name': name}, 'spec': spec})
        status = s.some({'observedGeneration': [1], 'disruptionsAllowed': [0, 1, 2], 'currentHealthy': [0, 1, 2], 'desiredHealthy': [0, 1]}, 0.9)
        s.send('PATCH', f'{budgets}/{name}/status', {'status': status}, content_type=merge)
    item = subject(s, PODS, pod(s, 'p', terminationGracePeriodSeconds=3000, **s.some({'schedulingGates': [[{'name': 'g'}]], 'nodeName': [s.name]}, 0.2)))
    for _ in range(12):
        action = s.pick('bind', 'run', 'run', 'evict', 'evict', 'other', 'other') if item.stored else 'other'
        metadata = {'name': 'p', **s.some({'name': ['q', ''], 'uid': ['x'], 'resourceVersion': ['1'], 'annotations': [{'b': 'c'}], 'labels': [{'b': 'c'}]}, 0.08)}
        if action == 'bind':
            target = {'name': s.name, **s.some({'kind': ['Node', 'Pod'], 'name': ['']}, 0.15)}
            item.write('POST', s.pick(f'{item.path}/binding', s.collection('/api/v1/bindings')), {'metadata': metadata, 'target': target})
        elif action == 'run':
            status = {'phase': s.pick('Running', 'Running', 'Running', 'Succeeded'), 'conditions': [{'type': 'Ready', 'status': s.pick('True', 'True', 'False')}]}
            item.write('PATCH', f'{item.path}/status', {'status': status}, merge)
        elif action == 'evict':
            options = s.some({**DELETE_OPTIONS, 'dryRun': [['All']], 'preconditions': [{'uid': 'x'}, {'resourceVersion': '1'}]}, 0.12)
            item.write('POST', f'{item.path}/eviction', {'apiVersion': s.pick('policy/v1', 'policy/v1beta1'), 'kind': 'Eviction', 'metadata': metadata, 'deleteOptions': options})
            s.send('GET', budgets)
        else:
            item.step()
