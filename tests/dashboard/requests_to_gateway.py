"""Requests to a gateway without a browser, which would not send all headers."""

import json
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from types import SimpleNamespace

WEBSOCKET = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Key": "A" * 22 + "==",
             "Sec-WebSocket-Version": "13", "Sec-WebSocket-Protocol": "trireme.dashboard.v1"}


def ask(origin, line, body=None, headers=None, secret=""):
    """Sends `line`, such as "GET /"; returns `status`, `headers` and `json`."""
    headers = {"Authorization": f"Bearer {secret}", "Content-Type": "application/json", **(headers or {})}
    with closing(HTTPConnection(origin.removeprefix("http://"), timeout=60)) as connection:
        connection.request(*line.split(), body and json.dumps(body), headers)
        response = connection.getresponse()
        value = json.load(response) if response.headers.get_content_type() == "application/json" else None
        return SimpleNamespace(status=response.status, headers=response.headers, json=value)


def sign_in(gateway):
    """Returns `ask` for a new session."""
    secret = ask(gateway.origin, "POST /gateway/session", {"token": gateway.token}).json["secret"]
    return partial(ask, gateway.origin, secret=secret)
