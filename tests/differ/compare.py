"""Comparison of two responses: what must differ is replaced, and each difference gets the name of its kind of fault."""
import functools
import json
import re
from collections.abc import Iterator
from typing import Any

from facts import Object
from servers import Response

UUID = re.compile(r'\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b')
# Samples have times before 2025: only times of this run are replaced.
TIME = re.compile(r'\b20(2[5-9]|[3-9]\d)-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z')
# The default range of cluster IPs, and that of the ServiceCIDR among the samples.
ADDRESS = re.compile(r'\b10\.(96|231)\.\d+\.\d+\b')
VOLUME = re.compile(r'kube-api-access-[a-z0-9]{5}\b')
VERSION = re.compile(r'((?:resource ?[vV]ersion|ResourceVersion)[^0-9a-zA-Z]{1,8}|ResourceVersion in (?:object meta: |record \()|current: )\d+')
AGE = re.compile(r'^(\d+(ms|[smhdy]))+$')
POD_SPEC = re.compile(r'^(spec\.jobTemplate\.spec\.template|spec\.template|template)\.')


@functools.lru_cache(maxsize=1 << 16)
def text(value: str) -> str:
    value = VERSION.sub(r'\1<rv>', TIME.sub('<time>', UUID.sub('<uid>', value)))
    return VOLUME.sub('kube-api-access-<random>', ADDRESS.sub('<address>', value))


def normalise(value: Any, key: str = '') -> Any:
    """Replaces uids, revisions, times of this run, and addresses and ports from pools."""
    if isinstance(value, dict):
        return {text(k): normalise(v, k) for k, v in value.items()}
    if isinstance(value, list):
        if key == 'managedFields' and all(isinstance(entry, dict) for entry in value):
            value = sorted(value, key=lambda entry: [str(entry.get(k)) for k in ('manager', 'operation', 'subresource', 'apiVersion')])
        items = [normalise(v, key) for v in value]
        if key in ('items', 'rows') and 'ipallocator.k8s.io' in str(items):
            # IPAddresses are in the order of their random names.
            items.sort(key=lambda item: json.dumps(item, sort_keys=True))
        return items
    if key in ('nodePort', 'healthCheckNodePort') and isinstance(value, int) and value:
        return '<port>'
    if isinstance(value, str):
        if key == 'resourceVersion' and value.isdigit() and value != '0':
            return '<rv>'
        if key == 'cells' and AGE.match(value):
            return '<age>'
        if key == 'continue' and value or key == 'token' and value.startswith('eyJ'):
            return f'<{key}>'
        return text(value)
    return value


def sort_quoted(cause: Object) -> None:
    """Sorts the fields of the document that an error about a patch quotes."""
    match = re.match(r'(Invalid value: )("(?:[^"\\]|\\.)*")(.*)', cause.get('message', ''), flags=re.S)
    if cause.get('field') == 'patch' and match:
        try:
            quoted = json.dumps(normalise(json.loads(json.loads(match[2]))), sort_keys=True)
        except ValueError:
            return
        cause['message'] = match[1] + quoted + match[3].replace(f"'{json.loads(match[2])}'", '<document>')


def normal(response: Response) -> Response:
    """Normal form of a response. Causes are sorted: kube-apiserver finds some by walking through maps."""
    body = normalise(response['body'])
    if isinstance(body, str):
        # YAML: the order of managed fields depends on their times, and the quotes around a uid on its digits.
        body = body.replace('"<uid>"', '<uid>')
        body = '\n'.join(sorted(re.sub(r'([nN]odePort: )\d+', r'\1<port>', body).split('\n')))
    if isinstance(body, dict) and body.get('kind') == 'SelfSubjectRulesReview' and isinstance(body.get('status'), dict):
        for rules in body['status'].values():
            if isinstance(rules, list):
                rules.sort(key=lambda rule: json.dumps(rule, sort_keys=True))
    headers = {name: sorted(text(value) for value in values) for name, values in response['headers'].items()}
    found = causes(body)
    for cause in found or []:
        sort_quoted(cause)
    if found and len(found) == 1 and found[0].get('field') == 'patch':
        body['message'] = '<cause>'
    if found and any(cause != found[0] for cause in found):
        body['message'] = re.sub(r'\[.*\]', '[<causes>]', body.get('message', ''), flags=re.S)
    return sort_causes({'status': response['status'], 'headers': headers, 'body': body})


def sort_causes(response: Response) -> Response:
    (causes(response['body']) or []).sort(key=lambda cause: json.dumps(cause, sort_keys=True))
    return response


def causes(body: Any) -> list[Object] | None:
    """The list of causes of a Status."""
    if isinstance(body, dict) and body.get('kind') == 'Status' and isinstance(body.get('details'), dict):
        return body['details'].get('causes')
    return None


def pattern(message: Any) -> str:
    """A message without its values, so that one rule has one pattern."""
    message = re.sub(r'"(?:[^"\\]|\\.)*"', '"…"', str(message))
    message = re.sub(r'\[[^]]*\]', '[…]', message)
    return re.sub(r'-?\d+(\.\d+)?', '0', message)[:200]


def field_pattern(field: Any, kind: str = '') -> str:
    """A field's path without indexes, relative to the Pod template that holds it."""
    field = re.sub(r'\[[^]]*\]', '[]', str(field))
    inside = POD_SPEC.sub('', field)
    return f'<pod>.{inside}' if inside != field or kind == 'pods' else field


def differences(real: Any, ours: Any, path: str = '') -> Iterator[tuple[str, str]]:
    """Paths at which two values differ."""
    if isinstance(real, dict) and isinstance(ours, dict):
        for key in sorted({*real, *ours}):
            at = f'{path}.{key}' if path else key
            if key not in ours:
                yield at, f'missing, {short(real[key])}'
            elif key not in real:
                yield at, f'unexpected, {short(ours[key])}'
            else:
                yield from differences(real[key], ours[key], at)
    elif isinstance(real, list) and isinstance(ours, list):
        if len(real) != len(ours):
            yield path, f'{len(ours)} entries instead of {len(real)}'
        for each_real, each_ours in zip(real, ours):
            yield from differences(each_real, each_ours, f'{path}[]')
    elif real != ours or type(real) is not type(ours):
        yield path, f'{short(ours)} instead of {short(real)}'


def short(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)[:160]


def faults(real: Response, ours: Response, resource: str) -> dict[str, str]:
    """Kinds of faults in our response, each with an example. Both responses are in normal form."""
    if real == ours:
        return {}
    found = {}
    kind = resource.rpartition('/')[2]
    ours_causes, real_causes = causes(ours['body']) or [], causes(real['body']) or []

    def named(cause: Object) -> str:
        return f"{field_pattern(cause.get('field'), kind)}: {pattern(cause.get('message'))}"

    for cause in real_causes:
        if cause not in ours_causes:
            found[f'missing cause {named(cause)}'] = short(cause)
    for cause in ours_causes:
        if cause not in real_causes:
            found[f'unexpected cause {named(cause)}'] = short(cause)
    if not found and len(real_causes) != len(ours_causes):
        found['number of equal causes'] = f'{len(ours_causes)} instead of {len(real_causes)}'
    if found:
        return found
    for warning in {*real['headers'].get('Warning', []), *ours['headers'].get('Warning', [])}:
        here, there = (warning in side['headers'].get('Warning', []) for side in (ours, real))
        if here != there:
            found[f"{'unexpected' if here else 'missing'} warning {pattern(warning[7:-1])}"] = warning
    if real['status'] != ours['status'] or 'Status' in (kind_of(real), kind_of(ours)):
        if real['body'] != ours['body'] or real['status'] != ours['status']:
            found[f"{ours['status']} {summary(ours)} INSTEAD OF {real['status']} {summary(real)}"] = f"{message(ours)} INSTEAD OF {message(real)}"
    else:
        for path, example in differences(real['body'], ours['body']):
            found[f"body {field_pattern(path, kind)}: {example.split(',')[0] if example.startswith(('missing', 'unex')) else 'value'}"] = example
    for name in {*real['headers'], *ours['headers']} - {'Warning'}:
        one, two = real['headers'].get(name), ours['headers'].get(name)
        if one != two and real['status'] == ours['status']:
            found[f'header {name}: {two} instead of {one}'] = ''
    return found or {'other': short(real)}


def kind_of(response: Response) -> str | None:
    return response['body'].get('kind') if isinstance(response['body'], dict) else None


def message(response: Response) -> str:
    body = response['body']
    return str(body.get('message') if isinstance(body, dict) and body.get('kind') == 'Status' else short(body))[:500]


def summary(response: Response) -> str:
    if kind_of(response) != 'Status':
        return 'object'
    found = causes(response['body'])
    if found:
        return 'causes ' + '; '.join(f"{field_pattern(c.get('field'))}: {pattern(c.get('message'))}" for c in found[:2])
    return pattern(re.sub(r'^\S+ "[^"]*"', '', message(response)))
