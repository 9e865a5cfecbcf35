"""Shortens the body of a request while the fault that it shows stays."""
import copy
from collections.abc import Callable
from typing import Any

from generator import Request

# Requests that one fault may take.
LIMIT = 300


def shrink(request: Request, shows_fault: Callable[[Request], bool]) -> Request:
    """Returns the request without the fields and items that the fault doesn't need."""
    if not isinstance(request.body, (dict, list)):
        return request
    body = copy.deepcopy(request.body)
    left = LIMIT

    def remove_from(node: Any) -> None:
        nonlocal left
        for key in reversed(list(node) if isinstance(node, dict) else range(len(node))):
            if left == 0:
                return
            left -= 1
            removed = node.pop(key)
            if shows_fault(with_body(request, body)):
                continue
            if isinstance(node, dict):
                node[key] = removed
            else:
                node.insert(key, removed)
            if isinstance(removed, (dict, list)):
                remove_from(removed)

    remove_from(body)
    return with_body(request, body)


def with_body(request: Request, body: Any) -> Request:
    return Request(request.method, request.path, request.resource, body, request.headers, request.changes)
