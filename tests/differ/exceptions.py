"""Differences that are wanted, each with its reason.

Most are a rewrite of both responses that removes just that difference, so that everything else is still compared.
"""
import collections
import json
import re
from collections.abc import Callable
from typing import Any

import compare
from facts import Object
from generator import Request
from servers import NO_RESPONSE, Response

ZERO_TIME = '"0001-01-01T00:00:00Z"'
# Fields whose changes increment the generation.
SPECS = ('spec', 'webhooks')


def strings(value: Any, change: Callable[[str], str]) -> Any:
    """Changes all strings in a value."""
    if isinstance(value, dict):
        return {key: strings(inner, change) for key, inner in value.items()}
    if isinstance(value, list):
        return [strings(inner, change) for inner in value]
    return change(value) if isinstance(value, str) else value


def no_effect(_: Request, response: Response) -> Response:
    """only we warn about kinds and fields without effect"""
    headers = {name: [value for value in values if 'has no effect in this cluster' not in value] for name, values in response['headers'].items()}
    return {**response, 'headers': {name: values for name, values in headers.items() if values}}


def column_descriptions(request: Request, response: Response) -> Response:
    """upstream's descriptions of columns are not copied"""
    if isinstance(response['body'], list):
        return {**response, 'body': [{**event, 'object': column_descriptions(request, {**response, 'body': event['object']})['body']} for event in response['body']]}
    if compare.kind_of(response) != 'Table':
        return response
    columns = [{**column, 'description': ''} for column in response['body'].get('columnDefinitions') or []]
    return {**response, 'body': {**response['body'], 'columnDefinitions': columns}}


def quantities(request: Request, response: Response) -> Response:
    """quantities are always returned in canonical form; upstream returns +1 and 1E3 as they were written"""
    for written, canonical in (('+1', '1'), ('1E3', '1e3')):
        if f'"{written}"' in (request.text() or ''):
            pattern = re.compile(rf'(?<![^\s"(]){re.escape(written)}(?!\w)')
            response = strings(response, lambda text: pattern.sub(canonical, text))
    return response


def empty_collections(request: Request, response: Response) -> Response:
    """errors quote objects as they are stored, where an empty list or map is null; upstream's quote both forms"""
    def as_stored(text: str) -> str:
        text, _, hunks = re.sub(r'(": ?|value: )(\[\]|\{\})', r'\1null', text).partition('\n@@')
        added, removed = (collections.Counter(line[1:] for line in hunks.split('\n') if line.startswith(sign)) for sign in '+-')
        return text + ''.join(f'\n{sign}{line}' for sign, lines in (('+', added - removed), ('-', removed - added)) for line in sorted(lines.elements()))

    def changed_lines(yaml: str) -> str:
        # The lines of YAML are sorted, so the hunks are gone: changed lines are kept, their context is not.
        lines = re.sub(r'(": )(\[\]|\{\})', r'\1null', yaml).split('\n')
        marked = [match for line in lines if (match := re.fullmatch(r'( +)([+-])( +[]["{}].*)', line))]
        added, removed = (collections.Counter(match[1] + match[3] for match in marked if match[2] == sign) for sign in '+-')
        others = [line for line in lines if not re.match(r' +(@@ |[+-]? +[]["{}])', line)]
        return '\n'.join([*others, 'added', *sorted((added - removed).elements()), 'removed', *sorted((removed - added).elements())])

    has_empty = re.search(r'\[\]|\{\}|null|"remove"', request.text() or '')
    if not has_empty or response['status'] != 422:
        return response
    is_yaml_diff = isinstance(response['body'], str) and '@@ -' in response['body']
    return {**response, 'body': changed_lines(response['body'])} if is_yaml_diff else strings(response, as_stored)


def repeated_causes(request: Request, response: Response) -> Response:
    """an error in the metadata of an APIService or a definition is reported once; upstream repeats it up to four times"""
    causes = compare.causes(response['body'])
    if not causes or not request.resource.endswith(('/apiservices', '/customresourcedefinitions')):
        return response
    once = [cause for at, cause in enumerate(causes) if cause not in causes[:at] or not cause['field'].startswith('metadata.')]
    return {**response, 'body': {**response['body'], 'details': {**response['body']['details'], 'causes': once}}}


def schema_error_order(_: Request, response: Response) -> Response:
    """upstream lists the schema errors of an apply in the random order of a Go map"""
    def in_order(text: str) -> str:
        head, mark, lines = text.partition('): errors:\n')
        return head + mark + '\n'.join(sorted(lines.split('\n'))) if head.startswith('failed to create typed patch object') else text

    return strings(response, in_order) if response['status'] == 500 else response


def storage_keys(request: Request, response: Response) -> Response:
    """ReplicationControllers and StorageVersionMigrations have other keys in the store, which errors quote"""
    for ours, real in (('replicationcontrollers', 'controllers'), ('storagemigration.k8s.io/storageversionmigrations', 'storageversionmigrations')):
        if response['status'] == 409 and request.resource.endswith('/' + ours.rpartition('/')[2]):
            return strings(response, lambda text: re.sub(rf'(Key: (?:/registry)?/){ours}/', rf'\1{real}/', text))
    return response


def generated_names(request: Request, response: Response) -> Response:
    """the end of a generated name is random"""
    metadata = request.body.get('metadata') if isinstance(request.body, dict) else None
    if not isinstance(metadata, dict) or metadata.get('name') or not metadata.get('generateName') or not isinstance(metadata['generateName'], str):
        return response
    prefix = metadata['generateName'][:58]
    pattern = re.compile(rf'({re.escape(prefix)}|{re.escape(json.dumps(prefix)[1:-1])})[bcdfghjklmnpqrstvwxz2456789]{{5}}(?![a-z0-9])')
    return strings(response, lambda text: pattern.sub(r'\1<random>', text))


def quoted_range(request: Request, response: Response) -> Response:
    """for a cluster IP outside all ServiceCIDRs, upstream's error quotes a random one of them"""
    if response['status'] != 422 or not request.resource.endswith('/services'):
        return response
    return strings(response, lambda text: re.sub(r'(The range of valid IPs is <address>)/(16|28)\b', r'\1', text))


def type_names(_: Request, response: Response) -> Response:
    """upstream names the CEL type of a schema after the time of its compilation"""
    return strings(response, lambda text: re.sub(r'selfType\d+', 'selfType', text)) if response['status'] == 422 else response


def limit_order(_: Request, response: Response) -> Response:
    """upstream lists the violations of a LimitRange in the random order of a Go map"""
    def in_order(match: re.Match[str]) -> str:
        return ', '.join(sorted(re.split(r', (?!but )', match[0])))

    return strings(response, lambda text: re.sub(r'(?<=is forbidden: \[).* per (Pod|Container) .*(?=\]$)', in_order, text)) if response['status'] == 403 else response


def custom_scale(request: Request, real: Response, ours: Response) -> bool:
    """upstream fails on its own Scale type for custom resources: with 500 in an apply that changes it, and in the text of a decoding error"""
    if not re.search(r'/widgets/[^/]+/scale', request.path):
        return False
    if real['status'] == 500:
        return ours['status'] < 500 and compare.message(real).endswith('request to convert CR to an invalid group/version: autoscaling/v1')
    return real['status'] == ours['status'] == 400 and compare.message(real).startswith('no kind is registered for the type v1.Scale')


def no_response(_: Request, real: Response, ours: Response) -> bool:
    """kube-apiserver closes the connection without a response, also at a second attempt"""
    return real['status'] == NO_RESPONSE and ours['status'] != NO_RESPONSE


def overflow(request: Request, _: Response, ours: Response) -> bool:
    """a number that is too large for its field is rejected; in strategic merge patches and apply, upstream drops its high bits"""
    is_converted = re.search('strategic|apply', request.headers.get('Content-Type', ''))
    return bool(is_converted and ours['status'] >= 400 and re.search(r'cannot unmarshal number -?\d{10,} into Go struct field \S+ of type int', str(ours['body'])))


def large_quantity(request: Request, real: Response, ours: Response) -> bool:
    """a quantity of more than 2^63 thousandths can be an integer, and one of more than 2^63 is positive; upstream's checks overflow"""
    found = compare.faults(real, ours, request.resource)
    wrapped = f'{int("9" * 19) - 2 ** 64}: must be a valid resource quantity'
    return all(re.search(rf'^missing .*("(9{{19}}|1E)\\".*must be an integer|{wrapped})', f'{fault} {example}') for fault, example in found.items())


def node_port_range(_: Request, real: Response, ours: Response) -> bool:
    """a dry run rejects a node port outside the range, as the real write does; upstream's dry run doesn't check it"""
    text = 'provided port is not in the valid range'
    return text in str(ours['body']) and text not in str(real['body'])


def zero_time(request: Request, real: Response, ours: Response) -> bool:
    """the time 0001-01-01T00:00:00Z is no time at once; upstream treats it so only after it has stored the object"""
    names = re.findall(rf'"(?:[\w/]*/)?(?:deprecated)?(\w+)"(?:,"value")?: ?{ZERO_TIME}', request.text() or '')
    found = compare.faults(real, ours, request.resource)
    others = [f'{fault} {example}' for fault, example in found.items() if not any(name.lower() in f'{fault} {example}'.lower() for name in names)]
    # For upstream the time is a change: it has a cell, a new generation, and the warnings about the spec again.
    effects = r'body metadata.generation: value 1 instead of 2|missing warning spec\.template\.|body rows\[\].cells\[\]: value "<none>" instead of "<unknown>"'
    return len(others) < len(found) and all(re.match(effects, other) for other in others)


def restates(patch: Any, stored: Any) -> bool:
    """Whether a patch has only values that the stored object has, empty lists and the generator's unknown field."""
    if isinstance(patch, dict) and isinstance(stored, dict):
        return all(restates(value, stored.get(key)) for key, value in patch.items() if key != 'unknownField')
    if isinstance(patch, list) and isinstance(stored, list):
        return len(patch) == len(stored) and all(map(restates, patch, stored))
    return patch == stored or (patch, stored) == ([], None)


def same_spec(request: Request, real: Response, ours: Response, stored: Object) -> bool:
    """a write that stores the same spec is no change; upstream counts empty lists and the order of keys in opaque JSON"""
    if not stored or real['status'] != 200 or ours['status'] != 200 or request.method not in ('PUT', 'PATCH'):
        return False
    if compare.kind_of(real) == stored.get('kind'):
        is_same = all(real['body'].get(key) == stored.get(key) for key in SPECS)
    else:
        # Tables and partial metadata don't show the spec.
        is_same = request.method == 'PATCH' and isinstance(request.body, dict) and all(restates(request.body[key], stored.get(key)) for key in SPECS if key in request.body)
    has_empty_list = any(change.endswith('=[]') for change in request.changes)
    counted = r'(rows\[\]\.object\.)?metadata\.(generation: value 1 instead of 2$' + (r'|managedFields)' if has_empty_list else ')')
    found = compare.faults(real, ours, request.resource)
    return is_same and all(re.match(rf'body {counted}', f'{fault} {example}') for fault, example in found.items())


REWRITES = [no_effect, column_descriptions, quantities, empty_collections, repeated_causes, schema_error_order, storage_keys,
            quoted_range, generated_names, type_names, limit_order]
OTHER_OUTCOMES = [no_response, overflow, large_quantity, node_port_range, zero_time, custom_scale]


def unexplained(request: Request, real: Response, ours: Response, stored: Object) -> tuple[dict[str, str], list[str]]:
    """Faults of our response, or else the reasons for its differences. Both responses are in normal form, and so is
    the object of the request as the real server has stored it."""
    reasons = []
    for rewrite in REWRITES:
        if real == ours:
            break
        before = real, ours
        real, ours = (compare.sort_causes(rewrite(request, response)) for response in before)
        if (real, ours) != before:
            reasons.append(str(rewrite.__doc__))
    if real == ours:
        return {}, reasons
    for outcome in OTHER_OUTCOMES:
        if outcome(request, real, ours):
            return {}, [str(outcome.__doc__)]
    if same_spec(request, real, ours, stored):
        return {}, [str(same_spec.__doc__)]
    return compare.faults(real, ours, request.resource), []
