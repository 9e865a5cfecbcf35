"""One sequence of requests on one server.

A request can quote values that each server chooses for itself, such as revisions, uids and addresses. A reference
stands for them: `{{3|metadata|uid}}` is that field in the same server's response to step 3.
"""
import dataclasses
import json
import random
import re
import time
import urllib.parse
from typing import Any

import compare
import exceptions
from facts import Object
from generator import JSON, Request
from servers import Response, Server

REFERENCE = r'\{\{(\d+)\|([^{}"]*)\}\}'
# Time for the informers of the real server to see a write, while recording.
INFORMER_DELAY = 2
ALL_EVENTS = 1000


@dataclasses.dataclass
class Step:
    """A request with the response of the real server."""
    request: Request
    real: Response
    user: str = ''
    # The request changes nothing, and is repeated until an earlier write has taken effect.
    eventually: bool = False
    watch: bool = False


class Session:
    """Sends requests, and resolves their references."""

    def __init__(self, server: Server, constants: dict[str, str]) -> None:
        self.server = Server(server.port, server.token)
        self.constants = constants
        self.bodies: list[Any] = []

    def resolve(self, reference: re.Match[str]) -> Any:
        value = self.bodies[int(reference[1])]
        try:
            for key in reference[2].split('|'):
                value = value[int(key) if isinstance(value, list) else key]
        except (LookupError, TypeError):
            return None
        return value

    def exchange(self, request: Request, user: str, events: int | None) -> Response:
        path = re.sub(REFERENCE, lambda match: urllib.parse.quote(str(self.resolve(match))), request.path)
        text = request.text()
        if text:
            text = re.sub(f'"{REFERENCE}"', lambda match: json.dumps(self.resolve(match), separators=(',', ':')), text)
            for name, value in self.constants.items():
                text = text.replace(name, value)
        response = self.server.send(dataclasses.replace(request, path=path, body=text), user, events)
        if 'customresourcedefinitions' in path:
            names = {value: name for name, value in self.constants.items()}
            response = exceptions.strings(response, lambda text: names.get(text, text))
        return response


class Recorder(Session):
    """A session with the real server. Scenarios choose each request from the seed and the responses so far."""

    def __init__(self, server: Server, constants: dict[str, str], seed: int) -> None:
        super().__init__(server, constants)
        self.rng = random.Random(seed)
        # Name of the namespace, and part of the names of all cluster-scoped objects.
        self.name = f's{seed}'
        self.limited_user, self.node_user = users(seed)
        self.user = ''
        self.steps: list[Step] = []

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def pick(self, *choices: Any) -> Any:
        return json.loads(json.dumps(self.rng.choice(choices)))

    def some(self, choices: dict[str, list[Any]], probability: float) -> Object:
        """Some of the keys, each with one of its values."""
        return {key: self.pick(*options) for key, options in choices.items() if self.chance(probability)}

    def send(self, method: str, path: str, body: Any = None, *, query: Object | None = None, content_type: str = JSON, accept: str = '',
             note: str = '', admin: bool = False, eventually: bool = False, watch: bool = False) -> Response:
        if eventually:
            self.wait_for_informers()
        resource = re.sub(r'^(/api/[^/]+|/apis/[^/]+/[^/]+)(?:/namespaces/[^/]+(?!/status|/finalize))?(/[^/]+).*', r'\1\2', path)
        headers = {**({} if body is None else {'Content-Type': content_type}), **({'Accept': accept} if accept else {})}
        path += '?' + urllib.parse.urlencode(query, safe='{|}') if query else ''
        request = Request(method, path, resource, json.loads(json.dumps(body)), headers, [note])
        user = '' if admin else self.user
        for _ in range(100):
            response = self.exchange(request, user, ALL_EVENTS if watch else None)
            if response['status'] != 429 or 'disruption' in str(response['body']):
                break
            # The watch cache of a new custom resource is not ready.
            time.sleep(0.3)
        self.steps.append(Step(request, response, user, eventually, watch))
        self.bodies.append(response['body'])
        return response

    def wait_for_informers(self) -> None:
        time.sleep(INFORMER_DELAY)

    def last(self) -> Any:
        """The body of the last response, with references for the values that the server has chosen."""
        def refer(value: Any, path: tuple[str, ...]) -> Any:
            if isinstance(value, dict):
                return {key: refer(inner, (*path, key)) for key, inner in value.items()}
            if isinstance(value, list) and path[-1] != 'managedFields':
                return [refer(inner, (*path, str(at))) for at, inner in enumerate(value)]
            is_chosen = path[-1] == 'managedFields' or compare.normalise(value, path[-1]) != value
            return '{{' + '|'.join(path) + '}}' if is_chosen else value

        return refer(self.bodies[-1], (str(len(self.bodies) - 1),))

    def create_namespace(self, labels: Object | None = None) -> None:
        self.send('POST', '/api/v1/namespaces', {'metadata': {'name': self.name, 'labels': labels or {}}})
        self.send('POST', self.collection('/api/v1/serviceaccounts'), {'metadata': {'name': 'default'}})

    def collection(self, resource: str) -> str:
        base, _, plural = resource.rpartition('/')
        return f'{base}/namespaces/{self.name}/{plural}'


def users(seed: int) -> tuple[str, str]:
    """The limited user and the node of a sequence."""
    return f'user-s{seed}', f'system:node:s{seed}'
