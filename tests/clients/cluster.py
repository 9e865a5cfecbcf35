"""Test clusters (`trireme dev`) for software that runs in Pods, and the Go modules that this software comes from."""
import json
import os
import shutil
import subprocess
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Self, TypeVar

import coredns
from members import until
from run import Context

T = TypeVar('T')
# An API object, or other JSON.
Object = dict[str, Any]

KUBECTL_TIMEOUT = 120
# Time for an operator to do its job, longest while it waits for its lease or the back-off of a crashed container.
TIMEOUT = 180
LOADER = 'lib64/ld-linux-x86-64.so.2'
# Seconds between checks of a condition, each of which starts kubectl.
POLL_INTERVAL = 1
# Go module that selects the versions of cert-manager, Gatekeeper and prometheus-operator.
OPERATORS = os.path.join(os.path.dirname(os.path.abspath(__file__)), 'operators')


class Kubernetes:
    """A running cluster: a directory with its kubeconfig, and the process that owns its hosts."""

    def __init__(self, context: Context) -> None:
        self.directory = os.path.join(context.directory, 'cluster')
        self.process: subprocess.Popen[str]
        self.environment = {
            **os.environ, 'KUBECONFIG': os.path.join(self.directory, 'kubeconfig'),
            'KUBECACHEDIR': os.path.join(self.directory, 'kubectl-cache')}

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        try:
            self.process.wait(timeout=60)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()

    def run(self, *command: str, text: str | None = None) -> tuple[int, str]:
        """Runs a program with the cluster's kubeconfig; returns its exit code and its output with errors."""
        done = subprocess.run(command, input=text or '', env=self.environment, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=KUBECTL_TIMEOUT + TIMEOUT)
        return done.returncode, done.stdout

    def output(self, *command: str, text: str | None = None) -> str:
        """Output of a program that must succeed."""
        code, output = self.run(*command, text=text)
        if code:
            raise AssertionError(f'{" ".join(command)} ended with {code}:\n{output}')
        return output

    def apply(self, *objects: Object | str) -> str:
        """Creates or changes objects with kubectl; returns its output."""
        return self.output('kubectl', 'apply', '-f', '-', text=manifest(objects))

    def rejected(self, *objects: Object | str) -> str:
        """Error of an apply that must be rejected."""
        code, output = self.run('kubectl', 'apply', '-f', '-', text=manifest(objects))
        if not code:
            raise AssertionError(f'accepted: {output}')
        return output

    def get(self, kind: str, name: str = '', namespace: str = 'default') -> Object:
        """An object, or the list of a kind's objects; empty if it doesn't exist or no master answers."""
        names = [name] if name else []
        code, output = self.run('kubectl', 'get', kind, *names, f'--namespace={namespace}', '--output=json')
        return {} if code else json.loads(output)

    def until(self, name: str, holds: Callable[[], T | None]) -> T:
        """Waits for a condition and returns its value; a failure shows the Pods."""
        try:
            return until(name, holds, self.check, TIMEOUT, POLL_INTERVAL)
        except AssertionError as error:
            _, pods = self.run('kubectl', 'get', 'pods', '--all-namespaces', '--output=wide')
            raise AssertionError(f'{error}\n{pods}') from None

    def until_condition(self, kind: str, name: str, namespace: str = 'default', condition: str = 'Ready') -> Object:
        """Waits until an object has a condition with status True; returns the object."""
        def holds() -> Object | None:
            found = self.get(kind, name, namespace)
            return found if condition_of(found, condition) == 'True' else None
        return self.until(f'{kind} {name} is {condition}', holds)

    def check(self) -> None:
        """Fails if the cluster has exited."""
        if self.process.poll() is not None:
            raise AssertionError(f'the cluster ended with {self.process.returncode}')


class Cluster(Kubernetes):
    """A cluster of `trireme dev`."""

    def __init__(self, context: Context, images: Iterable[str] = (), masters: int = 3, nodes: int = 1,
                 runtime: str = 'oci', flags: Iterable[str] = ()) -> None:
        super().__init__(context)
        self.binary = os.path.realpath(context.binary)
        self.masters = [f'master-{number}' for number in range(1, masters + 1)]
        self.arguments = [
            '--api-port=0', f'--masters={masters}', f'--nodes={nodes}', f'--runtime={runtime}', '--dashboard=false',
            '--node-flag=--resolv-conf=/dev/null', *(f'--import={image}' for image in images), *flags]

    def __enter__(self) -> Self:
        command = [self.binary, 'dev', f'--data-dir={self.directory}', *self.arguments]
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
        assert self.process.stdout
        line = self.process.stdout.readline()
        if not line.startswith('ready'):
            raise AssertionError(f'the cluster did not start: {line!r}')
        print(line.strip(), flush=True)
        return self

    def host(self, action: str, name: str) -> None:
        """Kills, stops, starts, cuts or heals a host."""
        self.output(self.binary, 'host', action, name, f'--data-dir={self.directory}')

    def each_master_killed(self) -> Iterator[str]:
        """Yields the name of each master while it is dead, and starts it again afterwards."""
        for master in self.masters:
            self.host('kill', master)
            print(f'{master} is dead', flush=True)
            yield master
            self.host('start', master)
            self.until(f'{master} serves again', lambda: self.serves(master))

    def members(self) -> list[Object]:
        """Members of the store; empty if no master answers."""
        code, output = self.run(self.binary, 'status', '--output=json', f'--data-dir={self.directory}')
        return [] if code else json.loads(output)['members']

    def serves(self, master: str) -> bool:
        """Whether a master is a member of the store and its API server is ready."""
        members = self.members()
        member = next((one for one in members if one['name'] == master and one['role'] in ('leader', 'follower')), None)
        return member is not None and not self.run('kubectl', 'get', '--raw', '/readyz', f'--server={member["api_url"]}')[0]


def manifest(objects: Iterable[Object | str]) -> str:
    """YAML documents of objects, given as such or as YAML."""
    return ''.join(f'---\n{one if isinstance(one, str) else json.dumps(one)}\n' for one in objects)


def condition_of(found: Object, condition: str) -> str | None:
    """Status of an object's condition; None without one."""
    conditions = found.get('status', {}).get('conditions') or []
    return next((one['status'] for one in conditions if one['type'] == condition), None)


def missing_programs(*programs: str) -> str | None:
    """First missing requirement of a program with Pods."""
    for program in programs:
        if not shutil.which(program):
            return program
    return 'root' if os.geteuid() != 0 else None


def module(path: str, version: str) -> str:
    """Directory of a Go module, downloaded if necessary."""
    download = ['go', 'mod', 'download', '-json', f'{path}@{version}']
    return json.loads(subprocess.run(download, stdout=subprocess.PIPE, check=True).stdout)['Dir']


def conda_image(name: str, version: str, image: str, path: str) -> None:
    """Writes an image with the program of conda-forge's package of the same name, which needs no library but the loader."""
    files = f'{path}.files'
    create = ['micromamba', 'create', '--yes', '--quiet', f'--prefix={files}', '--channel=conda-forge', f'{name}={version}']
    subprocess.run(create, check=True)
    programs = {f'bin/{name}': os.path.join(files, 'bin', name), LOADER: f'/{LOADER}'}
    coredns.write_image(programs, image, {'Entrypoint': [f'/bin/{name}']}, path)
    shutil.rmtree(files)


def build(directory: str, package: str, program: str) -> str:
    """Builds a static program in a module's directory, with the versions that the module selects."""
    os.makedirs(os.path.dirname(program), exist_ok=True)
    command = ['go', 'build', '-trimpath', '-ldflags', '-s -w', '-o', program, package]
    subprocess.run(command, cwd=directory, env={**os.environ, 'CGO_ENABLED': '0'}, check=True)
    return program
