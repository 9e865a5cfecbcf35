"""Sequences under admission policies: the requests and objects that they see, their mutations, and generated CEL expressions."""
import re

import built_in
import custom
import schemas
from facts import Object
from session import Recorder

GROUP = '/apis/admissionregistration.k8s.io/v1'
# Literals and expressions by type. `$T` is any expression of the type T.
LITERALS = {
    'I': ['0', '1', '2', '-1', '7', '9223372036854775807'], 'D': ['1.5', '0.0', '-2.0', '1e30'], 'B': ['true', 'false'], 'L': ['[1, 2, 2]', '[3, 1]', '[1].filter(x, false)'],
    'S': ["''", "'a'", "'a,b,,c'", "' Äb '", "'12'", "'a('", "'[a-c]+'", "'1.2.3'"], 'W': ["['b', 'a']", "['']"], 'M': ["{'a': 1}"], 'O': ['optional.of(1)', '[1][?3]'],
    'Q': [f"quantity('{text}')" for text in ('1Gi', '500m', '-1.5', '9E', '1e3')], 'P': [f"duration('{text}')" for text in ('1h30m', '-1.5s', '0')],
    'T': ["timestamp('2024-02-29T23:30:00.5Z')"], 'A': [f"ip('{text}')" for text in ('192.0.2.1', '::1', 'ff02::1', '0.0.0.0')], 'C': ["cidr('192.0.2.1/24')", "cidr('::/0')"],
    'U': ["url('https://a.example.com:80/a b?k=1&k=2')", "url('/x')"], 'V': ["semver('1.2.3')", "semver('1.2.3-a.1+b')", "semver('v01.2', true)"],
}
FORMS = {kind: forms.split('; ') for kind, forms in {
    'I': '($I + $I); ($I * $I); ($I / $I); ($I % $I); (-$I); size($S); int($S); int($D); int(uint($I)); int($T); $S.indexOf($S); $S.indexOf($S, $I); $S.lastIndexOf($S, $I); $L[$I]; $L.sum(); '
         '$L.min(); $L.max(); $L.lastIndexOf($I); $M[$S]; $O.value(); $O.orValue($I); $Q.asInteger(); sign($Q); $Q.compareTo($Q); $P.getMinutes(); $P.getMilliseconds(); $T.getDayOfYear(); '
         "$T.getHours('+02:00'); $T.getDate($S); $A.family(); $C.prefixLength(); $V.minor(); $V.compareTo($V); ($B ? $I : $I)",
    'D': '($D / $D); ($D * $D); double($I); double($S); $Q.asApproximateFloat(); [$D, $D].sum()',
    'B': '($B && $B); ($B || $B); ($I < $D); ($S < $S); ($I in $L); ($L == $L); ($Q == $Q); bool($S); $S.matches($S); $S.contains($S); $L.all(x, 2 / x > $I); $L.exists_one(x, x == $I); '
         '$L.exists(i, x, i == x); $W.isSorted(); sets.intersects($L, $L); sets.equivalent($L, $L); isQuantity($S); isURL($S); isSemver($S); $Q.isInteger(); ip.isCanonical($S); '
         '$A.isGlobalUnicast(); $C.containsIP($A); $C.containsIP($S); $C.containsCIDR($C); format.named($S).hasValue(); (type($I) == int)',
    'S': '($S + $S); $S.charAt($I); $S.substring($I); $S.substring($I, $I); $S.replace($S, $S); $S.replace($S, $S, $I); $S.trim(); $S.upperAscii(); $S.find($S); $W.join($S); $W.max(); '
         "strings.quote($S); string($D); string($P); string($T); string($A); string($C); string(bytes($S)); $U.getHost(); $U.getEscapedPath(); '%d %s'.format([$I, $W]); "
         "'%.2f %e'.format([$D, $D]); '%x %b'.format([$S, $I]); '%s'.format([$M]); '%d'.format([$S]); '%s %s'.format([$P])",
    'L': '($L + $L); [$I, $I]; $L.map(x, x * $I); $L.filter(x, x > $I); $L.sort(); $L.sortBy(x, -x); $L.distinct(); $L.reverse(); $L.slice($I, $I); [$L, $L].flatten(); '
         'lists.range($I % 5); [?$O]; $L.transformList(i, x, i + x)',
    'W': "$S.split($S); $S.split($S, $I); $S.findAll($S); $S.findAll($S, $I); $M.map(k, k); $U.getQuery()['k']; format.dns1123Label().validate($S).orValue([]); format.uri().validate($S).value()",
    'M': '{$S: $I}; {?$S: $O}; $M.transformMap(k, v, v + $I)', 'O': '$L[?$I]; $M.?a; $O.or($O); $O.optMap(x, x + 1); optional.ofNonZeroValue($I); $L.first()',
    'Q': 'quantity($S); $Q.add($Q); $Q.sub($I)', 'P': 'duration($S); ($P + $P); ($T - $T)', 'T': 'timestamp($S); timestamp($I); ($T + $P)', 'A': 'ip($S); $C.ip()', 'C': 'cidr($S); $C.masked()',
    'U': 'url($S)', 'V': 'semver($S); semver($S, true)',
}.items()}
VIEWS = [
    "request.operation + ' ' + request.kind.kind + ' ' + request.resource.version + ' ' + request.requestKind.version", "request.?subResource.orValue('-') + ' ' + request.?name.orValue('-')",
    "(object == null ? '-' : string(object.kind)) + ' ' + (oldObject == null ? '-' : string(oldObject.kind))", "'%s'.format([request.options.map(k, string(k)).sort()])",
    "'%s'.format([object.metadata.map(k, string(k)).sort()])", "string(request.dryRun) + string(request.options.kind)", "'%s'.format([namespaceObject.metadata.labels])",
]
MUTATIONS = [
    'Object{metadata: Object.metadata{labels: {"op": string(request.operation)}}}', 'Object{metadata: Object.metadata{finalizers: ["example.com/a"]}}', 'Object{spec: Object.spec{replicas: 4}}',
    '[JSONPatch{op: "add", path: "/metadata/annotations", value: {"uid": string(has(object.metadata.uid))}}]', '[JSONPatch{op: "replace", path: "/spec/replicas", value: 4}]',
    '[JSONPatch{op: "test", path: "/kind", value: "Pod"}, JSONPatch{op: "remove", path: "/spec/dnsPolicy"}]', '[JSONPatch{op: "add", path: "/metadata/labels/x", value: "y"}]',
]


def expression(s: Recorder, kind: str, depth: int) -> str:
    if not depth:
        return s.pick(*LITERALS[kind])

    def operand(match: re.Match[str]) -> str:
        inner = expression(s, s.pick(*'ISL') if s.chance(0.03) else match[1], s.rng.randrange(depth))
        return f'dyn({inner})' if s.chance(0.05) else inner

    return re.sub(r'\$(\w)', operand, s.pick(*FORMS[kind]))


def policy(s: Recorder, resources: list[str], operations: list[str], **spec: object) -> Object:
    rule = {'apiGroups': ['*'], 'apiVersions': ['*'], 'operations': operations, 'resources': resources, 'scope': 'Namespaced'}
    selector = {'matchLabels': {'kubernetes.io/metadata.name': s.name}}
    return {'metadata': {'name': s.name}, 'spec': {'matchConstraints': {'namespaceSelector': selector, 'resourceRules': [rule]}, **spec}}


def install(s: Recorder, kind: str, body: Object) -> None:
    """Creates a policy and its binding, and waits until they act on ConfigMaps."""
    s.send('POST', f'{GROUP}/{kind}admissionpolicies', body)
    actions = {'validationActions': ['Warn']} if kind == 'validating' else {}
    s.send('POST', f'{GROUP}/{kind}admissionpolicybindings', {'metadata': {'name': s.name}, 'spec': {'policyName': s.name, **actions}})
    s.wait_for_informers()
    s.send('POST', s.collection('/api/v1/configmaps'), {'metadata': {'name': 'probe'}}, query={'dryRun': 'All'}, eventually=True)


def remove(s: Recorder, kind: str) -> None:
    for resource in ('policybindings', 'policies'):
        s.send('DELETE', f'{GROUP}/{kind}admission{resource}/{s.name}')


def expressions(s: Recorder) -> None:
    """Each expression is compiled in a dry run, and then shows its value or its error in a warning."""
    s.create_namespace()
    accepted = {'probe': {'expression': "object.metadata.name != 'probe'"}}
    for name in 'abcdefghijkl':
        text = expression(s, s.pick(*'IIIDBBSSSLLW'), 2)
        validation = {'expression': f"object.metadata.name != '{name}' || [{text}].size() == 0", 'messageExpression': f"'= %s'.format([{text}])"}
        body = policy(s, ['configmaps'], ['CREATE'], validations=[{'expression': validation['expression']}])
        if s.send('POST', f'{GROUP}/validatingadmissionpolicies', body, query={'dryRun': 'All'}, note=text)['status'] == 201:
            accepted[name] = validation
    install(s, 'validating', policy(s, ['configmaps'], ['CREATE'], validations=list(accepted.values())))
    for name, validation in list(accepted.items())[1:]:
        s.send('POST', s.collection('/api/v1/configmaps'), {'metadata': {'name': name}}, query={'dryRun': 'All'}, note=validation['messageExpression'])
    remove(s, 'validating')
    # The error for a rule on strings without limits tells its estimated cost.
    served, rule = custom.version(s, 'v1', 1), re.sub(r"(?<![^[( ])'[^'%]*'(?=[]., )])", 'self', f"[{expression(s, s.pick(*'SWB'), 2)}].size() == 1", count=1)
    custom.root(served)['properties'] = {'a': {'type': 'array', 'maxItems': 100, 'items': {'type': 'string', schemas.RULES: [{'rule': rule}]}}}
    s.send('POST', custom.DEFINITIONS, custom.Definition(s, [served]).body, query={'dryRun': 'All'}, note=rule)


def policies(s: Recorder) -> None:
    s.create_namespace()
    at = s.pick(built_in.PODS, '/apis/apps/v1/deployments', '/apis/apps/v1/deployments', '/api/v1/services', '/apis/autoscaling/v1/horizontalpodautoscalers')
    kind = s.pick('validating', 'mutating')
    if kind == 'validating':
        body = policy(s, ['*/*'], ['*'], validations=[{'expression': 'false', 'messageExpression': view} for view in s.rng.sample(VIEWS, 2)])
    else:
        mutations = [{'patchType': 'JSONPatch', 'jsonPatch': {'expression': text}} if text[0] == '[' else {'patchType': 'ApplyConfiguration', 'applyConfiguration': {'expression': text}}
                     for text in (MUTATIONS[0], s.pick(*MUTATIONS))]
        body = policy(s, ['*/*'], ['CREATE', 'UPDATE'], mutations=mutations, reinvocationPolicy=s.pick('Never', 'IfNeeded'), failurePolicy=s.pick('Fail', 'Ignore'))
    install(s, kind, body)
    review = {'spec': {'user': s.limited_user, 'resourceAttributes': {'namespace': s.name, 'verb': 'get', 'resource': 'pods'}}}
    s.send('POST', s.collection('/apis/authorization.k8s.io/v1/localsubjectaccessreviews'), review)
    built_in.subject(s, at).live(8)
    remove(s, kind)
