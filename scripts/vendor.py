#!/usr/bin/env python3
"""Copies the dashboard's libraries from their npm releases, as web/vendor/manifest.json lists them.

    scripts/vendor.py               copies all libraries again, at their pinned versions
    scripts/vendor.py uplot@1.6.32  changes the version of one
    scripts/vendor.py --check       compares the files with the manifest; needs neither npm nor a network

A file is the release's own, except for its `replace` entries: browsers resolve no bare import names.
"""

import argparse
import hashlib
import json
import pathlib
import subprocess
import sys
import tarfile
import tempfile
from typing import Any
from xml.etree import ElementTree

VENDOR = pathlib.Path(__file__).resolve().parent.parent / "addons/dashboard/web/vendor"
MANIFEST = "manifest.json"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("packages", nargs="*", metavar="PACKAGE[@VERSION]")
    parser.add_argument("--check", action="store_true")
    arguments = parser.parse_args()
    if not arguments.check:
        manifest = json.loads((VENDOR / MANIFEST).read_text())
        for wanted in arguments.packages or list(manifest):
            name, version = wanted.rsplit("@", 1) if "@" in wanted[1:] else (wanted, None)
            if name not in manifest:
                sys.exit(f"{name} is not in {VENDOR / MANIFEST}")
            update(name, version or manifest[name]["version"], manifest[name])
            (VENDOR / MANIFEST).write_text(json.dumps(manifest, indent=2) + "\n")
    sys.exit("\n".join(differences(VENDOR)) or None)


def differences(vendor: pathlib.Path) -> list[str]:
    """Lists the files that are missing, changed, or unknown to the manifest."""
    manifest = json.loads((vendor / MANIFEST).read_text())
    pinned = {path: file.get("sha256") for library in manifest.values() for path, file in library["files"].items()}
    found = {str(path.relative_to(vendor)): sha256(path.read_bytes()) for path in vendor.rglob("*") if path.is_file()}
    del found[MANIFEST]
    return sorted(
        [f"{path}: missing" for path in pinned if path not in found]
        + [f"{path}: not in the manifest" for path in found if path not in pinned]
        + [f"{path}: checksum differs" for path in found if path in pinned and found[path] != pinned[path]]
    )


def update(name: str, version: str, library: dict[str, Any]) -> None:
    """Writes the files of a library, and their checksums into its entry."""
    checksum, release = download(name, version)
    package = json.loads(release["package.json"])
    if package["version"] == library["version"] and library.get("sha256", checksum) != checksum:
        sys.exit(f"{name} {version}: the release differs from the pinned one")
    try:
        contents = {path: content(file, release) for path, file in library["files"].items()}
    except KeyError as missing:
        sys.exit(f"{name} {version}: the release has no {missing}")
    library.update(version=package["version"], licence=package["license"], sha256=checksum)
    for path, data in contents.items():
        (VENDOR / path).parent.mkdir(parents=True, exist_ok=True)
        (VENDOR / path).write_bytes(data)
        library["files"][path]["sha256"] = sha256(data)


def download(name: str, version: str) -> tuple[str, dict[str, bytes]]:
    """Returns the checksum of a release and its files."""
    with tempfile.TemporaryDirectory() as folder:
        command = ["npm", "pack", "--loglevel=error", "--ignore-scripts", f"{name}@{version}"]
        if subprocess.run(command, cwd=folder, check=False, stdout=subprocess.DEVNULL).returncode:
            sys.exit(f"{name} {version}: npm could not download the release")
        (path,) = pathlib.Path(folder).glob("*.tgz")
        with tarfile.open(path) as archive:
            opened = ((member.name.partition("/")[2], archive.extractfile(member)) for member in archive)
            return sha256(path.read_bytes()), {inner: file.read() for inner, file in opened if file}


def content(file: dict[str, Any], release: dict[str, bytes]) -> bytes:
    if "icons" in file:
        return icon_module(file["icons"], release)
    data = release[file["from"]]
    for old, new in file.get("replace", {}).items():
        if old.encode() not in data:
            raise KeyError(f"{old} in {file['from']}")
        data = data.replace(old.encode(), new.encode())
    return data


def icon_module(names: list[str], release: dict[str, bytes]) -> bytes:
    """Collects the shapes of the icons in use: the whole set is larger than the first view."""
    lines = ["/** @type {Record<string, [string, Record<string, string>][]>} */", "export const ICONS = {"]
    for name in sorted(set(names)):
        drawing = ElementTree.fromstring(release[f"icons/{name}.svg"])
        shapes = [[shape.tag.rpartition("}")[2], shape.attrib] for shape in drawing]
        lines.append(f'"{name}":{json.dumps(shapes, separators=(",", ":"))},')
    return "\n".join([*lines, "};", ""]).encode()


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


if __name__ == "__main__":
    main()
