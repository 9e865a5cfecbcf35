"""Real writes of one object of any kind: all verbs, patch types and subresources. The object is read after each."""
import copy
from collections.abc import Callable, Iterator
from typing import Any

from facts import Object
from generator import JSON, PATCHES, TABLE, escape, json_patch, merge_patch
from session import Recorder

METADATA = 'application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io'
# Changes an object for a write to a subresource, or to the object itself (''); returns a description.
Change = Callable[[Object, str], str]
METADATA_VALUES: dict[str, list[Any]] = {
    'labels': [{'a': '1'}, {'a': '2', 'b': ''}, {}, None], 'finalizers': [['example.com/a'], ['example.com/b', 'example.com/a'], [], None, ['orphan'], ['plain']],
    'annotations': [{'n': '1'}, {'n': '2', 'example.com/m': 'x'}, {}, None, {'kubectl.kubernetes.io/last-applied-configuration': '{"metadata":{"labels":{"a":"1"}}}'}],
    'ownerReferences': [[], *([{'apiVersion': 'v1', 'kind': 'Pod', 'name': 'p', 'uid': uid} for uid in uids] for uids in ('a', 'ba', 'aa'))],
}
SYSTEM_METADATA: dict[str, list[Any]] = {
    'managedFields': [[], [{}], None], 'uid': ['other', None], 'resourceVersion': ['1', '', None, '0', 'x'], 'generation': [7, 0], 'name': ['other', None],
    'namespace': ['other', None], 'creationTimestamp': ['2020-01-01T00:00:00Z', None], 'deletionTimestamp': ['2020-01-01T00:00:00Z', None],
    'deletionGracePeriodSeconds': [3, None], 'selfLink': ['/x'], 'unknown': [1],
}
DELETE_OPTIONS: dict[str, list[Any]] = {
    'propagationPolicy': ['Foreground', 'Background', 'Orphan'], 'gracePeriodSeconds': [0, 0, 500, 9000, -1], 'orphanDependents': [True, False],
}


def places(value: Any, path: str = '') -> Iterator[tuple[str, Any, Any]]:
    """JSON pointer, container and key of everything in a value."""
    for key, inner in list(value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else []):
        if key != 'managedFields':
            yield f'{path}/{escape(key)}', value, key
            yield from places(inner, f'{path}/{escape(key)}')


class Subject:
    """An object that a sequence writes."""

    def __init__(self, session: Recorder, collection: str, sample: Object, change: Change, subresources: list[str]) -> None:
        self.session, self.collection, self.sample, self.change_fields, self.subresources = session, collection, sample, change, subresources
        self.name = sample['metadata']['name']
        self.path = f'{collection}/{self.name}'
        self.stored: Object | None = None

    def read(self) -> None:
        found = self.session.send('GET', self.path, admin=True)['status'] == 200
        self.stored = self.session.last() if found else None

    def write(self, method: str, path: str, body: Any, content_type: str = JSON, note: str = '', **query: str) -> None:
        s = self.session
        options = {**s.some({'fieldManager': ['a', 'b']}, 0.4), **s.some({'dryRun': ['All'], 'fieldValidation': ['Strict', 'Strict', 'Ignore']}, 0.05), **query}
        accept = s.pick(TABLE, METADATA) if s.chance(0.04) else ''
        if s.send(method, path, body, query=options, content_type=content_type, accept=accept, note=note)['status'] < 300 or s.chance(0.1):
            self.read()

    def change(self, target: Object, subresource: str) -> str:
        s = self.session
        if s.chance(0.08):
            return 'unchanged'
        if s.chance(0.2):
            choices = METADATA_VALUES if s.chance(0.7) else SYSTEM_METADATA
            key = s.pick(*choices)
            target['metadata'][key] = s.pick(*choices[key])
            return f"metadata.{key}={target['metadata'][key]}"
        if subresource == 'scale':
            target.update(s.some({'status': [{'replicas': 9}], 'unknown': [1]}, 0.1), spec=s.pick({}, *({'replicas': count} for count in (0, 1, 2, 5, 7, -1, None, 'x'))))
            return str(target['spec'])
        # Now and then the part that this write must not change.
        return self.change_fields(target, s.pick('', 'status') if s.chance(0.12) else subresource)

    def create(self) -> None:
        s, body = self.session, copy.deepcopy(self.sample)
        note = self.change(body, '') if s.chance(0.3) else ''
        if isinstance(body.get('metadata'), dict):
            body['metadata']['name'] = self.name
        if s.chance(0.25):
            self.write('PATCH', self.path, body, PATCHES['apply'], note, fieldManager='a')
        elif s.chance(0.08):
            self.write('PUT', self.path + s.pick('', '', '/status'), body, note=note)
        else:
            self.write('POST', self.collection, body, note=note)

    def delete(self) -> None:
        s = self.session
        options = s.some(DELETE_OPTIONS, 0.25)
        if s.chance(0.2):
            self.write('DELETE', self.path, None, **{key: str(value) for key, value in options.items()})
            return
        if self.stored and s.chance(0.2):
            options['preconditions'] = s.some({key: [self.stored['metadata'][key], '1'] for key in ('uid', 'resourceVersion')}, 0.6)
        self.write('DELETE', self.path, options, note=str(options))

    def update(self, subresource: str, how: str) -> None:
        s, old = self.session, self.stored or self.sample
        path = f'{self.path}/{subresource}'.rstrip('/')
        if subresource == 'scale':
            if s.send('GET', path, admin=True)['status'] != 200:
                return
            old = s.last()
        new = copy.deepcopy(self.sample if how in ('put', 'apply') and not subresource and s.chance(0.2 if how == 'put' else 0.7) else old)
        if how == 'apply':
            new = {**self.part(new, s.pick(0, 0, 0.1, 0.4)), 'apiVersion': old['apiVersion'], 'kind': old['kind'], 'metadata': {'name': self.name}}
        note = f'{how} {self.change(new, subresource)}'
        if how == 'put':
            self.write('PUT', path, new, note=note)
        elif how == 'apply':
            self.write('PATCH', path, new, PATCHES[how], note, fieldManager=s.pick('a', 'a', 'b', 'kubectl'), **s.some({'force': ['true']}, 0.5))
        elif how == 'json':
            self.write('PATCH', path, self.operations(old) if s.chance(0.35) else json_patch(s.rng, old, new), PATCHES[how], note)
        else:
            self.write('PATCH', path, self.directives(old) if how == 'strategic' and s.chance(0.4) else merge_patch(old, new), PATCHES[how], note)

    def part(self, value: Any, loss: float) -> Any:
        """A value without some of its fields and entries."""
        if isinstance(value, dict):
            return {key: self.part(inner, loss) for key, inner in value.items() if key in ('name', 'type') or not self.session.chance(loss)}
        return [self.part(inner, loss) for inner in value if not self.session.chance(loss)] if isinstance(value, list) else value

    def operations(self, old: Object) -> list[Object]:
        """A JSON patch at places that the object has."""
        s = self.session
        found = [place for place in places(old) if '{{' not in str(place[1][place[2]])]
        path, container, key = s.rng.choice([place for place in found if isinstance(place[2], int)] * 5 + found)
        sibling = f"{path.rpartition('/')[0]}/{s.pick('-', '0', '1', '-1', '9', '01') if isinstance(key, int) else s.pick('x', escape(key))}"
        return [s.pick({'op': 'remove', 'path': s.pick(path, sibling)}, {'op': s.pick('copy', 'move'), 'from': path, 'path': sibling},
                       {'op': s.pick('add', 'replace', 'test'), 'path': s.pick(path, sibling), 'value': s.pick(container[key], container[key], None)})
                for _ in range(s.pick(1, 1, 2))]

    def directives(self, old: Object) -> Object:
        """A strategic merge patch with a directive for one of the object's lists or maps."""
        s = self.session

        def identity(item: Any) -> Any:
            keys = ('mountPath', 'containerPort', 'port', 'uid', 'name', 'type', 'ip', 'topologyKey')
            return next(({key: item[key]} for key in keys if key in item), item) if isinstance(item, dict) else item

        keys = [key for key, value in old.items() if value and isinstance(value, (dict, list))]
        if not keys or 'kind' not in old and s.chance(0.15):
            kept = self.part(old, 0.2)
            return s.pick({'$patch': s.pick('delete', 'merge', 'x')}, {**kept, '$patch': 'replace'}, {'$retainKeys': list(kept)}, {**old, '$retainKeys': list(kept)})
        key = s.pick(*keys, *[key for key in keys if key == 'spec'] * 3)
        value = old[key]
        if isinstance(value, dict):
            return {key: self.directives(value)}
        item = s.pick(*value)
        order = {f'$setElementOrder/{key}': [identity(each) for each in s.rng.sample(value, s.rng.randint(1, len(value)))]}
        if not isinstance(item, dict):
            return s.pick(order, {f'$deleteFromPrimitiveList/{key}': [item]}, {**order, key: [item]}, {key: [item, item]})
        inner = [{**identity(item), **self.directives(item)}]
        entries = s.pick(inner, inner, [{**identity(item), '$patch': 'delete'}], [item, {'$patch': 'replace'}], value[::-1], [{**item, 'name': 'added'}], [item, item])
        return s.pick(order, {key: entries}, {key: entries}, {**order, key: entries})

    def step(self, ways: tuple[str, ...] = ('put', *PATCHES)) -> None:
        """One random operation."""
        s = self.session
        if self.stored is None and s.chance(0.9) or s.chance(0.02):
            self.create()
        elif s.chance(0.08):
            self.delete()
        elif s.chance(0.07):
            s.send('GET', f"{self.path}/{s.pick('', '', *self.subresources)}".rstrip('/'), accept=s.pick(TABLE, TABLE, METADATA))
        else:
            self.update(s.pick('', *self.subresources) if s.chance(0.8) else '', s.pick(*ways))

    def live(self, steps: int, ways: tuple[str, ...] = ('put', *PATCHES)) -> None:
        """Random operations, the deletion, and now and then a watch of all that."""
        s = self.session
        query = {'fieldSelector': f'metadata.name={self.name}'}
        is_watched = s.chance(0.3) and s.send('GET', self.collection, query=query)['status'] == 200
        start = s.last()['metadata']['resourceVersion'] if is_watched else ''
        for _ in range(steps):
            self.step(ways)
        self.delete()
        if self.stored:
            self.step(ways)
            self.write('PATCH', self.path, {'metadata': {'finalizers': None}}, PATCHES['merge'])
        if is_watched:
            s.send('GET', self.collection, query={**query, 'watch': 1, 'resourceVersion': start, 'timeoutSeconds': 2}, watch=True)
