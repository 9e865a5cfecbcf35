#!/usr/bin/env python3
"""Sends the same generated requests to a real kube-apiserver and to `trireme apiserver`, and groups the differences by fault.

    run.py compare BINARY [--seeds N] [--from N] [--only RESOURCE...]     with both servers
    run.py record [--seeds N] [--from N] [--answers FILE]                 writes the responses of the real one
    run.py replay BINARY [--answers FILE] [--differing FILE]              compares with these; needs no other server

Build the real server with `tests/oracles/build.sh etcd kube-apiserver`. Exit code 1: the responses differ.
"""
import argparse
import collections
import dataclasses
import json
import lzma
import pathlib
import sys
import time
import urllib.parse
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import compare
import exceptions
import servers
from facts import Object
from generator import BETA_SEEDS, Generator, Request
from servers import Response, Server
from shrink import shrink

HERE = pathlib.Path(__file__).resolve().parent
ANSWERS = HERE / 'answers.jsonl.xz'
# Seeds that ANSWERS has beyond its range, because few requests reach their rules (`rare`).
SEEDS = HERE / 'seeds.json'


class Answer(NamedTuple):
    """A request with the response of the real server. Requests of the setup have no seed."""
    seed: int | None
    request: Request
    real: Response


@dataclasses.dataclass
class Fault:
    """Occurrences of one kind of fault."""
    resources: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    examples: list[tuple[Answer, str]] = dataclasses.field(default_factory=list)
    short: Request | None = None


class Summary:
    """Differences by kind of fault."""

    def __init__(self) -> None:
        self.faults: dict[str, Fault] = collections.defaultdict(Fault)
        self.explained: collections.Counter[str] = collections.Counter()
        self.setup: list[Answer] = []
        self.differing: list[Answer] = []
        # Objects of the setup as the real server has stored them, by path.
        self.stored: dict[str, Object] = {}
        self.count = self.in_a_row = self.most_in_a_row = 0

    def compare(self, request: Request, real: Response, ours: Response) -> tuple[dict[str, str], list[str]]:
        """Faults of our response, or else the reasons for its differences."""
        stored = self.stored.get(request.path.partition('?')[0], {})
        return exceptions.unexplained(request, compare.normal(real), compare.normal(ours), stored)

    def add(self, answer: Answer, ours: Response) -> dict[str, str]:
        """Compares our response; returns its faults."""
        found, reasons = self.compare(answer.request, answer.real, ours)
        for name, example in found.items():
            self.faults[name].resources[answer.request.resource.rpartition('/')[2]] += 1
            self.faults[name].examples.append((answer, example))
        if answer.seed is None:
            self.setup.append(answer)
            if answer.real['status'] == 201:
                created = compare.normal(answer.real)['body']
                self.stored[f"{answer.request.path}/{urllib.parse.quote(created['metadata']['name'])}"] = created
            return found
        self.explained.update(reasons)
        self.count += 1
        self.in_a_row = 0 if found else self.in_a_row + 1
        self.most_in_a_row = max(self.most_in_a_row, self.in_a_row)
        if found:
            self.differing.append(answer)
        return found

    def most_frequent(self, count: int) -> list[tuple[str, Fault]]:
        return sorted(self.faults.items(), key=lambda item: -len(item[1].examples))[:count]

    def print(self, show: int, examples: int) -> None:
        for name, fault in self.most_frequent(show):
            resources = ' '.join(f'{resource}:{count}' for resource, count in fault.resources.most_common(4))
            print(f'{len(fault.examples):5} {name}\n      [{resources}]')
            for (seed, request, _), example in fault.examples[:examples]:
                print(f"      {'setup' if seed is None else seed}: {request.method} {'; '.join(request.changes)[:220]}\n         {example[:400]}")
            if fault.short:
                print(f'      short: {fault.short.method} {fault.short.path} {fault.short.text() or ""}')
        for reason, count in self.explained.most_common():
            print(f'{count:5} explained: {reason}')
        print(f'{len(self.differing)} of {self.count} responses have an unexplained difference, {len(self.faults)} kinds of faults; '
              f'{self.most_in_a_row} in a row have none')


def ask(real: Server, arguments: argparse.Namespace, added: Iterable[int] = ()) -> Iterator[Answer]:
    """Sends the setup and the requests of the seeds to the real server."""
    generator = Generator(arguments.only)
    for request in generator.setup():
        response = real.create(request)
        if response['status'] != 201:
            print(f'sample rejected: {request.path} {compare.message(response)}', file=sys.stderr)
        yield Answer(None, request, response)
    real.settle()
    deadline = time.monotonic() + arguments.seconds
    for seed in sorted({*range(arguments.start, arguments.start + arguments.seeds), *added}):
        if time.monotonic() > deadline:
            return
        request = generator.request(seed)
        yield Answer(seed, request, real.send(request))


def check(ours: Server, answers: Iterable[Answer], in_full: str | None) -> Summary:
    """Sends the requests to our server and compares the responses. Prints those with a fault that contains `in_full`."""
    summary = Summary()
    for answer in answers:
        seed, request, real = answer
        if seed is not None and summary.count == 0:
            ours.settle()
        response = ours.create(request) if seed is None else ours.send(request)
        found = summary.add(answer, response)
        if in_full is not None and any(in_full in fault for fault in found):
            print(f'{seed}: {request.method} {request.path}\n  sent {json.dumps(vars(request))}\n'
                  f'  real {json.dumps(real)}\n  ours {json.dumps(response)}', flush=True)
    return summary


def write(path: pathlib.Path, answers: Iterable[Answer]) -> None:
    with lzma.open(path, 'wt', encoding='utf-8', preset=9 if path == ANSWERS else 1) as out:
        for seed, request, real in answers:
            out.write(json.dumps([seed, vars(request), real], ensure_ascii=False, separators=(',', ':')) + '\n')


def read(path: pathlib.Path) -> Iterator[Answer]:
    with lzma.open(path, 'rt', encoding='utf-8') as lines:
        for seed, request, real in map(json.loads, lines):
            yield Answer(seed, Request(**request), real)


def compare_servers(arguments: argparse.Namespace) -> bool:
    with servers.Processes() as real_home, servers.Processes() as our_home:
        real, ours = servers.start_real(real_home), servers.start_ours(our_home, arguments.binary)
        summary = check(ours, ask(real, arguments), arguments.fault)

        def faults(request: Request) -> dict[str, str]:
            return summary.compare(request, real.send(request), ours.send(request))[0]

        for name, fault in summary.most_frequent(arguments.shrink):
            fault.short = shrink(fault.examples[0][0].request, lambda request: name in faults(request))
    summary.print(arguments.show, arguments.examples)
    return not summary.faults


def record(arguments: argparse.Namespace) -> bool:
    rare = json.loads(SEEDS.read_text())['rare'] if arguments.answers == ANSWERS else []
    beta = range(BETA_SEEDS, BETA_SEEDS + arguments.seeds // 10)
    with servers.Processes() as home:
        write(arguments.answers, ask(servers.start_real(home), arguments, [*rare, *beta]))
    return True


def replay(arguments: argparse.Namespace) -> bool:
    with servers.Processes() as home:
        summary = check(servers.start_ours(home, arguments.binary), read(arguments.answers), arguments.fault)
    if arguments.differing:
        write(arguments.differing, summary.setup + summary.differing)
    summary.print(arguments.show, arguments.examples)
    return not summary.faults


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    verbs = parser.add_subparsers(dest='verb', required=True)
    for verb, function in (('compare', compare_servers), ('record', record), ('replay', replay)):
        flags = verbs.add_parser(verb)
        flags.set_defaults(function=function)
        if verb != 'record':
            flags.add_argument('binary', type=lambda path: pathlib.Path(path).resolve())
            flags.add_argument('--show', type=int, default=60, help='kinds of faults to print')
            flags.add_argument('--examples', type=int, default=2, help='examples of each')
            flags.add_argument('--fault', help='print requests and responses in full where a fault contains this text')
        if verb != 'replay':
            flags.add_argument('--seeds', type=int, default=2000)
            flags.add_argument('--seconds', type=float, default=float('inf'), help='end after this time')
            flags.add_argument('--from', dest='start', type=int, default=0)
            flags.add_argument('--only', nargs='*', default=[], help='parts of resource paths, such as apps/v1/deployments')
        if verb == 'compare':
            flags.add_argument('--shrink', type=int, default=0, help='print a short request for this many of the most frequent faults')
        else:
            flags.add_argument('--answers', type=pathlib.Path, default=ANSWERS, help='file of recorded responses')
        if verb == 'replay':
            flags.add_argument('--differing', type=pathlib.Path, help='write the recorded responses that differ from ours to this file')
    arguments = parser.parse_args()
    sys.exit(0 if arguments.function(arguments) else 1)


if __name__ == '__main__':
    main()
