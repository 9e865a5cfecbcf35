"""Three-member clusters of our store or a real etcd, on loopback.

Both get the same flags, so that clients can be compared.
"""
import contextlib
import json
import os
import random
import shutil
import signal
import socket
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterable
from http.client import HTTPResponse
from typing import Any, Self, TypeVar

T = TypeVar('T')
MEMBERS = 3
CLIENT_PORT = 2379
READY = 'ready to serve client requests'
TIMEOUT = 60


class Members:
    """Members m1, m2, m3. `mode` is plain, tls (server certificates) or mtls (client certificates, too)."""

    def __init__(self, binary: str, directory: str, mode: str = 'plain', flags: Iterable[str] = (),
                 count: int = MEMBERS, first_port: int = CLIENT_PORT) -> None:
        self.first_port = first_port
        self.binary, self.directory, self.mode, self.flags = binary, directory, mode, list(flags)
        self.names = [f'm{number}' for number in range(1, count + 1)]
        self.processes: dict[int | str, subprocess.Popen[bytes]] = {}
        os.makedirs(directory, exist_ok=True)
        if mode != 'plain':
            certificates(directory)

    def file(self, name: str) -> str:
        """Path of a file in the cluster's directory."""
        return os.path.join(self.directory, name)

    def client_url(self, at: int) -> str:
        """Client URL of a member."""
        scheme = 'http' if self.mode == 'plain' else 'https'
        return f'{scheme}://127.0.0.1:{self.first_port + 10 * at}'

    def peer_url(self, at: int) -> str:
        """Peer URL of a member."""
        scheme = 'http' if self.mode == 'plain' else 'https'
        return f'{scheme}://127.0.0.1:{self.first_port + 10 * at + 1}'

    def endpoints(self) -> str:
        """Client URLs of all members."""
        return ','.join(self.client_url(at) for at in range(len(self.names)))

    def arguments(self, at: int) -> list[str]:
        """Command line of a member."""
        initial = ','.join(f'{name}={self.peer_url(n)}' for n, name in enumerate(self.names))
        arguments = [
            self.binary, '--name', self.names[at], '--data-dir', self.file(self.names[at]),
            '--listen-client-urls', self.client_url(at), '--advertise-client-urls', self.client_url(at),
            '--listen-peer-urls', self.peer_url(at), '--initial-advertise-peer-urls', self.peer_url(at),
            '--initial-cluster', initial, '--initial-cluster-token', 'clients',
        ]
        if self.mode != 'plain':
            for side in ('', 'peer-'):
                arguments += [f'--{side}cert-file', self.file('server.crt'), f'--{side}key-file', self.file('server.key')]
            arguments += ['--peer-trusted-ca-file', self.file('ca.crt'), '--peer-client-cert-auth']
        if self.mode == 'mtls':
            arguments += ['--trusted-ca-file', self.file('ca.crt'), '--client-cert-auth']
        return arguments + self.flags

    def boot(self, at: int) -> None:
        """Starts a member on its existing data."""
        self.spawn(at, self.names[at], self.arguments(at))

    def boot_another(self, name: str, client: str, peer: str, advertised: str) -> None:
        """Starts an additional member, which the cluster must know already; without TLS."""
        initial = ','.join(f'{name}={self.peer_url(n)}' for n, name in enumerate(self.names))
        self.spawn(name, name, [
            self.binary, '--name', name, '--data-dir', self.file(name), '--listen-client-urls', client,
            '--advertise-client-urls', client, '--listen-peer-urls', peer, '--initial-advertise-peer-urls', advertised,
            '--initial-cluster', f'{initial},{name}={advertised}', '--initial-cluster-token', 'clients',
            '--initial-cluster-state', 'existing', *self.flags])

    def spawn(self, key: int | str, name: str, arguments: list[str]) -> None:
        """Starts a process that writes to NAME.log."""
        with open(self.file(f'{name}.log'), 'ab') as log:
            self.processes[key] = subprocess.Popen(
                arguments, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def ask(self, path: str, body: dict[str, Any] | None = None, at: int = 0,
            user: tuple[str, str] | None = None) -> dict[str, Any]:
        """Sends a request to a member's JSON gateway, with the credentials (name, password) if given."""
        request = urllib.request.Request(f'{self.client_url(at)}/v3/{path}', json.dumps(body or {}).encode())
        if user:
            login = {'name': user[0], 'password': user[1]}
            request.add_header('Authorization', self.ask('auth/authenticate', login, at)['token'])
        with self.open(request, 30) as answer:
            return json.load(answer)

    def open(self, request: urllib.request.Request | str, timeout: float) -> HTTPResponse:
        """Sends an HTTP request to a member, with a client certificate in mode mtls."""
        context = None
        if self.mode != 'plain':
            context = ssl.create_default_context(cafile=self.file('ca.crt'))
            context.load_cert_chain(self.file('client.crt'), self.file('client.key'))
        return urllib.request.urlopen(request, timeout=timeout, context=context)

    def start(self) -> Self:
        """Starts all members and waits until they are healthy."""
        for at in range(len(self.names)):
            self.boot(at)
        for at in range(len(self.names)):
            self.wait(at)
        return self

    def wait(self, at: int) -> None:
        """Waits until a member is healthy."""
        until(f'{self.names[at]} serves', lambda: self.healthy(at), lambda: self.alive(at))

    def healthy(self, at: int) -> bool:
        """Whether a member reports that it is healthy."""
        try:
            with self.open(self.client_url(at) + '/health', 2) as answer:
                return b'"true"' in answer.read()
        except OSError:
            return False

    def leader(self) -> int | None:
        """Index of a running member that reports itself as the leader."""
        for at in range(len(self.names)):
            with contextlib.suppress(OSError):
                status = self.ask('maintenance/status', at=at)
                if status.get('leader') == status['header']['member_id']:
                    return at
        return None

    def alive(self, at: int) -> None:
        """Fails if a member has exited."""
        code = self.processes[at].poll()
        if code is not None:
            raise AssertionError(f'{self.names[at]} ended with {code}:\n{self.logs()}')

    def kill(self, at: int) -> None:
        """Kills a member with SIGKILL."""
        self.processes[at].kill()
        self.processes.pop(at).wait()

    def stop(self) -> dict[int | str, int]:
        """Terminates all members; kills those that don't exit in time."""
        for process in self.processes.values():
            process.send_signal(signal.SIGCONT)
            process.terminate()
        ended = {}
        for at, process in self.processes.items():
            try:
                ended[at] = process.wait(timeout=20)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        self.processes.clear()
        return ended

    def logs(self, lines: int = 12) -> str:
        """Last lines of the members' logs."""
        text = []
        for name in self.names:
            try:
                with open(self.file(f'{name}.log'), errors='replace') as file:
                    text.append(f'--- {name}\n' + ''.join(file.readlines()[-lines:]))
            except FileNotFoundError:
                pass
        return '\n'.join(text)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()


def until(what: str, holds: Callable[[], T | None], check: Callable[[], None] = lambda: None,
          timeout: float = TIMEOUT, interval: float = 0.1) -> T:
    """Waits until `holds` returns a true value, and returns it."""
    end = time.monotonic() + timeout
    while True:
        found = holds()
        if found:
            return found
        check()
        if time.monotonic() > end:
            raise AssertionError(f'not within {timeout} s: {what}')
        time.sleep(interval)


def free_ports(count: int) -> int:
    """First of `count` consecutive free ports below the ephemeral range."""
    for _ in range(200):
        first = random.randrange(20000, 31000, 50)
        with contextlib.suppress(OSError), contextlib.ExitStack() as sockets:
            for port in range(first, first + count):
                sockets.enter_context(socket.socket()).bind(('127.0.0.1', port))
            return first
    raise RuntimeError('no free ports')


def install(programs: dict[str, str]) -> str | None:
    """Installs the Debian packages of missing programs; returns what is missing if that takes apt or root."""
    missing = [package for program, package in programs.items() if not shutil.which(program)]
    if missing and not can_install():
        return ', '.join(missing)
    if missing:
        install_packages(missing)
    return None


def can_install() -> bool:
    """Whether this user can install Debian packages."""
    return os.geteuid() == 0 and shutil.which('apt-get') is not None


def install_packages(packages: list[str]) -> None:
    """Installs Debian packages without the recommended ones, among which are daemons."""
    print(f'==> installing {" ".join(packages)}', flush=True)
    env = {**os.environ, 'DEBIAN_FRONTEND': 'noninteractive'}
    for command in (['update'], ['install', '-y', '--no-install-recommends', *packages]):
        subprocess.run(['apt-get', '-qq', *command], env=env, stdout=subprocess.DEVNULL, check=True)


def certificates(directory: str) -> None:
    """Creates a CA, a server certificate for loopback, and client certificates for `client` and `root`."""
    def openssl(*arguments: str) -> None:
        subprocess.run(['openssl', *arguments], check=True, cwd=directory, capture_output=True)

    def key(name: str) -> None:
        openssl('ecparam', '-name', 'prime256v1', '-genkey', '-noout', '-out', f'{name}.key')
    key('ca')
    openssl('req', '-x509', '-new', '-key', 'ca.key', '-subj', '/CN=clients', '-days', '2', '-out', 'ca.crt')
    for name in ('server', 'client', 'root'):
        key(name)
        openssl('req', '-new', '-key', f'{name}.key', '-subj', f'/CN={name}', '-out', f'{name}.csr')
        with open(os.path.join(directory, f'{name}.ext'), 'w') as file:
            file.write('subjectAltName=DNS:localhost,IP:127.0.0.1\nextendedKeyUsage=serverAuth,clientAuth\n')
        openssl('x509', '-req', '-in', f'{name}.csr', '-CA', 'ca.crt', '-CAkey', 'ca.key', '-CAcreateserial',
                '-days', '2', '-extfile', f'{name}.ext', '-out', f'{name}.crt')
