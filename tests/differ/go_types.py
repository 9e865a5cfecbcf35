#!/usr/bin/env python3
"""Writes apiserver/api/src/go_text/internal_types.txt: the fields of upstream's internal Go types, in their order.

    go_types.py MODULE-CACHE     such as $(go env GOMODCACHE); go mod download k8s.io/kubernetes@v1.37.2 k8s.io/api@v0.37.2

A line is a type of the registry and its fields: the JSON name, with `=` and the Go name where that isn't the JSON name with
a capital letter. A field that only the internal type has is `-=NAME`; it is null.

Also writes field_order.txt: the JSON names of versioned types that are not declared in the order of their protobuf numbers.
"""
import functools
import pathlib
import re
import sys
from collections.abc import Iterator

from facts import Facts

Structs = dict[str, list[tuple[str, str | None, str | None]]]
VERSION = '37.2'
OUT = pathlib.Path(__file__).resolve().parents[2] / 'apiserver/api/src/go_text/internal_types.txt'


def structs(folder: pathlib.Path) -> Structs:
    """Fields of all structs of a Go package: (Go name, JSON name, embedded type)."""
    found = {}
    for path in sorted(pathlib.Path(folder).glob('types*.go')):
        text = re.sub(r'/\*.*?\*/', '', path.read_text(), flags=re.S)
        for name, body in re.findall(r'^type (\w+) struct \{\n(.*?)^\}', text, flags=re.S | re.M):
            fields = []
            for line in body.splitlines():
                line = re.sub(r'\s*//.*', '', line).strip()
                json = re.search(r'json:"([$\w-]*)', line)
                words = line.split('`')[0].split()
                if len(words) == 1:
                    fields.append((words[0].rpartition('.')[2], json and json[1], words[0]))
                elif words:
                    fields.append((words[0], json and json[1], None))
            found[name] = fields
    return found


def ordered(name: str, internal: Structs, external: Structs) -> Iterator[tuple[str, str]]:
    """JSON names and Go names of a type's fields, with those of embedded structs in their place."""
    tags = {go: json for go, json, embedded in external.get(name, []) if json}
    for go, json, embedded in internal.get(name, []):
        if embedded and embedded.endswith('ObjectMeta'):
            yield 'metadata', 'Metadata'
        elif embedded and json:
            yield json, go
        elif embedded and embedded in internal:
            yield from ordered(embedded, internal, external)
        elif not embedded:
            yield tags.get(go) or json or go[0].lower() + go[1:], go


def write_field_order(root: pathlib.Path) -> None:
    package = functools.cache(structs)
    lines = []
    for ty in Facts().types:
        match = re.fullmatch(r'io\.k8s\.([\w-]+)\.(.+)\.(\w+)', ty.get('n', ''))
        if not match or ty['k'] != 's':
            continue
        module, folder, name = match.groups()
        types = package(root / f'{module}@v0.{VERSION}' / folder.replace('.', '/'))
        numbers = {field['j']: field.get('i', 0) for field in ty.get('f', [])}
        names = [json for json, _ in ordered(name, types, types) if json in numbers]
        if names != sorted(names, key=lambda json: (numbers[json], json)):
            lines.append(f"{ty['n']} {' '.join(names)}\n")
    OUT.with_name('field_order.txt').write_text(''.join(lines))


def folders(group: str, version: str) -> tuple[str, str]:
    """Packages of a group's internal and versioned types."""
    if group == 'apiextensions':
        internal = f'apiextensions-apiserver@v0.{VERSION}/pkg/apis/{group}'
        return internal, f'{internal}/{version}'
    return f'kubernetes@v1.{VERSION}/pkg/apis/{group}', f'api@v0.{VERSION}/{group}/{version}'


def main() -> None:
    root = pathlib.Path(sys.argv[1]) / 'k8s.io'
    write_field_order(root)
    packages = {}
    lines = []
    for ty in Facts().types:
        match = re.fullmatch(r'io\.k8s\.(?:api|apiextensions-apiserver\.pkg\.apis)\.(\w+)\.(v\d(?:beta\d)?)\.(\w+)', ty.get('n', ''))
        if not match or ty['k'] != 's':
            continue
        group, version, name = match.groups()
        if (group, version) not in packages:
            packages[group, version] = tuple(structs(root / folder) for folder in folders(group, version))
        known = {field['j'] for field in ty.get('f', [])}
        fields = [(json if json in known else '-', go) for json, go in ordered(name, *packages[group, version])]
        missing = known - {json for json, _ in fields} - {'apiVersion', 'kind', 'metadata'}
        if missing and fields:
            print(f'{group}.{version}.{name}: no {sorted(missing)}', file=sys.stderr)
        if fields:
            names = [json if go == json[0].upper() + json[1:] else f'{json}={go}' for json, go in fields]
            lines.append(f"{group}.{version}.{name} {' '.join(names)}\n")
    OUT.write_text(''.join(lines))
    print(f'{len(lines)} types, {OUT.stat().st_size} bytes')


if __name__ == '__main__':
    main()
