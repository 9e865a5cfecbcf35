"""Random schemas of custom resources, and values for them."""
from typing import Any

import values
from facts import Object
from session import Recorder

PRESERVE, LIST_TYPE, RULES = 'x-kubernetes-preserve-unknown-fields', 'x-kubernetes-list-type', 'x-kubernetes-validations'
# A valid value of each format, and doubtful ones.
FORMATS = {
    'date': ['2024-02-29', '2023-02-29'], 'date-time': ['2024-01-01T00:00:00Z', '2024-01-01t00:00:00.5+02:00', '2024-01-01T00:00:00'], 'duration': ['1h', '3 days', '1'],
    'byte': ['YQ==', 'YQ'], 'ipv4': ['1.2.3.4', '01.2.3.4', '::ffff:1.2.3.4'], 'ipv6': ['::1', '1.2.3.4'], 'cidr': ['10.0.0.0/8', '10.0.0.1/33'], 'mac': ['00:11:22:33:44:55', '0011.2233.4455'],
    'hostname': ['a.example.com', '-a', 'a_b', 'a.b1'], 'email': ['a@example.com', 'A <a@b>', 'a@'], 'uri': ['/a', 'a:b', 'a b'], 'uuid': ['0' * 32, '0' * 31],
    'k8s-short-name': ['a', 'a.b'], 'k8s-long-name': ['a.b', 'A'], 'hexcolor': ['#fff', 'ff'], 'bsonobjectid': ['0' * 24, 'g' * 24], 'password': ['a'], 'unknown': ['a'],
}
# The first value of each type passes all its limits and rules.
SCALARS: dict[str, list[Any]] = {
    'string': ['ab', 'a', 'abc', '', 'B', 'äöü', 'a<long>'], 'integer': [2, 4, 0, 1, -1, 11, 2.0, 2 ** 31, 2 ** 53 + 1], 'number': [2, 1.5, 0, -0.25, 2.0, 1e21, 1e-7], 'boolean': [True, False],
}
NUMBERS: dict[str, list[Any]] = {
    'minimum': [0, 1], 'maximum': [4, 10], 'exclusiveMinimum': [True], 'exclusiveMaximum': [True], 'multipleOf': [2, 1], 'enum': [[2, 4]], 'not': [{'enum': [4]}],
    'oneOf': [[{'minimum': 4}, {'maximum': 10}]], 'format': ['int32', 'int64', 'float'],
}
LIMITS: dict[str, dict[str, list[Any]]] = {
    'string': {'minLength': [1, 2], 'pattern': ['^a', '^[a-z]+$'], 'enum': [['ab', 'a']], 'anyOf': [[{'pattern': 'b'}, {'minLength': 3}]], 'allOf': [[{'minLength': 1}, {'pattern': 'a'}]]},
    'integer': NUMBERS, 'number': NUMBERS, 'boolean': {'enum': [[True]]}, 'array': {'minItems': [1]}, 'object': {'minProperties': [1], 'x-kubernetes-map-type': ['atomic', 'granular']},
}
EXPRESSIONS = {
    'string': ["self.startsWith('a')", "self.matches('^[a-z]*$')", "self.charAt(1) == 'b'", "self.substring(2) == ''", 'self.lowerAscii() == self', "self.split('b').size() == 2",
               "self == 'ab' || int(self) > 0", "self == 'ab' || quantity(self).isInteger()", "self == 'ab' || duration(self) > duration('1s')", "self.indexOf('b', 1) == 1"],
    'integer': ['self > 0', '4 / self > 1', 'self >= oldSelf', 'self * self < 20', 'uint(self) < 5u', '[1, 2, 3][self] > 1', '4 % self == 0'],
    'number': ['self > 1.0', 'int(self) == 2'], 'boolean': ['self', 'self || !oldSelf'],
    'array': ['self.size() < 3', 'self[0] == self[0]', 'oldSelf.all(x, x in self)', 'size(self + oldSelf) < 4', 'sets.contains(self, oldSelf)'],
    'object': ['has(self.a)', 'self.a == self.a', 'has(self.a) == has(oldSelf.a)', 'self.?a.hasValue()'],
}
# Keywords for any place, where most are not allowed.
KEYWORDS: dict[str, list[Any]] = {
    'type': ['', 'null', 'x', *LIMITS], 'default': values.FOREIGN, 'nullable': [True], PRESERVE: [True, False], LIST_TYPE: ['map', 'set', 'atomic', 'x'], 'uniqueItems': [True],
    'x-kubernetes-list-map-keys': [['a'], ['name', 'name'], ['x']], 'x-kubernetes-map-type': ['atomic', 'granular', 'x'], 'x-kubernetes-int-or-string': [True],
    'x-kubernetes-embedded-resource': [True], 'additionalProperties': [True, False, {}, {'type': 'string'}], 'items': [None, {}, [{'type': 'string'}], {'type': 'object'}],
    '$ref': ['#/a'], '$schema': ['a'], 'id': ['a'], 'definitions': [{'a': {}}], 'dependencies': [{'a': ['b']}], 'patternProperties': [{'a': {}}], 'additionalItems': [True],
    'required': [['x'], []], 'pattern': ['(', '(?=a)', 'a**', '[b-a]'], 'maxItems': [None, -1], 'maxLength': [None, 0], 'format': ['int32', 'date', 'x'], 'example': [1], 'enum': [[], [None], [1, 'a']],
    'properties': [{'metadata': {'type': 'string'}}, {'kind': {'type': 'integer'}}, {'metadata': {'type': 'object', 'properties': {'labels': {'type': 'object'}}}}, {'a': {}}],
    'anyOf': [[{'type': 'integer'}, {'type': 'string'}], [{'properties': {'x': {}}}], [{'default': 1, 'nullable': True, 'description': 'a'}]], 'not': [{'items': {}}, {RULES: [{'rule': 'true'}]}],
    RULES: [*([{'rule': rule}] for rule in ['', ' ', 'self', 'self.x', 'true\n', *(each for rules in EXPRESSIONS.values() for each in rules[:3])]),
            *([{'rule': 'true', key: each}] for key in ('fieldPath', 'message', 'messageExpression', 'reason') for each in ('.a', "['a']", '.a[0]', ' ', 'a\nb', 'self')),
            [{'rule': 'true', 'optionalOldSelf': True}], [{'rule': 'self == oldSelf', 'optionalOldSelf': True}]],
}


def structure(s: Recorder, depth: int, correlated: bool = True) -> Object:
    return {'type': 'object', 'properties': {name: schema(s, depth - 1, correlated) for name in 'abcd'[:s.rng.randint(depth, depth + 2) or 1]},
            **s.some({'required': [['a']], PRESERVE: [True]}, 0.12)}


def array(s: Recorder, depth: int, correlated: bool) -> Object:
    node: Object = {'type': 'array', 'maxItems': 3, **s.some({LIST_TYPE: ['atomic', 'set', 'map', 'map']}, 0.8)}
    if node.get(LIST_TYPE) == 'set':
        return {**node, 'items': s.pick({'type': 'string', 'maxLength': 9}, {'type': 'integer'}, {'type': 'object', 'x-kubernetes-map-type': 'atomic', PRESERVE: True})}
    if node.get(LIST_TYPE) != 'map':
        return {**node, 'items': schema(s, depth - 1, False)}
    item = {**structure(s, depth - 1, correlated), 'required': ['name']}
    item['properties'].update(name={'type': 'string', 'maxLength': 9}, port={'type': 'integer', 'default': 2})
    return {**node, 'items': item, 'x-kubernetes-list-map-keys': s.pick(['name'], ['name', 'port'])}


def schema(s: Recorder, depth: int, correlated: bool = True) -> Object:
    """A structural schema. `correlated`: rules may use `oldSelf`."""
    kind = s.pick(*SCALARS, 'string', 'format', 'special', *(['structure', 'structure', 'map', 'array', 'array', 'array'] if depth > 0 else []))
    if kind == 'structure':
        node = structure(s, depth, correlated)
    elif kind == 'array':
        node = array(s, depth, correlated)
    elif kind == 'map':
        node = {'type': 'object', 'maxProperties': 2, 'additionalProperties': schema(s, depth - 1, correlated)}
    elif kind == 'format':
        node = {'type': 'string', 'format': s.pick(*FORMATS)}
    elif kind == 'special':
        node = s.pick({'x-kubernetes-int-or-string': True}, {PRESERVE: True}, {'type': 'object'}, {'type': 'object', 'additionalProperties': True},
                      {'type': 'object', PRESERVE: True}, {'type': 'object', PRESERVE: True, 'x-kubernetes-embedded-resource': True})
    else:
        node = {'type': kind, **({'maxLength': s.pick(3, 9)} if kind == 'string' else {})}
    if kind not in ('format', 'special'):
        node.update(s.some(LIMITS[node['type']], 0.12))
        if s.chance(0.2):
            rule = s.pick(*(rule for rule in [*EXPRESSIONS[node['type']], 'self == oldSelf'] if correlated or 'oldSelf' not in rule))
            node[RULES] = [{'rule': rule, **s.some({'message': ['no'], 'messageExpression': ["'n' + 'o'", "''"], 'reason': ['FieldValueForbidden', 'FieldValueRequired', 'FieldValueDuplicate']}, 0.2)}]
    if s.chance(0.25):
        node['default'] = value(s, node, 0)
    return {**node, **s.some({'nullable': [True]}, 0.2)}


def value(s: Recorder, node: Object, doubt: float) -> Any:
    """A value for a schema. `doubt` is the probability with which each part is unusual or wrong."""
    if s.chance(doubt / 4):
        return s.pick(None, None, s.pick(*values.FOREIGN))
    kind = node.get('type')
    if kind in SCALARS:
        choices = FORMATS.get(node.get('format', ''), SCALARS[kind])
        return s.pick(*choices) if s.chance(doubt * 2) else choices[0]
    if kind == 'array':
        items = [value(s, node['items'], doubt) for _ in range(s.pick(0, 2, 2, 3, 4) if s.chance(doubt * 2) else 1)]
        return [{**item, 'name': s.pick(*'pqrs')} if isinstance(item, dict) and 'name' in item else item for item in items]
    if node.get('x-kubernetes-embedded-resource'):
        odd = {'apiVersion': ['', 'a/b/c', 1], 'kind': ['', 'a b'], 'metadata': [{'name': 'a/b'}, {'x': 1}, {'labels': {'a': 1}}, {'labels': {'-': ''}}, None, {'creationTimestamp': None}]}
        return {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'a'}, **s.some(odd, doubt)}
    if kind != 'object':
        return s.pick(1, 'a', *([{'a': {'b': None}}, [1], {'b': 1}] if PRESERVE in node else []))
    entries = node.get('additionalProperties')
    fields = dict.fromkeys(s.pick('a', 'ab', ['a', 'x.y/z']), entries) if isinstance(entries, dict) else node.get('properties', {})
    return {**{name: value(s, inner, doubt) for name, inner in fields.items() if not s.chance(doubt)}, **s.some({'extra': [1, None, {'a': [1]}, {'b': 2}]}, doubt / 2)}


def nodes(node: Object) -> list[Object]:
    """A schema and all schemas in it."""
    inner = [*node.get('properties', {}).values(), node.get('items'), node.get('additionalProperties')]
    return [node, *(each for child in inner if isinstance(child, dict) for each in nodes(child))]
