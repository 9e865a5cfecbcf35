#!/usr/bin/env python3
"""An etcd client: stores a setting, elects a leader with a lease and a transaction, and watches the election.

It speaks etcd's JSON API with the standard library, reads etcdctl's variables, and writes below /example/.
    trireme store --data-dir /tmp/store &      a store of its own, or
    eval "$(trireme env --data-dir DIR)"       the store of a dev cluster
    examples/etcd-client.py
"""

import base64
import http.client
import json
import os
import ssl
import sys
from collections.abc import Iterator
from typing import Any

ENDPOINTS = os.environ.get('ETCDCTL_ENDPOINTS', 'http://127.0.0.1:2379').split(',')
TIMEOUT_SECONDS = 30


def connect() -> http.client.HTTPConnection:
    """Connects to the first member that is up."""
    tls = ssl.create_default_context(cafile=os.environ.get('ETCDCTL_CACERT'))
    if 'ETCDCTL_CERT' in os.environ:
        tls.load_cert_chain(os.environ['ETCDCTL_CERT'], os.environ.get('ETCDCTL_KEY'))
    for endpoint in ENDPOINTS:
        scheme, _, address = endpoint.rpartition('://')
        connection = http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS)
        if scheme == 'https':
            connection = http.client.HTTPSConnection(address, timeout=TIMEOUT_SECONDS, context=tls)
        try:
            connection.connect()
            return connection
        except OSError as error:
            print(f'{endpoint}: {error}', file=sys.stderr)
    sys.exit('no member of the store is reachable')


def post(method: str, **request: Any) -> http.client.HTTPResponse:
    connection = connect()
    connection.request('POST', f'/v3/{method}', json.dumps(request))
    response = connection.getresponse()
    if response.status != 200:
        sys.exit(f'{method}: {response.read().decode()}')
    return response


def call(method: str, **request: Any) -> Any:
    """Returns the response, which omits fields that are zero, false or empty."""
    return json.load(post(method, **request))


def encode(text: str) -> str:
    """Keys and values are bytes, which JSON carries in base64."""
    return base64.b64encode(text.encode()).decode()


def decode(data: str) -> str:
    return base64.b64decode(data).decode()


def create(key: str, value: str, lease: str) -> bool:
    """Creates a key unless it exists. It is deleted when its lease ends."""
    absent = {'key': encode(key), 'target': 'CREATE', 'result': 'EQUAL', 'create_revision': 0}
    put = {'request_put': {'key': encode(key), 'value': encode(value), 'lease': lease}}
    return bool(call('kv/txn', compare=[absent], success=[put]).get('succeeded'))


def watch(key: str, revision: int) -> Iterator[Any]:
    """Yields every change of a key after a revision, past ones first."""
    for line in post('watch', create_request={'key': encode(key), 'start_revision': revision + 1}):
        yield from json.loads(line)['result'].get('events', [])


def main() -> None:
    call('kv/put', key=encode('/example/colour'), value=encode('blue'))
    found = call('kv/range', key=encode('/example/colour'))
    print('colour is', decode(found['kvs'][0]['value']))

    # A real candidate renews its lease with lease/keepalive; the lease of a dead one expires.
    leader = '/example/leader'
    alice, bob = (call('lease/grant', TTL=60)['ID'] for _ in range(2))
    print('alice leads:', create(leader, 'alice', alice))
    print('bob leads:', create(leader, 'bob', bob))
    call('lease/revoke', ID=alice)
    for event in watch(leader, int(found['header']['revision'])):
        if event.get('type') == 'DELETE':
            print('watch: DELETE')
            break
        print('watch: PUT', decode(event['kv']['value']))
    print('bob leads:', create(leader, 'bob', bob))
    call('lease/revoke', ID=bob)


if __name__ == '__main__':
    main()
