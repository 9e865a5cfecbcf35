#!/usr/bin/env python3
"""Prints the licence texts of all bundled libraries without duplicates."""

import collections
import json
import pathlib
import subprocess

NAMES = ("licen", "copying", "notice", "unlicense")
VENDOR = pathlib.Path(__file__).resolve().parent.parent / "addons/dashboard/web/vendor"


def main() -> None:
    command = ["cargo", "metadata", "--locked", "--format-version", "1", "--filter-platform", "x86_64-unknown-linux-gnu"]
    metadata = json.loads(subprocess.run(command, check=True, capture_output=True, text=True).stdout)
    users: dict[str, list[str]] = collections.defaultdict(list)
    for package in metadata["packages"]:
        if package["source"] is None:
            continue
        name = f"{package['name']} {package['version']} ({package['license'] or 'see its text'})"
        folder = pathlib.Path(package["manifest_path"]).parent
        texts = [path for path in sorted(folder.iterdir()) if path.is_file() and path.name.lower().startswith(NAMES)]
        for path in texts:
            users[path.read_text(errors="replace").strip()].append(name)
        if not texts:
            users[f"No licence file; {package['repository'] or 'crates.io'}"].append(name)
    for name, text in dashboard_libraries():
        users[text].append(name)
    for text, names in sorted(users.items(), key=lambda item: item[1]):
        print("\n".join(dict.fromkeys(names)), text, "-" * 80, sep="\n\n")


def dashboard_libraries() -> list[tuple[str, str]]:
    """Returns the name and licence text of each library in the dashboard's page."""
    return [
        (f"{name} {library['version']} ({library['licence']})", (VENDOR / path).read_text().strip())
        for name, library in json.loads((VENDOR / "manifest.json").read_text()).items()
        for path in library["files"]
        if pathlib.Path(path).name.lower().startswith(NAMES)
    ]


if __name__ == "__main__":
    main()
