"""A conversion webhook on loopback. It renames two fields: `size` and `host` of v1 are `count` and `server` in v2."""
import base64
import contextlib
import http.server
import json
import pathlib
import ssl
import subprocess
import threading
from collections.abc import Iterator

from facts import Object

FIELDS = {'v1': ('size', 'host'), 'v2': ('count', 'server')}
# Stand for the webhook's address and CA in recordings.
URL, CA_BUNDLE = '{webhookURL}', '{webhookCA}'


def convert(item: Object, api_version: str) -> Object:
    names = dict(zip(FIELDS[item['apiVersion'].rpartition('/')[2]], FIELDS[api_version.rpartition('/')[2]], strict=False))
    if isinstance(item.get('spec'), dict):
        item['spec'] = {names.get(name, name): value for name, value in item['spec'].items()}
    return {**item, 'apiVersion': api_version}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    disable_nagle_algorithm = True

    def handle(self) -> None:
        # API servers are killed with their connections open.
        with contextlib.suppress(OSError):
            super().handle()

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers['Content-Length'])))
        request = review.pop('request')
        review['response'] = {'uid': request['uid'], 'result': {'status': 'Success'},
                              'convertedObjects': [convert(item, request['desiredAPIVersion']) for item in request['objects']]}
        body = json.dumps(review).encode()
        self.send_response(200)
        self.send_header('Content-Type', 'application/json')
        self.send_header('Content-Length', str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def serve(directory: pathlib.Path) -> Iterator[dict[str, str]]:
    """Runs the webhook; yields the values of `URL` and `CA_BUNDLE`."""
    def certificate(name: str, *options: str) -> None:
        subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', f'{name}.key',
                        '-out', f'{name}.crt', '-subj', f'/CN={name}', *options], check=True, capture_output=True, cwd=directory)

    certificate('webhook-ca')
    certificate('webhook', '-CA', 'webhook-ca.crt', '-CAkey', 'webhook-ca.key', '-addext', 'subjectAltName=IP:127.0.0.1', '-addext', 'basicConstraints=CA:FALSE')
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / 'webhook.crt', directory / 'webhook.key')
    with http.server.ThreadingHTTPServer(('127.0.0.1', 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield {URL: f'https://127.0.0.1:{server.server_port}/convert', CA_BUNDLE: base64.b64encode((directory / 'webhook-ca.crt').read_bytes()).decode()}
        finally:
            server.shutdown()
