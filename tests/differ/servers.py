"""The two servers: a real kube-apiserver on etcd, and `trireme apiserver` on its embedded store, both on loopback."""
import base64
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import secrets
import shutil
import socket
import ssl
import subprocess
import tempfile
import time
import urllib.parse
from collections.abc import Sequence
from typing import Any, TypedDict

from generator import CURRENT, Request

ORACLES = pathlib.Path(os.environ.get('ORACLES', '~/.cache/trireme-oracles')).expanduser() / 'bin'
KEPT_HEADERS = ('Content-Type', 'Warning', 'Location', 'Allow', 'Retry-After')
START_TIMEOUT = 180
# Status for a connection that was closed instead of a response.
NO_RESPONSE = 0
# Time without a change after which objects are settled.
SETTLED = 2
# Conditions that settled objects have, by resource.
CONDITIONS = {'apiservices': 'Available', 'customresourcedefinitions': 'Established', 'flowschemas': 'Dangling'}


class Response(TypedDict):
    status: int
    headers: dict[str, list[str]]
    # Parsed if it is JSON.
    body: Any


class Server:
    """A connection that is kept alive."""

    def __init__(self, port: int, token: str) -> None:
        self.port, self.token = port, token
        self.connection: http.client.HTTPSConnection | None = None
        # Versions of the objects that the setup has created, by path.
        self.versions: dict[str, str] = {}

    def create(self, request: Request) -> Response:
        """Sends a request of the setup, and remembers the version of the new object."""
        response = self.send(request)
        metadata = response['body'].get('metadata', {}) if isinstance(response['body'], dict) else {}
        if response['status'] == 201 and 'resourceVersion' in metadata:
            self.versions[f"{request.path}/{urllib.parse.quote(metadata['name'])}"] = metadata['resourceVersion']
        return response

    def settle(self) -> None:
        """Waits until the server's own controllers have written the status of all objects, and remembers the present versions."""
        collections = sorted({path.rpartition('/')[0] for path in self.versions})
        deadline = time.monotonic() + START_TIMEOUT
        while time.monotonic() < deadline:
            before, is_pending = dict(self.versions), False
            time.sleep(SETTLED)
            for path in collections:
                listed = self.send(Request('GET', path))['body']
                for item in listed.get('items') or []:
                    metadata = item['metadata']
                    is_pending |= not has_status(path, item)
                    self.versions[f"{path}/{urllib.parse.quote(metadata['name'])}"] = metadata['resourceVersion']
            if self.versions == before and not is_pending:
                return
        raise SystemExit('error: objects change all the time')

    def body(self, request: Request) -> bytes | None:
        """The body, with the object's version for the placeholder."""
        data = request.text()
        if data and CURRENT in data:
            path = request.path.partition('?')[0].removesuffix('/status')
            data = data.replace(CURRENT, self.versions.get(path, '1'))
        return None if data is None else data.encode()

    def close(self) -> None:
        if self.connection:
            self.connection.close()
        self.connection = None

    def send(self, request: Request, user: str = '', events: int | None = None) -> Response:
        """Sends a request as a user of `credentials`; returns status, headers and body, parsed if it is JSON.
        With `events`, the body is a list of at most so many events of a watch."""
        for attempt in (0, 1):
            if self.connection is None:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                # Both certificates are made at the start, for servers on loopback.
                context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
                self.connection = http.client.HTTPSConnection('127.0.0.1', self.port, context=context, timeout=60)
                self.connection.connect()
                self.connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            try:
                headers = {'Authorization': f'Bearer {self.token}{user}', **request.headers}
                self.connection.request(request.method, request.path, self.body(request), headers)
                response = self.connection.getresponse()
                if events is not None and response.status == 200:
                    data = b'[' + b','.join(itertools.islice(response, events)) + b']'
                    self.close()
                else:
                    data = response.read()
                break
            except (http.client.HTTPException, OSError) as error:
                self.close()
                if attempt and isinstance(error, http.client.RemoteDisconnected):
                    return {'status': NO_RESPONSE, 'headers': {}, 'body': ''}
                if attempt:
                    raise
        headers = {name: response.headers.get_all(name, []) for name in KEPT_HEADERS if response.headers.get(name)}
        return {'status': response.status, 'headers': headers, 'body': decode(data, response.headers.get('Content-Type', ''))}


def has_status(collection: str, item: dict[str, Any]) -> bool:
    """Whether the API server's controllers have written the status of an object, if they write one."""
    wanted = CONDITIONS.get(collection.rpartition('/')[2])
    return not wanted or any(condition['type'] == wanted for condition in item.get('status', {}).get('conditions') or [])


def decode(data: bytes, content_type: str) -> Any:
    if 'protobuf' in content_type:
        return base64.b64encode(data).decode()
    if 'json' in content_type:
        with contextlib.suppress(ValueError):
            return json.loads(data)
    return data.decode('utf-8', 'replace')


def free_ports(count: int) -> list[int]:
    sockets = [socket.socket() for _ in range(count)]
    for each in sockets:
        each.bind(('127.0.0.1', 0))
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


class Processes:
    """Started processes and their directory; ends them on exit."""

    def __init__(self) -> None:
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix='differ-'))
        self.running: list[subprocess.Popen[bytes]] = []

    def start(self, name: str, *command: object) -> None:
        with open(self.directory / f'{name}.log', 'w') as log:
            self.running.append(subprocess.Popen([str(part) for part in command], stdout=log, stderr=log, cwd=self.directory))

    def wait_until_ready(self, server: Server, name: str) -> Server:
        deadline = time.monotonic() + START_TIMEOUT
        while time.monotonic() < deadline:
            if self.running[-1].poll() is not None:
                break
            with contextlib.suppress(OSError, http.client.HTTPException):
                if server.send(Request('GET', '/readyz'))['status'] == 200:
                    return server
            time.sleep(0.2)
        raise SystemExit(f'error: {name} is not ready:\n{(self.directory / name).with_suffix(".log").read_text()[-2000:]}')

    def stop(self) -> None:
        for process in reversed(self.running):
            process.kill()
            process.wait()
        shutil.rmtree(self.directory)

    def __enter__(self) -> 'Processes':
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def credentials(directory: pathlib.Path, users: Sequence[str]) -> str:
    """Writes a ServiceAccount key and a file with the token of an administrator; returns the token.
    The token of another user is that one followed by the name."""
    subprocess.run(['openssl', 'genrsa', '-out', directory / 'sa.key', '2048'], check=True, capture_output=True)
    subprocess.run(['openssl', 'rsa', '-in', directory / 'sa.key', '-pubout', '-out', directory / 'sa.pub'], check=True, capture_output=True)
    token = secrets.token_hex(16)
    others = ''.join(f"{token}{user},{user},,{'system:nodes' if user.startswith('system:node:') else 'team-' + user}\n" for user in users)
    (directory / 'tokens').write_text(f'{token},admin,admin,"system:masters"\n{others}')
    return token


def start_real(processes: Processes, users: Sequence[str] = ()) -> Server:
    """Starts etcd and kube-apiserver, built by `tests/oracles/build.sh etcd kube-apiserver`."""
    home = processes.directory
    token = credentials(home, users)
    api, client, peer = free_ports(3)
    urls = [f'http://127.0.0.1:{port}' for port in (client, peer)]
    processes.start('etcd', ORACLES / 'etcd', '--data-dir', 'etcd', '--listen-client-urls', urls[0], '--advertise-client-urls', urls[0], '--listen-peer-urls', urls[1],
                    '--initial-advertise-peer-urls', urls[1], '--initial-cluster', f'default={urls[1]}', '--log-level', 'error', '--unsafe-no-fsync')
    processes.start('kube-apiserver', ORACLES / 'kube-apiserver', f'--etcd-servers={urls[0]}', '--service-cluster-ip-range=10.96.0.0/16', f'--secure-port={api}', '--bind-address=127.0.0.1',
                    '--cert-dir=certs', '--service-account-issuer=https://kubernetes.default.svc.cluster.local', '--service-account-signing-key-file=sa.key',
                    '--service-account-key-file=sa.pub', '--authorization-mode=Node,RBAC', '--token-auth-file=tokens', '--enable-admission-plugins=NodeRestriction',
                    '--allow-privileged=true', '--feature-gates=GenericWorkload=true',
                    '--runtime-config=scheduling.k8s.io/v1beta1=true')
    return processes.wait_until_ready(Server(api, token), 'kube-apiserver')


def start_ours(processes: Processes, binary: pathlib.Path, users: Sequence[str] = ()) -> Server:
    """Starts `trireme apiserver`, or the example `serve` of the server's crate, which is built sooner."""
    home = processes.directory
    if binary.name.startswith('serve'):
        port = free_ports(1)[0]
        processes.start('trireme', binary, home, port)
        return processes.wait_until_ready(Server(port, 'admin-token'), 'trireme')
    return start_replicas(processes, binary, 1, users)[0]


def start_replicas(processes: Processes, binary: pathlib.Path, count: int, users: Sequence[str] = ()) -> list[Server]:
    """Starts replicas of `trireme apiserver`, each with a member of their store."""
    home = processes.directory
    token = credentials(home, users)
    pki = home / 'pki'
    pki.mkdir()
    subprocess.run(['openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-keyout', pki / 'apiserver.key', '-out', pki / 'apiserver.crt', '-subj', '/CN=differ',
                    '-addext', 'subjectAltName=IP:127.0.0.1', '-days', '30'], check=True, capture_output=True)
    (pki / 'ca.crt').write_bytes((pki / 'apiserver.crt').read_bytes())
    ports = free_ports(3 * count)
    urls = [f'http://127.0.0.1:{port}' for port in ports[count:]]
    members = ','.join(f'm{at}={urls[at]}' for at in range(count))
    for at in range(count):
        processes.start(f'm{at}', binary, 'apiserver', f'--name=m{at}', f'--data-dir=m{at}', '--listen-client-urls', urls[count + at], '--listen-peer-urls', urls[at],
                        '--initial-cluster', members, '--bind-address=127.0.0.1', f'--secure-port={ports[at]}', '--cert-dir=pki',
                        '--service-account-signing-key-file=sa.key', '--token-auth-file=tokens')
    return [processes.wait_until_ready(Server(ports[at], token), f'm{at}') for at in range(count)]
