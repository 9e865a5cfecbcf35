#!/usr/bin/env python3
"""Record what an API server answers, and replay it against another one.

    transcript.py record --server URL --token T|--cert C --key K  cases/*.yaml  --out DIR
    transcript.py replay --kubeconfig FILE  DIR|FILE...  [--only SUBSTR] [--show N] [--json OUT]

A case is a list of steps that run in a namespace of its own, which is made for it and deleted after it. Placeholders in
paths, headers and bodies: {ns} the namespace, {case} a name unique to the case (for cluster-scoped objects), {rv},
{rv1}, {continue}, {uid}: resourceVersion, items' first resourceVersion, continue token and uid of the latest answer
that had one (save: NAME keeps them as {NAME.rv}, {NAME.uid}, {NAME.continue}).

A step: do "METHOD /path?query", optional body (object) or raw (string), type (content type), accept, as (impersonated
user), groups, wait (seconds before it), events (a watch: read this many events, or until timeoutSeconds), eventually
(seconds: controllers act; ask until the answer is the wanted one), ignore (dotted paths whose values are not compared),
only (dotted paths: compare nothing else), status_only, headers_compared (default Content-Type, Warning; kept are also
ETag, Location, Allow, Retry-After, Content-Encoding, Cache-Control), {etag} the latest ETag.

Answers are normalised before they are stored and before they are compared: uids, revisions, times, addresses from
pools, random suffixes (in cases with eventually also those that controllers choose, and managedFields are left out) and
tokens become <marks>; the same normalisation runs on both sides. Several causes of one error are compared as a set.
Needs only the standard library (record: PyYAML).
"""

import argparse
import base64
import hashlib
import http.client
import json
import lzma
import os
import re
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.parse
from collections.abc import Iterator
from typing import Any, Self

from answers import NO_EFFECT, Names, Object, clean, comparable, differences, normalise, unordered

# Status, headers and body.
Response = tuple[int, Object, Any]


class Server:
    def __init__(self, url: str, token: str | None = None, cert: str | None = None, key: str | None = None) -> None:
        self.url = urllib.parse.urlparse(url)
        self.headers = {"Authorization": "Bearer " + token} if token else {}
        self.ctx = None
        if self.url.scheme == "https":
            self.ctx = ssl._create_unverified_context()
            if cert:
                self.ctx.load_cert_chain(cert, key)
        self.conn = None

    @classmethod
    def from_kubeconfig(cls, path: str) -> Self:
        try:
            with open(path) as file:
                cfg = json.load(file)
        except ValueError:  # YAML
            cfg = json.loads(
                subprocess.check_output(["kubectl", "--kubeconfig", path, "config", "view", "--raw", "-o", "json"])
            )
        ctx = next(c["context"] for c in cfg["contexts"] if c["name"] == cfg["current-context"])
        cluster = next(c["cluster"] for c in cfg["clusters"] if c["name"] == ctx["cluster"])
        user = next(u["user"] for u in cfg["users"] if u["name"] == ctx["user"])
        files = []
        for field in ("client-certificate", "client-key"):
            if field + "-data" in user:
                f = tempfile.NamedTemporaryFile(delete=False)
                f.write(base64.b64decode(user[field + "-data"]))
                f.close()
                files.append(f.name)
            elif field in user:
                files.append(os.path.join(os.path.dirname(os.path.abspath(path)), user[field]))
        return cls(cluster["server"], user.get("token"), *(files or [None, None]))

    def connect(self, timeout: float = 30) -> http.client.HTTPConnection:
        if self.url.scheme == "https":
            return http.client.HTTPSConnection(
                self.url.hostname, self.url.port or 443, context=self.ctx, timeout=timeout
            )
        return http.client.HTTPConnection(self.url.hostname, self.url.port or 80, timeout=timeout)

    def call(
        self, method: str, path: str, body: str | bytes | None = None, headers: Object | None = None, events: int = 0
    ) -> Response:
        body = body.encode() if isinstance(body, str) else body
        for attempt in (0, 1):
            conn = self.connect() if events or not self.conn else self.conn
            try:
                conn.putrequest(method, path, skip_accept_encoding=True)
                for name, value in {**self.headers, **(headers or {})}.items():
                    for one in value if isinstance(value, list) else [value]:
                        conn.putheader(name, one)
                if body is not None or method in ("POST", "PUT", "PATCH"):
                    conn.putheader("Content-Length", str(len(body or b"")))
                conn.endheaders(body)
                resp = conn.getresponse()
                break
            except (http.client.HTTPException, ConnectionError, BrokenPipeError):
                conn.close()
                self.conn = None
                if attempt or events:
                    raise
        kind = resp.headers.get("Content-Type", "")
        kept = {
            h: resp.headers[h]
            for h in (
                "Content-Type",
                "Location",
                "WWW-Authenticate",
                "Allow",
                "Retry-After",
                "ETag",
                "Content-Encoding",
                "Cache-Control",
            )
            if resp.headers.get(h)
        }
        if warnings := [one for one in resp.headers.get_all("Warning", []) if NO_EFFECT not in one]:
            kept["Warning"] = sorted(warnings)
        if events and resp.status == 200:
            out = []
            try:
                for line in resp:
                    if line.strip():
                        out.append(json.loads(line))
                    if len(out) >= events:
                        break
            except (TimeoutError, OSError):
                pass
            conn.close()
            return resp.status, kept, out
        data = resp.read()
        if events:
            conn.close()
        else:
            self.conn = conn
        text = data.decode("utf-8", "replace") if "protobuf" not in kind else base64.b64encode(data).decode()
        if "json" in kind and data:
            try:
                return resp.status, kept, json.loads(data)
            except ValueError:
                pass
        return resp.status, kept, text


def settled(
    server: Server, method: str, path: str, body: bytes | None, headers: Object, step: Object, names: Names
) -> Response:
    """Repeats a request until its answer is stable for two seconds (record) or is the recorded one (replay)."""
    limit, changed, last = time.time() + step["eventually"], time.time(), None
    while True:
        status, kept, got = server.call(method, path, body, headers)
        answer = comparable(
            step, {"status": status, "headers": normalise(kept, names), "answer": normalise(got, names)}
        )
        if "want" in step and not list(differences(unordered(step["want"]), unordered(answer))):
            return status, kept, got
        if answer != last:
            last, changed = answer, time.time()
        if time.time() > limit or ("want" not in step and time.time() - changed > 2):
            return status, kept, got
        time.sleep(0.1)


def run_case(server: Server, case: Object) -> list[Object]:
    tag = hashlib.sha1(f"{case['case']}{time.time_ns()}".encode()).hexdigest()[:8]
    ns, uniq = "t-" + tag, "c-" + tag
    clean.controllers = any(s.get("eventually") for s in case["steps"])
    names = [(ns, "{ns}"), (uniq, "{case}"), (uniq.replace("-", ""), "{case_}"), (tag, "{tag}")]
    saved = {"ns": ns, "case": uniq, "case_": uniq.replace("-", "")}

    def fill(value: Any) -> Any:
        if isinstance(value, str):
            return re.sub(r"\{([a-zA-Z_][\w.]*)\}", lambda m: str(saved.get(m.group(1), m.group(0))), value)
        if isinstance(value, dict):
            return {fill(k): fill(v) for k, v in value.items()}
        if isinstance(value, list):
            return [fill(v) for v in value]
        return value

    server.call(
        "POST",
        "/api/v1/namespaces",
        json.dumps({"metadata": {"name": ns, "labels": {"transcript": tag}}}),
        {"Content-Type": "application/json"},
    )
    if not case.get("bare"):
        server.call(
            "POST",
            f"/api/v1/namespaces/{ns}/serviceaccounts",
            json.dumps({"metadata": {"name": "default"}}),
            {"Content-Type": "application/json"},
        )
    answers = []
    for step in case["steps"]:
        if step.get("wait"):
            time.sleep(step["wait"])
        method, path = fill(step["do"]).split(" ", 1)
        headers = {"Accept": step.get("accept", "application/json"), **fill(step.get("headers", {}))}
        if step.get("as"):
            headers["Impersonate-User"] = fill(step["as"])
        body = None
        if "raw" in step:
            body = fill(step["raw"]).encode()
        elif "body" in step:
            body = json.dumps(fill(step["body"])).encode()
        if body is not None:
            headers["Content-Type"] = step.get("type", "application/json")
        if step.get("groups"):
            headers["Impersonate-Group"] = fill(step["groups"])
        if step.get("eventually"):
            status, kept, got = settled(server, method, path, body, headers, step, names)
        else:
            status, kept, got = server.call(method, path, body, headers, step.get("events", 0))
        if kept.get("ETag"):
            saved["etag"] = kept.pop("ETag") if "ETag" not in step.get("headers_compared", []) else kept["ETag"]
        sample = got[-1].get("object") if isinstance(got, list) and got and isinstance(got[-1], dict) else got
        if isinstance(sample, dict) and isinstance(sample.get("metadata"), dict):
            meta = sample["metadata"]
            fresh = {
                "rv": meta.get("resourceVersion"),
                "uid": meta.get("uid"),
                "continue": urllib.parse.quote(meta.get("continue", "")) or None,
                "name": meta.get("name"),
            }
            items = sample.get("items")
            if items and isinstance(items[0], dict):
                fresh["rv1"] = items[0].get("metadata", {}).get("resourceVersion")
            for k, v in fresh.items():
                if v:
                    saved[k] = v
                    if step.get("save"):
                        saved[f"{step['save']}.{k}"] = v
        if isinstance(got, dict) and isinstance(got.get("status"), dict) and got["status"].get("token"):
            saved["token"] = got["status"]["token"]
        if step.get("generated") and saved.get("name"):
            names.insert(0, (saved["name"], "<generated>"))
        answers.append(
            {
                "status": status,
                "headers": normalise(kept, names),
                "answer": None if step.get("status_only") else normalise(got, names),
            }
        )
    for clean_up in case.get("after", []):
        server.call("DELETE", fill(clean_up), None, {})
    status, _, left = server.call("DELETE", f"/api/v1/namespaces/{ns}", None, {})
    # No namespace controller runs that would remove the finalizer.
    if status == 200 and isinstance(left, dict) and left.get("spec") and not clean.controllers:
        server.call(
            "PUT",
            f"/api/v1/namespaces/{ns}/finalize",
            json.dumps({**left, "spec": {"finalizers": []}}),
            {"Content-Type": "application/json"},
        )
    return answers


def load(paths: list[str]) -> Iterator[Object]:
    for path in paths:
        files = (
            [path]
            if os.path.isfile(path)
            else sorted(os.path.join(d, f) for d, _, fs in os.walk(path) for f in fs if f.endswith(".json.xz"))
        )
        for f in files:
            yield from json.load(lzma.open(f))


def main() -> None:
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    sub = p.add_subparsers(dest="verb", required=True)
    for verb in ("record", "replay"):
        q = sub.add_parser(verb)
        q.add_argument("paths", nargs="+")
        q.add_argument("--kubeconfig")
        q.add_argument("--server")
        q.add_argument("--token")
        q.add_argument("--cert")
        q.add_argument("--key")
        q.add_argument("--only", default="")
        q.add_argument("--out")
        q.add_argument("--show", type=int, default=5)
        q.add_argument("--json")
    a = p.parse_args()
    server = Server.from_kubeconfig(a.kubeconfig) if a.kubeconfig else Server(a.server, a.token, a.cert, a.key)
    if a.verb == "record":
        import yaml

        for path in a.paths:
            cases = [c for c in yaml.safe_load(open(path)) if a.only in c["case"]]
            for case in cases:
                try:
                    for step, answer in zip(case["steps"], run_case(server, case), strict=False):
                        step["want"] = comparable(step, answer)
                except Exception as e:
                    print(f"not recorded: {case['case']}: {type(e).__name__}: {e}", file=sys.stderr)
                    case["steps"] = []
            cases = [c for c in cases if c["steps"]]
            out = os.path.join(a.out, os.path.splitext(os.path.basename(path))[0] + ".json.xz")
            with lzma.open(out, "wt", encoding="utf-8") as f:
                f.write("[\n" + ",\n".join(json.dumps(c, ensure_ascii=False) for c in cases) + "\n]\n")
            print(f"{out}: {len(cases)} cases, {sum(len(c['steps']) for c in cases)} steps")
        return
    passed, failed, results = 0, 0, []
    for case in load(a.paths):
        if a.only not in case["case"]:
            continue
        problems = []
        try:
            for i, (step, answer) in enumerate(zip(case["steps"], run_case(server, case), strict=False)):
                problems += [
                    f"step {i} {step['do']}: {d}"
                    for d in differences(unordered(step["want"]), unordered(comparable(step, answer)))
                ]
        except Exception as e:  # a server that hangs up or times out fails the case, not the run
            problems.append(f"{type(e).__name__}: {e}")
        passed, failed = passed + (not problems), failed + bool(problems)
        results.append({"case": case["case"], "problems": problems})
        if problems:
            print("FAIL", case["case"])
            for line in problems[: a.show]:
                print("    ", line)
    if a.json:
        with open(a.json, "w") as file:
            json.dump(results, file, indent=1)
    print(f"{passed} passed, {failed} failed")
    sys.exit(1 if failed or not passed else 0)


if __name__ == "__main__":
    main()
