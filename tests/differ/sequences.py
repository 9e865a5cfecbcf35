#!/usr/bin/env python3
"""Records generated sequences of real writes on a real kube-apiserver, and replays them on `trireme apiserver`.

    sequences.py record [--seeds N] [--from N] [--only SCENARIO...] [--answers FILE]
    sequences.py replay BINARY [--only SCENARIO|SEED...] [--answers FILE] [--log FILE]

Each sequence has a namespace, users and an API group of its own. Its replay ends at the first write whose result
differs. Build the real server with `tests/oracles/build.sh etcd kube-apiserver`. Exit code 1: the responses differ.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import dataclasses
import json
import lzma
import pathlib
import sys
import time
from collections.abc import Iterator
from typing import NamedTuple

import access
import admission
import built_in
import compare
import conversion_webhook
import custom
import exceptions
import policies
import reads
import servers
from generator import Request
from revisions import Revisions, repeated
from servers import Response
from session import Recorder, Session, Step, users

ANSWERS = pathlib.Path(__file__).resolve().parent / 'sequences.jsonl.xz'
# A seed's scenario is the one at its remainder.
SCENARIOS = [*[built_in.lifecycle] * 5, *[built_in.managers] * 2, built_in.evictions, *[custom.objects] * 2, custom.versions, custom.definitions,
             reads.collections, reads.protocol, access.limited_user, access.node, admission.limit_ranges, admission.quotas, admission.pod_security, custom.versions,
             policies.expressions, policies.policies, *[built_in.lifecycle] * 2, custom.objects]
# Sequences at a time. While recording, most of them wait for informers.
RECORDERS, REPLAYERS = 12, 3
EFFECT_TIMEOUT = 20
# Faults in ANSWERS that are not mended, by seed and step. They count as differences; the replay passes with exactly these.
OPEN_FAULTS = {
    (10, 19): "without a conversion webhook, upstream refuses an apply if a manager's version lacks one of the object's fields",
    (31, 14): 'an empty map in the resources of an ephemeral container is accepted',
    **dict.fromkeys([(33, 30), (38, 4), (38, 7), (49, 24)], 'an invalid or missing name in the path is reported before an invalid body or media type'),
}


class Sequence(NamedTuple):
    seed: int
    scenario: str
    steps: list[Step]


class Result(NamedTuple):
    """The comparison of one step."""
    seed: int
    number: int
    step: Step
    ours: Response
    faults: dict[str, str]
    reasons: list[str]


def record(arguments: argparse.Namespace) -> bool:
    scenarios = {seed: SCENARIOS[seed % len(SCENARIOS)] for seed in range(arguments.start, arguments.start + arguments.seeds)}
    seeds = [seed for seed, scenario in scenarios.items() if not arguments.only or scenario.__name__ in arguments.only]
    with servers.Processes() as home, conversion_webhook.serve(home.directory) as constants:
        real = servers.start_real(home, [user for seed in seeds for user in users(seed)])

        def run(seed: int) -> str:
            session = Recorder(real, constants, seed)
            with contextlib.closing(session.server):
                scenarios[seed](session)
            return json.dumps([seed, scenarios[seed].__name__, session.steps], default=vars, ensure_ascii=False, separators=(',', ':')) + '\n'

        with lzma.open(arguments.answers, 'wt', encoding='utf-8', preset=9 if arguments.answers == ANSWERS else 1) as out, \
                concurrent.futures.ThreadPoolExecutor(RECORDERS) as pool:
            out.writelines(pool.map(run, seeds))
    return True


def read(path: pathlib.Path) -> Iterator[Sequence]:
    with lzma.open(path, 'rt', encoding='utf-8') as lines:
        for seed, scenario, steps in map(json.loads, lines):
            yield Sequence(seed, scenario, [Step(**{**step, 'request': Request(**step['request'])}) for step in steps])


def check(session: Session, sequence: Sequence) -> Iterator[Result]:
    """Replays a sequence for as long as both servers have stored the same."""
    real_revisions, our_revisions = Revisions(repeated(sequence.steps)), Revisions({})
    for number, step in enumerate(sequence.steps):
        request, deadline = step.request, time.monotonic() + EFFECT_TIMEOUT
        wanted: set[str] = set()
        real = compare.normal({**step.real, 'body': real_revisions.number(step.real['body'], request.method, wanted)})
        if step.watch and real['body']:
            # The watch ends with the last recorded event, however slow the machine is.
            request = dataclasses.replace(request, path=request.path.replace('timeoutSeconds=2', f'timeoutSeconds={EFFECT_TIMEOUT}'))
        while True:
            ours = session.exchange(request, step.user, max(len(real['body']), 1) if step.watch else None)
            numbered = compare.normal({**ours, 'body': our_revisions.number(ours['body'], request.method, wanted)})
            faults, reasons = exceptions.unexplained(request, real, numbered, {})
            if not (faults and step.eventually and time.monotonic() < deadline):
                break
            time.sleep(0.05)
        session.bodies.append(ours['body'])
        yield Result(sequence.seed, number, step, ours, faults, [*reasons, *wanted])
        # After a wanted difference too, the stored objects may differ.
        is_written_once = request.method not in ('GET', 'HEAD', 'OPTIONS') and (200 <= real['status'] < 300) != (200 <= ours['status'] < 300)
        if 'dryRun=All' not in request.path and (is_written_once or any(fault.startswith('body') for fault in faults)):
            return


def report(sequences: list[Sequence], results: list[Result], show: int) -> None:
    by_fault = collections.defaultdict(list)
    for result in results:
        for fault in result.faults:
            by_fault[fault].append(result)
    for fault, found in sorted(by_fault.items(), key=lambda item: -len(item[1]))[:show]:
        first, request = found[0], found[0].step.request
        print(f"{len(found):5} {fault}\n      seed {first.seed}, step {first.number}: {first.step.user or 'admin'} {request.method} {request.path} {request.changes[0][:200]}\n"
              f'         {first.faults[fault][:400]}')
    for reason, count in collections.Counter(reason for result in results for reason in result.reasons).most_common():
        print(f'{count:5} explained: {reason}')
    differing = {result.seed for result in results if result.faults}
    for scenario, count in collections.Counter(sequence.scenario for sequence in sequences).items():
        print(f'{sum(each.scenario == scenario and each.seed not in differing for each in sequences):5} of {count} match: {scenario}')
    print(f'{len(sequences) - len(differing)} of {len(sequences)} sequences match; {sum(bool(result.faults) for result in results)} of {len(results)} responses differ, '
          f"{sum(bool(result.faults) and result.ours['status'] != result.step.real['status'] for result in results)} in their status code; "
          f'{sum(len(sequence.steps) for sequence in sequences) - len(results)} steps were not reached')


def replay(arguments: argparse.Namespace) -> bool:
    sequences = [each for each in read(arguments.answers) if not arguments.only or {each.scenario, str(each.seed)} & {*arguments.only}]
    with servers.Processes() as home, conversion_webhook.serve(home.directory) as constants:
        ours = servers.start_ours(home, arguments.binary, [user for sequence in sequences for user in users(sequence.seed)])

        def run(sequence: Sequence) -> list[Result]:
            session = Session(ours, constants)
            with contextlib.closing(session.server):
                return list(check(session, sequence))

        with concurrent.futures.ThreadPoolExecutor(REPLAYERS) as pool:
            results = [result for each in pool.map(run, sequences) for result in each]
    if arguments.log:
        logged = {result.seed for result in results if result.faults}
        arguments.log.write_text(''.join(json.dumps(result._asdict(), default=vars) + '\n' for result in results if result.seed in logged))
    report(sequences, results, arguments.show)
    seeds = {sequence.seed for sequence in sequences}
    known = {place for place in OPEN_FAULTS if arguments.answers == ANSWERS and place[0] in seeds}
    differing = {(result.seed, result.number) for result in results if result.faults}
    for seed, number in sorted(known):
        print(f"seed {seed}, step {number} {'is an open fault' if (seed, number) in differing else 'no longer differs; remove it from OPEN_FAULTS'}: {OPEN_FAULTS[seed, number]}")
    return bool(results) and differing == known


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    verbs = parser.add_subparsers(dest='verb', required=True)
    recording, replaying = verbs.add_parser('record'), verbs.add_parser('replay')
    for flags, function in ((recording, record), (replaying, replay)):
        flags.set_defaults(function=function)
        flags.add_argument('--answers', type=pathlib.Path, default=ANSWERS, help='file of recorded sequences')
        flags.add_argument('--only', nargs='*', default=[], help=', '.join(dict.fromkeys(scenario.__name__ for scenario in SCENARIOS)))
    recording.add_argument('--seeds', type=int, default=2 * len(SCENARIOS))
    recording.add_argument('--from', dest='start', type=int, default=0)
    replaying.add_argument('binary', type=lambda path: pathlib.Path(path).resolve())
    replaying.add_argument('--show', type=int, default=60, help='kinds of faults to print')
    replaying.add_argument('--log', type=pathlib.Path, help='write the steps of differing sequences to this file, with both responses')
    arguments = parser.parse_args()
    sys.exit(0 if arguments.function(arguments) else 1)


if __name__ == '__main__':
    main()
