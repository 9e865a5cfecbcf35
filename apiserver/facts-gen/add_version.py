#!/usr/bin/env python3
"""Adds a group version that upstream doesn't serve by default to the input of `make facts`.

    add_version.py GROUP/VERSION TYPES.GO

kubectl must reach a new kube-apiserver that serves it (tests/oracles/reference-cluster.sh). TYPES.GO is the version's
file in the module k8s.io/api. Then run `make facts`, and delete the four documents from data/ again.
"""

import gzip
import json
import re
import struct
import subprocess
import sys
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

DATA = Path(__file__).resolve().parent / "data"
FACTS = DATA.parents[1] / "api/src/facts"
PACKAGES = {"metav1": "io.k8s.apimachinery.pkg.apis.meta.v1", "apiv1": "io.k8s.api.core.v1"}
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
DISCOVERY = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"


def read(path: Path) -> Any:
    return json.loads(gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes())


def write(name: str, value: Any) -> None:
    if name.endswith(".gz"):
        (DATA / name).write_bytes(gzip.compress(json.dumps(value, separators=(",", ":")).encode(), mtime=0))
    else:
        (DATA / name).write_text(json.dumps(value, indent=1, sort_keys=True) + "\n")


def without_prose(value: Any) -> Any:
    if isinstance(value, dict):
        return {k: without_prose(v) for k, v in value.items() if not (k == "description" and isinstance(v, str))}
    return [without_prose(item) for item in value] if isinstance(value, list) else value


def field(package: str, declaration: str, tag: str) -> dict[str, Any]:
    go = declaration.split()[-1]
    tags = dict(re.findall(r'(\w+):"([^"]*)"', tag))
    name, _, omit = tags.pop("json").partition(",")
    prefix, _, short = go.lstrip("[]*").rpartition(".")
    wire, number = tags.pop("protobuf", ",0").split(",")[:2]
    facts = {
        "number": int(number),
        "wire": wire,
        "type": short if short.islower() else f"{PACKAGES[prefix] if prefix else package}.{short}",
        "shape": go.startswith("[]") and "list",
        "pointer": go.startswith("*"),
        "omit": omit,
        "inline": not name,
    }
    return {"json": name, **{key: value for key, value in facts.items() if value}, **tags}


def add_types(version: str, kinds: list[str], source: str) -> None:
    package = f"io.k8s.api.{version.split('.')[0]}.{version.split('/')[1]}"
    source = re.sub(r"//.*", "", source)
    declared: dict[str, Any] = {f"{package}.{n}": {"kind": "string"} for n in re.findall(r"type (\w+) string", source)}
    for name, body in re.findall(r"type (\w+) struct ?\{(.*?)\}", source, re.S):
        fields = [field(package, *found) for found in re.findall(r"(.+)`(.+)`", body)]
        declared[f"{package}.{name}"] = {"kind": "struct", "fields": fields}
    known = read(DATA / "types-1.37.json.gz")
    added = {f"{version} {kind}{end}": f"{package}.{kind}{end}" for kind in kinds for end in ("", "List")}
    known["kinds"] |= added
    wanted = list(added.values())
    while wanted:
        if (name := wanted.pop()) in declared:
            known["types"][name] = declared.pop(name)
            wanted += [one["type"] for one in known["types"][name].get("fields", [])]
    write("types-1.37.json.gz", known)


def add_openapi(version: str, get: Callable[..., Any]) -> None:
    documents, rest = {}, (FACTS / "openapi-v3.bin").read_bytes()
    while rest:
        path, text = struct.unpack("<HI", rest[:6])
        documents[rest[6 : 6 + path].decode()] = json.loads(gzip.decompress(rest[6 + path :][:text]))
        rest = rest[6 + path + text :]
    write("openapi-v3-1.37.json.gz", documents | {f"apis/{version}": get(f"/openapi/v3/apis/{version}")})
    merged, served = read(FACTS / "openapi-v2.json.gz"), get("/openapi/v2")
    for part in ("paths", "definitions", "parameters"):
        merged[part] = served[part] | merged[part]
    write("openapi-v2-1.37.json.gz", merged)


def add_bootstrap_objects(get: Callable[..., Any]) -> None:
    lists = read(FACTS / "bootstrap.json.gz")
    for path in [path for path in lists if path.endswith(("clusterroles", "clusterrolebindings", "apiservices"))]:
        lists[path] = get(path)["items"]
        for item in lists[path]:
            item["metadata"] = {k: v for k, v in item["metadata"].items() if k in ("name", "labels", "annotations")}
    write("bootstrap-1.37.json", lists)


def main(version: str, types: str) -> None:
    proxy = subprocess.Popen(["kubectl", "proxy", "--port=0"], stdout=subprocess.PIPE, text=True)
    assert proxy.stdout
    address = proxy.stdout.readline().split()[-1]

    def get(path: str, accept: str = "application/json") -> Any:
        with urllib.request.urlopen(urllib.request.Request(f"http://{address}{path}", None, {"Accept": accept})) as got:
            return without_prose(json.load(got))

    try:
        resources = [one for one in get(f"/apis/{version}")["resources"] if "/" not in one["name"]]
        add_types(version, [one["kind"] for one in resources], Path(types).read_text())
        paths = [f"/apis/{version}/{one['name']}" for one in resources]
        columns = {path: get(path, TABLE)["columnDefinitions"] for path in paths}
        write("table-columns-1.37.json", read(DATA / "table-columns-1.37.json") | columns)
        write("discovery-1.37.json", {path: get(path, DISCOVERY) for path in ("/api", "/apis")})
        add_openapi(version, get)
        add_bootstrap_objects(get)
    finally:
        proxy.terminate()


if __name__ == "__main__":
    main(*sys.argv[1:])
