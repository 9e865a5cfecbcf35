"""A relay on loopback in front of the emulator of AWS. It injects outages, and checks what the emulator doesn't:
signatures, with botocore, and that the IAM policy of the guide names each action."""
import fnmatch
import http.client
import importlib
import json
import re
import threading
import urllib.parse
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import aws_emulator

GUIDE = (Path(__file__).parent / '../../docs/guides/aws.md').read_text()
POLICY = json.loads(GUIDE.split('```json')[1].split('```')[0])
ALLOWED = ['sts:GetCallerIdentity', *(action for one in POLICY['Statement'] for action in one['Action'])]
OUTAGE = 503, b'<Response><Errors><Error><Code>Unavailable</Code></Error></Errors></Response>'


class Relay(HTTPServer):
    def __init__(self) -> None:
        super().__init__(('127.0.0.1', 0), Handler)
        self.url = f'http://127.0.0.1:{self.server_port}'
        self.violations: list[str] = []
        self.writes: list[str] = []
        self.rejected: list[str] = []
        # Writes until an outage. The last takes effect, and loses its response.
        self.remaining: int | None = None
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    server: Relay

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers['content-length']))
        [action] = urllib.parse.parse_qs(body.decode())['Action']
        self.check(action, body)
        status, response = self.forward(action, body)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(response)

    def forward(self, action: str, body: bytes) -> tuple[int, bytes]:
        relay = self.server
        if relay.remaining == 0:
            relay.rejected.append(action)
            return OUTAGE
        connection = http.client.HTTPConnection('127.0.0.1', aws_emulator.PORT)
        connection.request('POST', '/', body, dict(self.headers))
        response = connection.getresponse()
        if not action.startswith(('Describe', 'Get')):
            relay.writes.append(action)
            if relay.remaining:
                relay.remaining -= 1
        return OUTAGE if relay.remaining == 0 else (response.status, response.read())

    def check(self, action: str, body: bytes) -> None:
        botocore = importlib.import_module('botocore')
        pattern = r'/(\w+)/aws4_request, SignedHeaders=(\S+), Signature=(\w+)'
        [(service, names, signature)] = re.findall(pattern, self.headers['authorization'])
        headers = {name: self.headers[name] for name in names.split(';')}
        request = botocore.awsrequest.AWSRequest('POST', self.server.url + self.path, headers, body)
        request.context['timestamp'] = self.headers['x-amz-date']
        keys = botocore.credentials.Credentials('', aws_emulator.ENVIRONMENT['AWS_SECRET_ACCESS_KEY'])
        signer = botocore.auth.SigV4Auth(keys, service, aws_emulator.REGION)
        if signature != signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request):
            self.server.violations.append(f'{action} has a wrong signature')
        if not any(fnmatch.fnmatchcase(f'{service}:{action}', allowed) for allowed in ALLOWED):
            self.server.violations.append(f'{action} is not in the policy')

    def log_message(self, *_: object) -> None:
        pass
