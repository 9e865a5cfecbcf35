"""Requests from a seed: a sample object, one to three changes of its fields, a verb and its options.

Every request is a dry run or a read, so requests don't depend on each other: `Setup` creates the objects that they
refer to, once for each server.
"""
import copy
import dataclasses
import json
import pathlib
import random
import urllib.parse
from collections.abc import Iterator, Sequence
from typing import Any

import values
from facts import Facts, Object

OBJECTS = pathlib.Path(__file__).resolve().parent / 'objects.jsonl'
# First seed of the beta resources. They are apart, so that the rare seeds keep their requests.
BETA_SEEDS = 1_000_000_000
NAMESPACE = 'differ'
JSON, YAML = 'application/json', 'application/yaml'
PATCHES = {'merge': 'application/merge-patch+json', 'strategic': 'application/strategic-merge-patch+json',
           'json': 'application/json-patch+json', 'apply': 'application/apply-patch+yaml'}
# Stands for the object's resourceVersion, which each server chooses.
CURRENT = '{resourceVersion}'
# Resources that change how Pods are admitted; their objects are in a namespace of their own.
LIMITS = {'limitranges', 'resourcequotas'}
# Resources whose names are part of an object's meaning.
OWN_NAMES = {'customresourcedefinitions', 'apiservices', 'clustertrustbundles', 'ipaddresses'}


@dataclasses.dataclass
class Request:
    """A request, with the resource and a description of the changes for the summary."""
    method: str
    path: str
    resource: str = ''
    # A document, or its text.
    body: Any = None
    headers: dict[str, str] = dataclasses.field(default_factory=dict)
    changes: list[str] = dataclasses.field(default_factory=list)

    def text(self) -> str | None:
        if self.body is None or isinstance(self.body, str):
            return self.body
        # kube-apiserver keeps the text of some fields, so it is compact, as that of patched objects.
        return json.dumps(self.body, ensure_ascii=False, separators=(',', ':'))


class Generator:
    def __init__(self, only: list[str] | None = None) -> None:
        self.facts = Facts()
        self.samples: dict[str, list[Object]] = {}
        for line in OBJECTS.read_text().splitlines():
            sample = json.loads(line)
            self.samples.setdefault(sample['at'], []).append(sample['object'])
        self.only = only or []
        self.resources = [at for at in self.samples if not self.only or any(o in at for o in self.only)]

    def collection(self, at: str) -> str:
        """Path of a resource's collection in the namespace of the tests."""
        if not self.facts.resources[at]['ns']:
            return at
        base, _, plural = at.rpartition('/')
        return f"{base}/namespaces/{'limits' if plural in LIMITS else NAMESPACE}/{plural}"

    def is_stored(self, at: str) -> bool:
        return 'get' in self.facts.resources[at]['verbs']

    def setup(self) -> Iterator[Request]:
        """Requests that create the stored sample objects."""
        for name in (NAMESPACE, 'limits'):
            yield Request('POST', '/api/v1/namespaces', 'setup', {'metadata': {'name': name}})
        yield Request('POST', f'/api/v1/namespaces/{NAMESPACE}/serviceaccounts', 'setup', {'metadata': {'name': 'default'}})
        for at, samples in self.samples.items():
            if self.is_stored(at):
                for sample in samples:
                    yield Request('POST', self.collection(at), at, sample, {'Content-Type': JSON})

    def request(self, seed: int) -> Request:
        """The request of a seed."""
        rng = random.Random(seed)
        at = rng.choice([at for at in self.resources if ('beta' in at) == (seed >= BETA_SEEDS)] or self.resources)
        resource = self.facts.resources[at]
        verbs = {'create': 50, 'update': 20 if 'update' in resource['verbs'] else 0, 'patch': 18 if 'patch' in resource['verbs'] else 0,
                 'status': 8 if any(s['name'] == 'status' and 'update' in s['verbs'] for s in resource['subs']) else 0,
                 'read': 6 if 'list' in resource['verbs'] else 0, 'delete': 2 if 'delete' in resource['verbs'] else 0}
        verb = rng.choices(list(verbs), list(verbs.values()))[0]
        return getattr(self, verb)(rng, at, copy.deepcopy(rng.choice(self.samples[at])))

    def create(self, rng: random.Random, at: str, sample: Object) -> Request:
        if self.is_stored(at) and at.rpartition('/')[2] not in OWN_NAMES:
            sample['metadata']['name'] += 'n'
        changes = self.change(rng, at, sample)
        return self.write(rng, 'POST', self.collection(at), at, sample, changes)

    def update(self, rng: random.Random, at: str, sample: Object, subresource: str = '') -> Request:
        path = f"{self.collection(at)}/{urllib.parse.quote(sample['metadata']['name'])}{subresource}"
        changes = self.change(rng, at, sample, 'status' if subresource else None)
        if rng.random() < 0.85 and isinstance(sample.get('metadata'), dict):
            sample['metadata'].setdefault('resourceVersion', CURRENT)
        return self.write(rng, 'PUT', path, at, sample, changes)

    def status(self, rng: random.Random, at: str, sample: Object) -> Request:
        return self.update(rng, at, sample, '/status')

    def patch(self, rng: random.Random, at: str, sample: Object) -> Request:
        path = f"{self.collection(at)}/{urllib.parse.quote(sample['metadata']['name'])}"
        kind = rng.choice(list(PATCHES))
        changed = copy.deepcopy(sample)
        changes = self.change(rng, at, changed)
        if kind == 'json':
            body = json_patch(rng, sample, changed)
        elif kind == 'apply':
            body = changed
        else:
            body = merge_patch(sample, changed)
        options = ['fieldManager=me'] if kind == 'apply' and rng.random() < 0.95 else []
        options += ['force=true'] if kind == 'apply' and rng.random() < 0.5 else []
        return self.write(rng, 'PATCH', path, at, body, [kind, *changes], PATCHES[kind], options)

    def read(self, rng: random.Random, at: str, sample: Object) -> Request:
        path = self.collection(at)
        options = []
        if rng.random() < 0.4:
            path += '/' + urllib.parse.quote(sample['metadata']['name']) + rng.choice(['', '', '', 'x', '/status', '/scale', '/nope'])
        choices = ['limit=2', 'limit=-1', 'limit=x', 'labelSelector=a%3Db', 'labelSelector=a+in+(b,c)', 'labelSelector=%3D%3D', 'labelSelector=!a', 'labelSelector=a%3D-b-',
                   'fieldSelector=metadata.name%3Do0', 'fieldSelector=metadata.name!%3Do0', 'fieldSelector=spec.nodeName%3Dx', 'fieldSelector=x', 'fieldSelector=status.phase%3DPending',
                   'fieldSelector=metadata.namespace%3Ddiffer', 'fieldSelector=type%3DOpaque', 'resourceVersion=0', 'resourceVersion=x', 
                   'resourceVersionMatch=Exact', 'resourceVersionMatch=NotOlderThan&resourceVersion=0', 'resourceVersionMatch=Exact&resourceVersion=0', 'resourceVersionMatch=x&resourceVersion=1',
                   'continue=x', 'timeoutSeconds=5', 'pretty=true', 'allowWatchBookmarks=true', 'includeObject=Object', 'includeObject=x', 'sendInitialEvents=true']
        options += rng.sample(choices, rng.choice([0, 1, 1, 2]))
        headers = {'Accept': rng.choice(ACCEPT)}
        return Request('GET', path + ('?' + '&'.join(options) if options else ''), at, None, headers, options + [headers['Accept']])

    def delete(self, rng: random.Random, at: str, sample: Object) -> Request:
        path = f"{self.collection(at)}/{urllib.parse.quote(sample['metadata']['name'])}"
        choices = {'propagationPolicy': ['Foreground', 'Background', 'Orphan', 'x', '', None, 1], 'gracePeriodSeconds': [0, 5, -1, None, 'x'], 'orphanDependents': [True, False, 'x'],
                   'preconditions': [{}, {'uid': 'x'}, {'resourceVersion': '1'}, {'uid': ''}, None, 1], 'dryRun': [['All', 'All'], ['x'], ['All', 'x']],
                   'kind': ['X', ''], 'apiVersion': ['v2', 'apps/v1', ''], 'unknown': [1], 'ignoreStoreReadErrorWithClusterBreakingPotential': [True, False]}
        body = {'kind': 'DeleteOptions', 'apiVersion': 'v1', 'dryRun': ['All']}
        body.update({name: rng.choice(choices[name]) for name in rng.sample(list(choices), rng.choice([0, 1, 1, 2]))})
        return Request('DELETE', path + '?dryRun=All', at, body, {'Content-Type': JSON}, [json.dumps(body)])

    def write(self, rng: random.Random, method: str, path: str, at: str, body: Any, changes: list[str], content_type: str = JSON, options: Sequence[str] = ()) -> Request:
        options = ['dryRun=All', *options]
        headers = {'Content-Type': content_type}
        if rng.random() < 0.15:
            options.append(rng.choice(['fieldValidation=Strict', 'fieldValidation=Ignore', 'fieldValidation=Warn', 'fieldValidation=x', 'fieldManager=a', 'fieldManager=' + 'x' * 129,
                                       'fieldManager=%01', 'pretty=true', 'force=true', 'force=x', 'dryRun=x']))
        if rng.random() < 0.06:
            headers['Accept'] = rng.choice(ACCEPT)
        if content_type == JSON and rng.random() < 0.03:
            headers['Content-Type'] = rng.choice([YAML, YAML, 'text/plain', 'application/vnd.kubernetes.protobuf', 'application/json; charset=utf-8'])
        if isinstance(body, dict) and rng.random() < 0.02:
            text = json.dumps(body)
            body = rng.choice([text[:-1], text[:-1] + ', "kind": "X"}', text[:-1] + ', "metadata": {"name": "x"}}', '[' + text + ']', text + '}', '', 'null', '"x"', '{}'])
            changes = [*changes, 'text ' + body[-20:]]
        return Request(method, f"{path}?{'&'.join(options)}", at, body, headers, changes)

    def change(self, rng: random.Random, at: str, target: Object, inside: str | None = None) -> list[str]:
        """Changes one to three fields, and returns descriptions of the changes."""
        ty = self.facts.type(self.facts.resources[at]['ty'])
        descriptions = []
        for _ in range(rng.choice([0, 1, 1, 1, 1, 1, 1, 2, 3])):
            places = list(self.places(ty, target, inside))
            # Fields of metadata are those of all kinds: most changes are elsewhere.
            places = [p for p in places if p[0][0] != 'metadata'] * 6 + [p for p in places if p[0][0] == 'metadata']
            if not places:
                break
            path, container, key, field = rng.choice(places)
            value = self.mutant(rng, field, container.get(key) if isinstance(container, dict) else container[key])
            if value is ABSENT:
                if isinstance(container, dict):
                    container.pop(key, None)
                else:
                    del container[key]
                descriptions.append(f"{'.'.join(path)} absent")
            else:
                # A copy: a later change inside the value must not reach the tables of `values`.
                container[key] = copy.deepcopy(value)
                descriptions.append(f"{'.'.join(path)}={json.dumps(value, ensure_ascii=False)[:100]}")
        return descriptions

    def places(self, ty: Object, value: Any, inside: str | None = None, path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Any, Any, Object]]:
        """All fields of the structs in a value, present or not, and the entries of its lists and maps."""
        if ty['k'] == 's' and isinstance(value, dict):
            for name, field in self.facts.fields(ty).items():
                if inside and not path and name not in (inside, 'metadata'):
                    continue
                # A changed name would be another object's.
                if (*path, name) in (('metadata', 'name'), ('metadata', 'managedFields')):
                    continue
                yield (*path, name), value, name, field
                if name in value:
                    yield from self.places(self.facts.type(field['t']), value[name], None, (*path, name))
        elif ty['k'] in 'lm' and isinstance(value, (dict, list)):
            entries = value.items() if isinstance(value, dict) else enumerate(value)
            for key, entry in list(entries):
                yield (*path, str(key)), value, key, {'t': ty.get('e', 0)}
                yield from self.places(self.facts.type(ty.get('e', 0)), entry, None, (*path, str(key)))

    def mutant(self, rng: random.Random, field: Object, old: Any) -> Any:
        """Another value for a field."""
        ty = self.facts.type(field['t'])
        pick = rng.random()
        if pick < 0.08:
            return ABSENT
        if pick < 0.14:
            return None
        if pick < 0.19:
            return rng.choice(values.FOREIGN)
        if pick < 0.4 and old is None or pick < 0.25:
            return values.fill_field(self.facts, field, rng)
        if field.get('v') and pick < 0.6:
            return rng.choice(field['v'])
        if ty['k'] == 'l':
            old = list(old) if isinstance(old, list) else []
            return rng.choice([[], old + old[-1:], old + old[:1], old[1:], old[::-1], old + [None], old * 40,
                               old + values.fill(self.facts, ty, rng), values.fill(self.facts, ty, rng)])
        if ty['k'] == 'm':
            old = dict(old) if isinstance(old, dict) else {}
            element = self.facts.type(ty.get('e', 0))
            wrong = values.mutants(element['k']) if element['k'] not in 'slm' else [values.fill(self.facts, element, rng)]
            return {**(old if rng.random() < 0.7 else {}), rng.choice(values.MAP_KEYS): rng.choice(wrong)}
        if ty['k'] == 's':
            return rng.choice([{}, values.fill(self.facts, ty, rng), {**(old if isinstance(old, dict) else {}), 'unknownField': 1}])
        return rng.choice(values.mutants(ty['k']))


ABSENT = object()
TABLE = 'application/json;as=Table;v=v1;g=meta.k8s.io'
ACCEPT = [JSON, JSON, TABLE, TABLE, TABLE + ',application/json', 'application/json;as=Table;v=v1beta1;g=meta.k8s.io', 'application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io',
          'application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io', YAML, 'text/html', '*/*', 'application/*', 'application/json;as=X;v=v1;g=x', 'application/json;q=0.1, text/plain', '']


def merge_patch(old: Any, new: Any) -> Object:
    """JSON merge patch from one object to another."""
    patch = {key: None for key in old if key not in new}
    for key, value in new.items():
        if key not in old:
            patch[key] = value
        elif value != old[key]:
            both = isinstance(value, dict) and isinstance(old[key], dict)
            patch[key] = merge_patch(old[key], value) if both else value
    return patch


def json_patch(rng: random.Random, old: Any, new: Any, path: str = '') -> list[Any]:
    """JSON patch from one object to another, now and then with an operation that fails."""
    operations = []
    for key in [key for key in old if key not in new]:
        operations.append({'op': 'remove', 'path': f'{path}/{escape(key)}'})
    for key, value in new.items():
        at = f'{path}/{escape(key)}'
        if key not in old:
            operations.append({'op': 'add', 'path': at, 'value': value})
        elif value != old[key]:
            if isinstance(value, dict) and isinstance(old[key], dict):
                operations += json_patch(rng, old[key], value, at)
            else:
                operations.append({'op': rng.choice(['replace', 'add']), 'path': at, 'value': value})
    if not path and rng.random() < 0.25:
        operations.append(rng.choice([
            {'op': 'test', 'path': '/metadata/name', 'value': 'other'}, {'op': 'remove', 'path': '/nope'}, {'op': 'replace', 'path': '/nope/x', 'value': 1}, {'op': 'x', 'path': '/a'},
            {'op': 'copy', 'from': '/metadata/name', 'path': '/metadata/labels'}, {'op': 'move', 'from': '/spec', 'path': '/x'}, {'op': 'add', 'path': 'a', 'value': 1}, {'path': '/a'},
            {'op': 'add', 'path': '/metadata/labels/-', 'value': 1}, {'op': 'add'}, {}, {'op': 'add', 'path': '/metadata/finalizers/7', 'value': 'a/b'}, None, 1]))
    return operations


def escape(key: str) -> str:
    return str(key).replace('~', '~0').replace('/', '~1')
