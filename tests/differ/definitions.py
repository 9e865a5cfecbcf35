#!/usr/bin/env python3
"""Memory and time that definitions of custom resources cost a real kube-apiserver and `trireme apiserver`.

    definitions.py BINARY [--count N]

Each definition has one version with a schema of 155 fields in three levels, as an operator's usually has. Build the real server with
`tests/oracles/build.sh etcd kube-apiserver`.
"""
import argparse
import pathlib
import statistics
import time

import servers
from facts import Object
from generator import Request

DEFINITIONS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
# Time for memory to settle: the real server publishes its documents in the background.
SETTLE = 20



def schema(levels: int) -> Object:
    """An object with five fields per level."""
    if not levels:
        return {'type': 'string', 'maxLength': 100, 'description': 'A setting of the application, with the default of its maker.'}
    return {'type': 'object', 'description': 'Settings of one part of the application.', 'properties': {f'field{number}': schema(levels - 1) for number in range(5)}}


def definition(number: int) -> Object:
    plural, kind = f'things{number}', f'Thing{number}'
    version = {'name': 'v1', 'served': True, 'storage': True, 'subresources': {'status': {}},
               'schema': {'openAPIV3Schema': {'type': 'object', 'properties': {'spec': schema(3), 'status': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}}}}}
    return {'apiVersion': 'apiextensions.k8s.io/v1', 'kind': 'CustomResourceDefinition', 'metadata': {'name': f'{plural}.example.com'},
            'spec': {'group': 'example.com', 'scope': 'Namespaced', 'names': {'plural': plural, 'singular': kind.lower(), 'kind': kind}, 'versions': [version]}}


def resident(processes: servers.Processes) -> int:
    """Resident memory of all processes in bytes."""
    total = 0
    for process in processes.running:
        status = pathlib.Path(f'/proc/{process.pid}/status').read_text()
        total += int(status.partition('VmRSS:')[2].split()[0]) * 1024
    return total


def create(server: servers.Server, number: int) -> None:
    response = server.send(Request('POST', DEFINITIONS, body=definition(number)))
    assert response['status'] == 201, response


def wait_until_served(server: servers.Server, number: int) -> None:
    while server.send(Request('GET', f'/apis/example.com/v1/things{number}'))['status'] != 200:
        time.sleep(0.001)


def measure(name: str, processes: servers.Processes, server: servers.Server, count: int) -> None:
    time.sleep(SETTLE)
    before = resident(processes)
    began = time.monotonic()
    for number in range(count):
        create(server, number)
    made = time.monotonic()
    wait_until_served(server, count - 1)
    last = time.monotonic()
    for number in range(count):
        wait_until_served(server, number)
    served = time.monotonic()
    time.sleep(SETTLE)
    after = resident(processes)
    print(f'{name:15} {count} definitions created in {made - began:6.1f} s, the last served after {last - began:6.1f} s, '
          f'each listed once after {served - began:6.1f} s; '
          f'memory {before / 1e6:5.0f} -> {after / 1e6:5.0f} MB, {(after - before) / count / 1e3:6.1f} kB each', flush=True)


def measure_replicas(replicas: list[servers.Server], count: int) -> None:
    """Prints the time from the request that creates a definition, which is before its commit, until all replicas serve it."""
    times = []
    for number in range(count):
        began = time.monotonic()
        create(replicas[number % len(replicas)], number)
        for replica in replicas:
            wait_until_served(replica, number)
            while f"'things{number}'" not in str(replica.send(Request('GET', '/apis/example.com/v1'))['body']):
                time.sleep(0.001)
        times.append(1000 * (time.monotonic() - began))
    print(f'{len(replicas)} replicas serve a new definition and list it in discovery {statistics.median(times):.0f} ms after its request was sent '
          f'(median of {count}; at most {max(times):.0f} ms)', flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('binary', type=lambda path: pathlib.Path(path).resolve())
    parser.add_argument('--count', type=int, default=1000)
    arguments = parser.parse_args()
    with servers.Processes() as processes:
        measure_replicas(servers.start_replicas(processes, arguments.binary, 3), min(arguments.count, 100))
    starts = [('trireme', lambda processes: servers.start_ours(processes, arguments.binary)), ('kube-apiserver', servers.start_real)]
    for name, start in starts:
        with servers.Processes() as processes:
            measure(name, processes, start(processes), arguments.count)


if __name__ == '__main__':
    main()
