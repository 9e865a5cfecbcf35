#!/usr/bin/env python3
"""Runs etcd clients on a three-member store, and software for Kubernetes on test clusters: run.py [--quick] [PROGRAM...].

Each runs in new network, PID and mount namespaces, so that it can use etcd's ports and leaves nothing behind. Its sources
and dependencies are downloaded and built before, into $CLIENTS_CACHE (~/.cache/trireme/clients). Each program ends with the
line `test NAME ... ok` or `FAILED`, and the next one runs in either case.

A program is a file in this directory with `prepare(cache)`, which downloads and builds, and returns a requirement that
this machine lacks, if any, and `run(context)`, which returns (passed, failed).
"""
import argparse
import importlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

import outcome

PROGRAMS = {
    'etcdctl': 'etcdctl: its whole command set, compared with what a real etcd says',
    'etcd_client': 'crate etcd-client: its own tests',
    'python_etcd3': 'PyPI etcd3: its own tests',
    'etcd_tests': "etcd's end-to-end tests",
    'mixed_versions': 'store members of this build and of the last release in one cluster',
    'patroni': 'Patroni and PostgreSQL: who leads when something dies',
    'coredns': 'the DNS tests of the suite with CoreDNS',
    'metrics_server': 'metrics-server: kubectl top and an autoscaled Deployment',
    'envtest': "an operator's tests with controller-runtime's envtest",
    'csi': "a CSI driver with upstream's sidecars on our nodes",
    'nfs': "NFS volumes in a virtual machine with Debian's kernel",
    'cert_manager': 'cert-manager: certificates, its webhook and its cainjector',
    'prometheus_operator': 'prometheus-operator: a Prometheus that scrapes it',
    'helm': 'Helm 4: a chart with definitions and hooks',
    'gateway_api': 'definitions and policy of the Gateway API, with its examples',
    'traefik': 'Traefik as a controller of the Gateway API',
    'ingress': 'the Ingress example: Traefik behind a load balancer',
    'aws': 'the provider aws against an emulator',
    'gatekeeper': 'Gatekeeper: a policy for Pods',
    'kueue': 'Kueue: Jobs that are gangs wait for quota',
    'opa': 'Open Policy Agent as an admission webhook',
    'external_cloud': "upstream's cloud controller manager for AWS, against an emulator",
    'debian': 'the package on a bare Debian with its systemd',
    'vm': 'the package in a virtual machine: cgroup v2, AppArmor and a reboot',
    'conformance': "Kubernetes' conformance tests",
}
# Programs without large downloads that finish soon.
QUICK = ['etcdctl']


class Context:
    """Arguments of a program: the binary under the name `etcd`, a directory, the cache, and the command line."""

    def __init__(self, binary: str, directory: str, cache: str, arguments: argparse.Namespace) -> None:
        self.binary, self.directory, self.cache, self.arguments = binary, directory, cache, arguments


def find_binary(given: str | None) -> str:
    """Path of the binary under test."""
    target = os.environ.get('CARGO_TARGET_DIR') or os.path.expanduser('~/.cache/trireme/target')
    binary = given or os.environ.get('TRIREME') or os.path.join(target, 'debug', 'trireme')
    if not os.path.isfile(binary):
        sys.exit(f'error: no {binary}: build it first (make build), or set TRIREME')
    return os.path.abspath(binary)


def unshare() -> list[str]:
    """Start of a command that runs in new namespaces."""
    command = ['unshare', '--net', '--pid', '--mount', '--fork', '--mount-proc', '--kill-child=KILL']
    return command if os.geteuid() == 0 else [*command, '--map-root-user']


def missing_namespaces() -> str | None:
    """Missing requirement of all programs."""
    for program in ('unshare', 'ip'):
        if not shutil.which(program):
            return program
    return 'root or user namespaces' if subprocess.run([*unshare(), 'true'], capture_output=True).returncode else None


def first_process(program: Callable[[], int]) -> int:
    """Runs a program as process 1 of its namespace, which also reaps orphaned processes."""
    subprocess.run(['ip', 'link', 'set', 'lo', 'up'], check=True)
    child = os.fork()
    if child == 0:
        os._exit(program())
    while True:
        pid, status = os.wait()
        if pid == child:
            return os.waitstatus_to_exitcode(status)


def run_one(name: str, binary: str, cache: str, arguments: argparse.Namespace) -> int:
    """Runs one program inside the namespaces."""
    directory = tempfile.mkdtemp(prefix=f'trireme-clients-{name}-')
    etcd = os.path.join(directory, 'bin', 'etcd')
    os.makedirs(os.path.dirname(etcd))
    os.symlink(binary, etcd)
    sys.stdout.flush()
    context = Context(etcd, directory, cache, arguments)
    began = time.monotonic()
    try:
        passed, failed = importlib.import_module(name).run(context)
    except Exception as error:  # Any exception is a failure of the program.
        print(f'error: {type(error).__name__}: {error}')
        passed, failed = 0, 1
    if failed:
        print(f'==> {name}: logs and data are in {directory}')
    else:
        shutil.rmtree(directory, ignore_errors=True)
    print(f'==> {name}: {time.monotonic() - began:.0f} s\n{passed} passed, {failed} failed', flush=True)
    return 1 if failed or not passed else 0


def prepare_and_run(name: str, cache: str, arguments: argparse.Namespace) -> bool:
    """Prepares a program, runs this file again for it in new namespaces, and reports the result."""
    print(f'==> {PROGRAMS[name]}', flush=True)
    try:
        missing = missing_namespaces() or importlib.import_module(name).prepare(cache)
    except Exception as error:  # A failed download or build is no missing requirement.
        print(f'error: {type(error).__name__}: {error}')
        return outcome.report(name, False)
    if missing:
        return outcome.skip(name, missing)
    flags = [f'--{flag}' for flag in ('record', 'quick') if getattr(arguments, flag)]
    flags += ['--continue'] if arguments.keep else []
    flags += [f'--{flag}={getattr(arguments, flag)}' for flag in ('minutes', 'filter', 'processes', 'suite')]
    inside = [sys.executable, os.path.abspath(__file__), '--inside', *flags, name]
    return outcome.report(name, subprocess.run([*unshare(), *inside]).returncode == 0)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--inside', action='store_true', help=argparse.SUPPRESS)
    parser.add_argument('--quick', action='store_true', help='only programs without large downloads')
    parser.add_argument('--binary', help='the binary under test')
    parser.add_argument('--record', action='store_true', help='etcdctl: record the output of a real etcd')
    parser.add_argument('--filter', default='', help='run only tests whose name contains this')
    parser.add_argument('--continue', action='store_true', dest='keep',
                        help='conformance: only tests that have not passed')
    parser.add_argument('--suite', default='', help='conformance: some of conformance,failover,node')
    parser.add_argument('--minutes', type=int, default=240, help='conformance: stop after this time')
    parser.add_argument('--processes', type=int, default=16, help='conformance: tests that run at the same time')
    parser.add_argument('--skip', action='append', default=[], metavar='PROGRAM', help='leave out; may be repeated')
    parser.add_argument('programs', nargs='*')
    arguments = parser.parse_args()
    unknown = [name for name in arguments.programs + arguments.skip if name not in PROGRAMS]
    if unknown:
        sys.exit(f'error: no program {unknown[0]}; there are {", ".join(PROGRAMS)}')
    binary = os.environ['TRIREME'] = find_binary(arguments.binary)
    cache = os.environ.get('CLIENTS_CACHE') or os.path.expanduser('~/.cache/trireme/clients')
    os.makedirs(cache, exist_ok=True)
    sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
    # Background jobs ignore SIGINT, which the programs must not inherit: some are interrupted.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if arguments.inside:
        name = arguments.programs[0]
        return first_process(lambda: run_one(name, binary, cache, arguments))
    names = arguments.programs or (QUICK if arguments.quick else PROGRAMS)
    failed = [name for name in names if name not in arguments.skip and not prepare_and_run(name, cache, arguments)]
    if failed:
        print(f'==> failed: {", ".join(failed)}')
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
