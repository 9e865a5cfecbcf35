"""Changes of resourceVersion. The revisions of each object are numbered in the order of their appearance, so that two
servers agree exactly when the same writes changed it."""
from collections.abc import Iterable
from typing import Any

from facts import Object
from session import Step

REPEATED = 'a write that changes nothing in a built-in object stores nothing; upstream stores it if the encoding differs, as for defaults that it had not stored'
REMOVED = "the response to the write that removes an object has the revision of the removal, which controllers wait for; upstream's has the one before"


def repeated(steps: Iterable[Step]) -> dict[str, str]:
    """Revisions at which the real server has stored a built-in object unchanged, with the revision of the last change.
    Custom objects are left out: for them such a write changes the stored version."""
    first: dict[str, str] = {}
    latest: dict[str, tuple[str, Object]] = {}
    for step in steps:
        body, path = step.real['body'], step.request.path
        if step.request.method == 'GET' and not step.request.headers and isinstance(body, dict) and 'uid' in body.get('metadata', {}) \
                and '/widgets' not in path and body['kind'] != 'Scale':
            revision, content = body['metadata']['resourceVersion'], {**body, 'metadata': {**body['metadata'], 'resourceVersion': ''}}
            if path not in latest or latest[path][1] != content:
                latest[path] = revision, content
            elif latest[path][0] != revision:
                first[revision] = latest[path][0]
    return first


class Revisions:
    """The revisions that one server has shown in one sequence."""

    def __init__(self, repeats: dict[str, str]) -> None:
        self.repeats = repeats
        self.seen: dict[str, dict[str, int]] = {}

    def number(self, body: Any, method: str, reasons: set[str]) -> Any:
        """Replaces the revisions in a response, and adds the reasons of wanted differences."""
        if isinstance(body, list):
            return [self.number(item, method, reasons) for item in body if not self.is_repeat(item)]
        if not isinstance(body, dict):
            return body
        body = {key: self.number(value, method, reasons) if key in ('items', 'rows', 'object') else value for key, value in body.items()}
        metadata = body.get('metadata') or {}
        revision = metadata.get('resourceVersion')
        # The server's own controllers write definitions, in any number of steps.
        if not metadata.get('uid') or not revision or body.get('kind') == 'CustomResourceDefinition':
            return body
        if method in ('PUT', 'PATCH') and 'deletionTimestamp' in metadata and not metadata.get('finalizers') and not metadata.get('deletionGracePeriodSeconds'):
            reasons.add(REMOVED)
            return body
        if revision in self.repeats and method != 'GET':
            reasons.add(REPEATED)
        seen = self.seen.setdefault(metadata['uid'], {})
        return {**body, 'metadata': {**metadata, 'resourceVersion': f'#{seen.setdefault(self.repeats.get(revision, revision), len(seen) + 1)}'}}

    def is_repeat(self, item: Any) -> bool:
        return isinstance(item, dict) and item.get('type') == 'MODIFIED' and item['object']['metadata'].get('resourceVersion') in self.repeats
