"""Kubernetes' conformance tests on three masters and two nodes with containers.

The results go to docs/reference/conformance.md.
`conformance/tests.tsv` lists the tests with their classes. `--filter 'A0|A1'` selects classes, and any other text a
part of the names. `--continue` keeps the results of earlier runs and runs only tests that have not passed.
"""
import collections
import json
import os
import re
import shutil
import subprocess

import conformance_images
from cluster import Cluster
from run import Context

HERE = os.path.dirname(os.path.abspath(__file__))
MODULE = os.path.join(HERE, 'conformance')
PAGE = os.path.join(os.path.dirname(os.path.dirname(HERE)), 'docs', 'reference', 'conformance.md')
# Heading from which on the page is generated.
RESULTS = '## Results\n'
VERSION = 'v1.37.2'
# Conformance tests of this version in total.
TOTAL = 462
CLASSES = {
    'A0': 'API server only',
    'A0k': 'API server and `kubectl`',
    'A1': 'API server and controllers',
    'K': 'Pods, whose containers only have to start',
    'R': 'the work of containers: networks, volumes, probes, webhooks in Pods …',
}
FLAGS = [
    # Expired continue tokens are tested: with the default, they last for ten minutes.
    '--server-flag=--auto-compaction-retention=1m',
    # Images that were garbage collected can't be pulled.
    '--node-flag=--image-gc-high-threshold=100',
]
PROGRAMS = ['github.com/onsi/ginkgo/v2/ginkgo', 'k8s.io/kubernetes/cmd/kubectl',
            'k8s.io/kubernetes/test/images/agnhost']


def path(cache: str, name: str) -> str:
    """Path of a program, the images or the results."""
    return os.path.join(cache, 'conformance', name)


def prepare(cache: str) -> str | None:
    """Builds the tests, kubectl and the images; returns what is missing."""
    for program in ('go', 'cc', 'mmdebstrap', 'busybox'):
        if not shutil.which(program):
            return program
    if os.geteuid() != 0:
        return 'root'
    os.makedirs(path(cache, ''), exist_ok=True)
    major, minor, _ = VERSION.lstrip('v').split('.')
    variables = [f'-X k8s.io/{package}/version.{variable}' for package in ('component-base', 'client-go/pkg')
                 for variable in (f'gitVersion={VERSION}', f'gitMajor={major}', f'gitMinor={minor}')]
    flags = ['-ldflags', ' '.join(['-s', '-w', *variables])]
    # The tests mostly wait, and compile much faster without optimisation.
    flags += ['-gcflags=k8s.io/kubernetes/test/...=-N -l -dwarf=false']
    tests = ['go', 'test', '-c', '-vet=off', *flags, '-o', path(cache, 'e2e.test'), 'k8s.io/kubernetes/test/e2e']
    subprocess.run(tests, cwd=MODULE, check=True)
    for package in PROGRAMS:
        program = path(cache, os.path.basename(package))
        subprocess.run(['go', 'build', *flags, '-o', program, package], cwd=MODULE, check=True)
    if not os.path.exists(path(cache, 'images.tar')):
        sources = subprocess.run(['go', 'list', '-m', '-f', '{{.Dir}}', 'k8s.io/kubernetes'], cwd=MODULE, text=True,
                                 stdout=subprocess.PIPE, check=True).stdout.strip()
        conformance_images.build(sources, path(cache, 'agnhost'), path(cache, 'images.tar'))
    return None


def listed() -> dict[str, str]:
    """Class of each test."""
    with open(os.path.join(MODULE, 'tests.tsv'), encoding='utf-8') as file:
        rows = (line.rstrip('\n').split('\t') for line in file)
        return {name: group for group, name in rows}


def select(tests: dict[str, str], text: str) -> list[str]:
    """Names of the tests of some classes, or whose names contain a text; `|` separates several."""
    parts = text.split('|')
    return [name for name, group in tests.items()
            if any(part == group if part in CLASSES else part in name for part in parts)]


def run(context: Context) -> tuple[int, int]:
    """Runs the selected tests and writes the page; returns how many passed and failed."""
    tests, results = listed(), {}
    if context.arguments.keep and os.path.exists(path(context.cache, 'results.json')):
        with open(path(context.cache, 'results.json'), encoding='utf-8') as file:
            results = json.load(file)
    selected = [name for name in select(tests, context.arguments.filter) if results.get(name) != 'passed']
    if not selected:
        raise ValueError('no test is selected')
    with Cluster(context, images=[path(context.cache, 'images.tar')], nodes=2, flags=FLAGS) as cluster:
        found = run_tests(context, cluster.environment['KUBECONFIG'], selected)
    results.update(found)
    with open(path(context.cache, 'results.json'), 'w', encoding='utf-8') as file:
        json.dump(results, file, indent=1, sort_keys=True)
    version = subprocess.check_output(['trireme', '--version'], executable=context.binary, text=True).strip()
    write_page(tests, results, version + (', with results kept from earlier runs' if context.arguments.keep else ''))
    count = collections.Counter(found.values())
    return count['passed'], len(selected) - count['passed']


def run_tests(context: Context, kubeconfig: str, names: list[str]) -> dict[str, str]:
    """Runs tests; returns the result of each that ended."""
    report = os.path.join(context.directory, 'report.json')
    focus = '|'.join(re.escape(name) for name in names)
    command = [path(context.cache, 'ginkgo'), f'--procs={context.arguments.processes}', '--no-color',
               f'--focus=({focus})$',
               f'--timeout={context.arguments.minutes}m', f'--json-report={os.path.basename(report)}',
               f'--output-dir={context.directory}', path(context.cache, 'e2e.test'), '--',
               f'--kubeconfig={kubeconfig}', f'--kubectl-path={path(context.cache, "kubectl")}', '--provider=skeleton',
               '--num-nodes=2', f'--e2e-output-dir={context.directory}']
    with open(os.path.join(context.directory, 'output.txt'), 'w', encoding='utf-8') as output:
        subprocess.run(command, cwd=context.directory, stdout=output, stderr=subprocess.STDOUT)
    with open(report, encoding='utf-8') as file:
        specs = [spec for suite in json.load(file) for spec in suite['SpecReports'] or []]
    found = {}
    for spec in specs:
        name = ' '.join([*(spec['ContainerHierarchyTexts'] or []), spec['LeafNodeText']])
        # `--minutes` ends the tests that run at that time.
        is_cut = spec['State'] == 'timedout' and 'suite timeout' in spec['Failure']['Message']
        if name in names and spec['State'] in ('passed', 'failed', 'panicked', 'timedout') and not is_cut:
            found[name] = 'passed' if spec['State'] == 'passed' else 'failed'
            if spec['State'] != 'passed':
                print(f'{spec["State"]}: {name}\n    {spec["Failure"]["Message"]}\n', flush=True)
    return found


def write_page(tests: dict[str, str], results: dict[str, str], version: str) -> None:
    """Replaces the results on the page."""
    with open(PAGE, encoding='utf-8') as file:
        introduction = file.read().partition(RESULTS)[0]
    passed, failed = (sum(results.get(name) == result for name in tests) for result in ('passed', 'failed'))
    lines = [
        introduction + RESULTS,
        f'Of {TOTAL} tests, {passed} passed, {failed} failed and {TOTAL - passed - failed} were not run. '
        f'The tables have the {len(tests)} that the runner selects from.', '',
        f'Version: {version}.', '',
        '| class | tests of | passed | failed | not run |', '|---|---|---|---|---|',
    ]
    for group, text in CLASSES.items():
        counts = collections.Counter(results.get(name, 'not run') for name in tests if tests[name] == group)
        lines.append(f'| {group} | {text} | {counts["passed"]} | {counts["failed"]} | {counts["not run"]} |')
    lines += ['', '| test | class | result |', '|---|---|---|']
    lines += [f'| {name} | {tests[name]} | {results.get(name, "not run")} |' for name in sorted(tests)]
    with open(PAGE, 'w', encoding='utf-8') as file:
        file.write('\n'.join(lines) + '\n')
