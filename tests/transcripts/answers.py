"""Normalisation and comparison of the answers of an API server."""

import copy
import json
import re
import time
from collections.abc import Iterator
from typing import Any

UUID = re.compile(r"\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b")
TIME = re.compile(r"\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")
ACCESS = re.compile(r"kube-api-access-[a-z0-9]{5}\b")
AGE = re.compile(r"(?<![\w.])(\d+(ms|[smhdy]))+(?![\w.])")
# Age of a date that a case sets; it may be in any column.
YEARS = re.compile(r"\b\d+y(\d+d)?\b")
AGE_COLUMNS = {"Age", "Last Seen", "First Seen", "Last Schedule", "Duration", "Created At", "RequestedDuration"}
ADDRESS = re.compile(r"\b10\.96\.\d+\.\d+\b")
PORT = re.compile(r"(?<=\d:)3[0-2]\d{3}(?=/(TCP|UDP|SCTP))")
JWT = re.compile(r"\beyJ[\w-]+\.[\w-]+\.[\w-]*")
RANDOM = re.compile(r"-(?:([bcdfghjklmnpqrstvwxz2456789]{8,10})|[bcdfghjklmnpqrstvwxz2456789]{5})\b")
# The Job of a CronJob is named after the minute of its schedule.
SCHEDULED = re.compile(r"(?<=-)[23]\d{7}\b")
# Part of Trireme's own warnings about features that it lacks; they are not compared.
NO_EFFECT = "has no effect in this cluster"
MARK = {"resourceVersion": "<rv>", "continue": "<continue>", "uid": "<uid>", "selfLink": "<link>"}

# A case, a step, an answer or other JSON.
Object = dict[str, Any]
# Generated names with their placeholders, longest first.
Names = list[tuple[str, str]]


def normalise(value: Any, names: Names, key: str | None = None, parents: tuple[str | None, ...] = ()) -> Any:
    if isinstance(value, dict):
        if value.get("kind") == "Table" and isinstance(value.get("rows"), list):
            value = mask_ages(value)
        return {
            clean(k, names): normalise(v, names, k, parents + (k,))
            for k, v in sorted(value.items())
            if not (clean.controllers and k == "managedFields")
        }
    if isinstance(value, list):
        if key == "managedFields":
            value = sorted(
                value,
                key=lambda m: (
                    m.get("manager", ""),
                    m.get("operation", ""),
                    m.get("subresource", ""),
                    m.get("apiVersion", ""),
                ),
            )
        value = [normalise(v, names, key, parents + (key,)) for v in value]
        # controllers make names of their own, so nothing can be said of the order
        return (
            sorted(value, key=lambda v: json.dumps(v, sort_keys=True))
            if clean.controllers and key == "items"
            else value
        )
    if isinstance(value, str):
        if key == "description" and "columnDefinitions" in parents:
            return "<text>"
        if clean.controllers and key in ("pod-template-hash", "controller-revision-hash"):
            return "<hash>"
        if key in MARK and value != "":
            if key in ("uid", "resourceVersion", "continue", "selfLink") and (
                "metadata" in parents or key != "uid" or UUID.fullmatch(value)
            ):
                return MARK[key]
        if key in ("token", "certificate", "caBundle") and len(value) > 60:
            return "<secret>"
        return clean(YEARS.sub("<age>", value) if key == "cells" else value, names)
    if key in ("nodePort", "healthCheckNodePort") and isinstance(value, int) and value:
        return "<port>"
    return value


def mask_ages(table: Object) -> Object:
    table = copy.deepcopy(table)
    if not table.get("columnDefinitions"):  # later events of a watch name no columns
        for row in table["rows"]:
            row["cells"] = [
                "<age>" if isinstance(c, str) and re.match(r"^\d{1,3}s$", c) else c for c in row.get("cells") or []
            ]
        return table
    at = [i for i, c in enumerate(table["columnDefinitions"]) if c.get("name") in AGE_COLUMNS]
    for row in table["rows"]:
        cells = row.get("cells", [])
        # a row may carry one more cell than there are columns, and it is an age (IPAddress)
        for i in at + list(range(len(table["columnDefinitions"]), len(cells))):
            if i < len(cells) and isinstance(cells[i], str):
                cells[i] = AGE.sub("<age>", cells[i])
    return table


def clean(text: str, names: Names) -> str:
    for real, mark in names:
        text = text.replace(real, mark)
    text = UUID.sub("<uid>", text)
    if clean.controllers:
        text = SCHEDULED.sub(lambda m: time.strftime("<%m-%d %H:%M>", time.gmtime(60 * int(m[0]))), text)
        text = RANDOM.sub(lambda m: "-<hash>" if m.group(1) else "-<random>", text)
    text = TIME.sub("<time>", text)
    text = ACCESS.sub("kube-api-access-<random>", text)
    text = PORT.sub("<port>", ADDRESS.sub("<address>", JWT.sub("<jwt>", text)))
    text = re.sub(
        r"((?:resource ?[vV]ersion|ResourceVersion)(?: in (?:record|precondition|object meta))?[^0-9a-zA-Z]{1,8})\d+",
        r"\1<rv>",
        text,
    )
    text = re.sub(r"(too old resource version: (?:\d+|<rv>)) \(\d+\)", r"\1 (<rv>)", text)
    text = re.sub(r"\b(revision[=:] ?)\d+", r"\1<rv>", text)
    return re.sub(r"(, current: )\d+", r"\1<rv>", text)


clean.controllers = False  # set for cases in which controllers act


def pluck(value: Any, path: str) -> None:
    """Remove a dotted path ('*' matches every list item or key); returns nothing."""
    head, _, rest = path.partition(".")
    targets = []
    if isinstance(value, list):
        targets = range(len(value)) if head == "*" else [int(head)] if head.isdigit() and int(head) < len(value) else []
    elif isinstance(value, dict):
        targets = list(value) if head == "*" else [head] if head in value else []
    for t in targets:
        if rest:
            pluck(value[t], rest)
        else:
            value[t] = "<ignored>"


def pick(value: Any, path: str) -> Any:
    head, _, rest = path.partition(".")
    if head == "*":
        items = value if isinstance(value, list) else list(value.values()) if isinstance(value, dict) else []
        return [pick(v, rest) if rest else v for v in items]
    if isinstance(value, list):
        value = value[int(head)] if head.isdigit() and int(head) < len(value) else None
    else:
        value = value.get(head) if isinstance(value, dict) else None
    return pick(value, rest) if rest and value is not None else value


def comparable(step: Object, answer: Object) -> Object:
    answer = copy.deepcopy(answer)
    answer["headers"] = {
        k: v for k, v in answer["headers"].items() if k in step.get("headers_compared", ["Content-Type", "Warning"])
    }
    for path in step.get("ignore", []):
        pluck(answer["answer"], path)
    if "only" in step:
        answer["answer"] = {p: pick(answer["answer"], p) for p in step["only"]}
    return answer


def unordered(value: Any) -> Any:
    """Sorts the causes of an error, whose order is random upstream, and leaves them out of the message."""
    if isinstance(value, list):
        return [unordered(v) for v in value]
    if not isinstance(value, dict):
        return value
    value = {k: unordered(v) for k, v in value.items()}
    causes = (
        (value.get("details") or {}).get("causes")
        if value.get("kind") == "Status" and isinstance(value.get("details"), dict)
        else None
    )
    if isinstance(causes, list) and len(causes) > 1:
        value["details"]["causes"] = sorted(causes, key=lambda c: json.dumps(c, sort_keys=True))
        if isinstance(value.get("message"), str):
            value["message"] = re.sub(r"\[.*\]", "[<causes>]", value["message"], flags=re.S)
    return value


def differences(want: Any, got: Any, at: str = "") -> Iterator[str]:
    if isinstance(want, dict) and isinstance(got, dict):
        for k in sorted(set(want) | set(got)):
            here = f"{at}.{k}" if at else k
            if k not in got:
                yield f"{here}: missing, want {json.dumps(want[k])[:160]}"
            elif k not in want:
                yield f"{here}: unexpected {json.dumps(got[k])[:160]}"
            else:
                yield from differences(want[k], got[k], here)
    elif isinstance(want, list) and isinstance(got, list):
        if len(want) != len(got):
            yield f"{at}: {len(got)} items, want {len(want)}"
        for i, (w, g) in enumerate(zip(want, got, strict=False)):
            yield from differences(w, g, f"{at}.{i}")
    elif want != got:
        yield f"{at}: got {json.dumps(got)[:200]}, want {json.dumps(want)[:200]}"
