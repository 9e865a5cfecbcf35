"""Values for fields: valid and invalid ones of each type."""
import random
from typing import Any

from facts import Facts, Object

# Strings that some field accepts and others reject: names, keys, paths, addresses, versions, expressions.
STRINGS = [
    '', 'a', 'Ab', 'a_b', 'a b', '-a', 'a.b', 'a/b', 'example.com/a', 'a/b/c', '..', '/x', '/x/../y', '/', 'ä', 'x' * 64, 'x' * 254, 'x' * 1100,
    '10.0.0.1', '010.0.0.1', '::1', '2001:db8::5', '::ffff:1.2.3.4', '10.0.0.0/8', '10.0.0.1/8', 'fd00::/64', '127.0.0.1', '0.0.0.0', '169.254.1.1', '224.0.0.1',
    '1', '0', '-1', '80', '1.2.3', 'v1', '*', '*.example.com', 'a.example.com', 'https://a.example.com/x', 'http://a', 'kubernetes.io/x', 'true', 'None',
    'metadata.name', "object.a == 'b'", '1 +', 'a\nb', '$(A)', 'a:b', 'a,b', '@', 'default',
]
INTEGERS = [0, 1, -1, 2, 3, 5, 10, 100, 101, 420, 511, 512, 1000, 65535, 65536, 86400, 604801, 2147483647, 2147483648, -2147483649, 9223372036854775807, 9223372036854775808]
QUANTITIES = ['0', '1', '-1', '1.5', '500m', '1m', '0.5m', '1Gi', '1G', '1E', '1e3', '1E3', '.5', '', 'x', '1 Gi', '1Mib', 5, 1.5, '100Ki', '9999999999999999999', '+1', 'NaN']
INT_OR_STRING = [0, 1, -1, 5, 80, 70000, 2147483648, '0%', '50%', '100%', '150%', '-1%', '5.5%', '5', '', 'http', 'x' * 16, 'a_b', '%', 1.5]
TIMES = ['2024-01-01T00:00:00Z', '2024-01-01T00:00:00.123456Z', '2024-01-01T00:00:00+02:00', '2024-01-01', '', 'x', '0001-01-01T00:00:00Z', 5]
MAP_KEYS = ['a', '', 'a b', 'example.com/a', 'A_b.c', '-a', 'x' * 64, 'a/b/c', 'kubernetes.io/a', 'x' * 254, 'cpu', 'memory', 'storage', 'pods', 'hugepages-2Mi', 'requests.cpu', 'ephemeral-storage', '..']
# Values of the wrong type for most fields.
FOREIGN = [1, -1, 1.5, '', 'x', True, [], {}, [1], ['x'], {'a': 'b'}, [None], [[]], {'a': 1}, {'a': None}]

# Plausible values by the name of the field, for objects that are made from their type alone.
BY_NAME = {
    'name': ['a', 'b', 'a.example.com', 'c'], 'namespace': ['default', 'differ', 'x'], 'key': ['a', 'k', 'example.com/k'], 'image': ['x:1'], 'path': ['/x', 'x'],
    'mountPath': ['/m'], 'ip': ['10.1.2.3', '2001:db8::5'], 'uid': ['11111111-2222-3333-4444-555555555555'], 'apiVersion': ['v1', 'apps/v1'], 'kind': ['Pod', 'ConfigMap'],
    'driver': ['d.example.com'], 'topologyKey': ['zone'], 'expression': ['true'], 'fieldPath': ['metadata.name'], 'operator': ['In', 'Exists', 'Equal', 'NotIn'],
    'apiGroup': ['', 'example.com', 'rbac.authorization.k8s.io'], 'url': ['https://a.example.com/'], 'hostname': ['h'], 'type': ['a', 'Ready'], 'cidr': ['10.0.0.0/8'],
    'status': ['True', 'False', 'Unknown'], 'resource': ['pods', 'limits.cpu'], 'effect': ['NoSchedule', 'NoExecute'], 'reason': ['R'], 'endpoints': ['e'],
}


def fill(facts: Facts, ty: Object, rng: random.Random, name: str = '', depth: int = 0) -> Any:
    """Builds a plausible value of a type from its facts."""
    letter = ty['k']
    if letter == 's':
        fields = ty.get('f', [])
        chance = 0.6 if depth < 2 else 0.3 if depth < 5 else 0.0
        return {f['j']: fill_field(facts, f, rng, depth + 1) for f in fields
                if f.get('r') or f['j'] in ('name', 'key') or rng.random() < chance / (1 + len(fields) / 8)}
    if letter == 'l':
        return [fill(facts, facts.type(ty.get('e', 0)), rng, name, depth + 1) for _ in range(rng.choice([1, 1, 2]))]
    if letter == 'm':
        return {rng.choice(MAP_KEYS): fill(facts, facts.type(ty.get('e', 0)), rng, name, depth + 1)}
    return scalar(letter, rng, name)


def fill_field(facts: Facts, field: Object, rng: random.Random, depth: int = 0) -> Any:
    if field.get('v') and rng.random() < 0.9:
        return rng.choice(field['v'])
    return fill(facts, facts.type(field['t']), rng, field.get('j', ''), depth)


def scalar(letter: str, rng: random.Random, name: str = '') -> Any:
    """A value of a scalar type that most fields accept."""
    if letter == 'S':
        return rng.choice(BY_NAME.get(name, ['a', 'x', 'example.com/a']))
    return rng.choice({
        'B': [True, False], 'I': [0, 1, 2, 10], 'L': [0, 1, 30, 1000], 'F': [0.5, 1], 'Y': ['YQ==', ''], 'Q': ['1', '500m', '1Gi'], 'O': [1, 80, '50%'],
        'T': TIMES[:1], 'U': TIMES[1:2], 'D': ['5s', '1m0s'], 'R': [{'a': 1}], 'V': [{}], 'J': [1, 'a', {'b': 2}], 'X': [True, {'type': 'string'}],
        'W': [{'type': 'string'}], 'Z': [['a']], 'A': [{'a': 1}],
    }[letter])


def mutants(letter: str) -> list[Any]:
    """Values that are wrong or at a limit for a scalar type."""
    return {
        'S': STRINGS, 'B': [True, False], 'I': INTEGERS, 'L': INTEGERS, 'F': INTEGERS + [0.5], 'Y': ['', 'YQ==', '?', 'YQ', 'YWJj'], 'Q': QUANTITIES, 'O': INT_OR_STRING,
        'T': TIMES, 'U': TIMES, 'D': ['5s', '0s', '-1s', '1h', 'x', '', 5, '25h'],
    }.get(letter, FOREIGN)
