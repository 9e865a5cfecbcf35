"""Sequences on custom resources and their definitions."""
import copy
import json

import conversion_webhook
import reads
import schemas
from facts import Object
from generator import PATCHES, TABLE
from session import Recorder
from writes import Subject

DEFINITIONS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
SCALE = {'specReplicasPath': '.spec.replicas', 'statusReplicasPath': '.status.replicas', 'labelSelectorPath': '.status.selector'}
WAYS = ('put', 'merge', 'json', 'apply', 'apply') * 4 + ('strategic',)


def version(s: Recorder, name: str, depth: int) -> Object:
    spec, status = schemas.structure(s, depth), schemas.structure(s, depth - 1)
    spec['properties']['replicas'] = {'type': 'integer', **s.some({'default': [1], 'maximum': [5]}, 0.3)}
    status['properties'].update(replicas={'type': 'integer'}, selector={'type': 'string'})
    for part in (spec, status):
        if 'required' not in part and s.chance(0.25):
            part['default'] = {}
    columns = [{'name': 'A', 'type': s.pick('string', 'string', 'integer', 'number', 'boolean'), 'jsonPath': s.pick('.spec.a', '.spec.b[0]', '.spec.a.a', '.status.a', '.spec.b[*].name')}]
    return {'name': name, 'served': True, 'storage': True, 'subresources': s.some({'status': [{}], 'scale': [SCALE]}, 0.6), 'additionalPrinterColumns': columns,
            'schema': {'openAPIV3Schema': {'type': 'object', 'properties': {'spec': spec, 'status': status}, **s.some({schemas.PRESERVE: [True], 'required': [['spec']]}, 0.1)}},
            **s.some({'deprecated': [True]}, 0.1)}


def root(served: Object) -> Object:
    return served['schema']['openAPIV3Schema']


class Definition:
    """A definition in a group of its own."""

    def __init__(self, session: Recorder, versions: list[Object]) -> None:
        self.session, self.versions, self.group = session, versions, f'{session.name}.example.com'
        self.spec = {'group': self.group, 'scope': session.pick('Namespaced', 'Namespaced', 'Cluster'), 'names': {'plural': 'widgets', 'kind': 'Widget'}, 'versions': versions}
        self.body = {'apiVersion': 'apiextensions.k8s.io/v1', 'kind': 'CustomResourceDefinition', 'metadata': {'name': f'widgets.{self.group}'}, 'spec': self.spec}
        self.path = f'{DEFINITIONS}/widgets.{self.group}'
        self.writes = 0

    def collection(self, served: Object) -> str:
        at = f"/apis/{self.group}/{served['name']}/widgets"
        return self.session.collection(at) if self.spec['scope'] == 'Namespaced' else at

    def publish(self) -> bool:
        """Writes the definition, and waits until it is served: the name of a column counts the writes."""
        s = self.session
        self.writes += 1
        self.versions[0]['additionalPrinterColumns'][0]['name'] = f'Write{self.writes}'
        if self.writes == 1:
            response = s.send('POST', DEFINITIONS, self.body)
        else:
            response = s.send('PATCH', self.path, [{'op': 'replace', 'path': '/spec', 'value': self.spec}], content_type=PATCHES['json'])
        return response['status'] < 300 and s.send('GET', self.collection(self.versions[0]), query={'labelSelector': 'none'}, accept=TABLE, eventually=True)['status'] == 200

    def subject(self, served: Object, name: str) -> Subject:
        s = self.session

        def change(target: Object, subresource: str) -> str:
            part = subresource or 'spec'
            node = root(served)['properties'][part]
            if isinstance(target.get(part), dict) and s.chance(0.7):
                key = s.pick(*node['properties'])
                target[part][key] = schemas.value(s, node['properties'][key], 0.4)
            else:
                target[part] = schemas.value(s, node, 0.2)
            return f'{part}={json.dumps(target[part])}'

        item = {'apiVersion': f"{self.group}/{served['name']}", 'kind': 'Widget', 'metadata': {'name': name, 'labels': s.some(reads.LABELS, 0.6)},
                'spec': schemas.value(s, root(served)['properties']['spec'], 0)}
        return Subject(s, self.collection(served), item, change, list(served['subresources']))


def objects(s: Recorder) -> None:
    """Objects under a schema that changes once, so that stored values are pruned, defaulted or no longer valid."""
    s.create_namespace()
    served = version(s, 'v1', 2)
    definition = Definition(s, [served])
    if not definition.publish():
        return
    item = definition.subject(served, 'a')
    for _ in range(14):
        item.step(WAYS)
    for node in schemas.nodes(root(served))[1:]:
        if 'default' not in node and node.get('type') in schemas.SCALARS and s.chance(0.25):
            node.update(s.pick({'enum': schemas.SCALARS[node['type']][1:2]}, {'default': schemas.value(s, node, 0)}))
    root(served)['properties'][s.pick('spec', 'status')]['properties'][s.pick('b', 'e')] = schemas.schema(s, 1)
    if s.chance(0.5) and definition.publish():
        item.read()
        item.live(8, WAYS)
    else:
        reads.odd_requests(s, item.collection, item.sample, 6)


def versions(s: Recorder) -> None:
    """An operator's upgrade: two versions, a new storage version, a migration, and the removal of the webhook."""
    s.create_namespace()
    old = version(s, 'v1', 1)
    new = {**copy.deepcopy(old), 'name': 'v2', 'storage': False}
    definition = Definition(s, [new, old])
    has_webhook = s.chance(0.75)
    if has_webhook:
        client = {'url': conversion_webhook.URL, 'caBundle': conversion_webhook.CA_BUNDLE}
        definition.spec['conversion'] = {'strategy': 'Webhook', 'webhook': {'conversionReviewVersions': [s.pick('v1', 'v1beta1')], 'clientConfig': client}}
    for served in (old, new):
        number, text = conversion_webhook.FIELDS[served['name']]
        root(served)['properties']['spec']['properties'].update({number: {'type': 'integer', **s.some({'default': [3, 4]}, 0.25)}, text: {'type': 'string'}})
        served['selectableFields'] = [{'jsonPath': f'.spec.{name}'} for name in (number, text)]
    if not definition.publish():
        return
    for name in 'abcd':
        served = s.rng.choice([old, new])
        item = definition.subject(served, name)
        item.sample['spec'].update(zip(conversion_webhook.FIELDS[served['name']], (s.pick(1, 2), s.pick('a', 'b')), strict=False))
        item.create()
    use_versions(s, definition)
    s.send('DELETE', definition.collection(new), query={'fieldSelector': f"spec.server!={s.pick('a', 'b')},spec.count!={s.pick(1, 2)}"})
    old['storage'], new['storage'] = False, True
    definition.publish()
    for name in 'abcd':
        item = definition.subject(s.rng.choice([old, new, new]), name)
        item.read()
        if item.stored:
            item.write(*s.pick(('PATCH', item.path, {}, PATCHES['merge']), ('PUT', item.path, item.stored), ('PATCH', item.path, [], PATCHES['json'])))
    s.send('PATCH', f'{definition.path}/status', {'status': {'storedVersions': ['v2']}}, content_type=PATCHES['merge'])
    definition.spec['conversion'] = {'strategy': 'None'}
    definition.publish()
    s.send('GET', definition.collection(new))


def use_versions(s: Recorder, definition: Definition) -> None:
    for action in s.rng.sample(['write', 'write', 'write', 'list', 'list', 'delete'], 4):
        served = s.rng.choice(definition.versions)
        number, text = conversion_webhook.FIELDS[served['name']]
        fields = [f'spec.{text}=a', f'spec.{text}!=a', f'spec.{number}=2', f'spec.{number}!=1,spec.{text}!=', f'spec.{text}=', 'spec.host=a']
        if action == 'write':
            item = definition.subject(served, 'a')
            item.read()
            item.step(WAYS)
        else:
            (reads.pages if action == 'list' else reads.delete_collection)(s, definition.collection(served), fields)


def definitions(s: Recorder) -> None:
    """Dry runs of definitions with one keyword at a random place of the schema."""
    for _ in range(10):
        served = version(s, 'v1', s.pick(1, 1, 2))
        keyword = s.pick(*schemas.KEYWORDS, *[schemas.RULES] * 5)
        node = s.rng.choice(schemas.nodes(root(served)))
        node[keyword] = s.pick(*schemas.KEYWORDS[keyword])
        served.update(s.some({'selectableFields': [[{'jsonPath': path}] for path in ('.spec.a', '.spec.a.a', '.spec.b[0]', '.metadata.name', 'spec')]}, 0.1))
        s.send('POST', DEFINITIONS, Definition(s, [served]).body, query={'dryRun': 'All'}, note=f'{keyword}={json.dumps(node[keyword])} in {json.dumps(node)}')
