"""Formatter, linters and type checker for Rust, Python, shell and JavaScript."""

import os
from pathlib import Path

from programs import ROOT, TARGET, check
from results import Result, total


def scripts(suffix: str) -> list[str]:
    """Paths of the scripts to check. Git isn't asked: the checkout may come from an archive."""
    found: set[str] = set()
    for directory, children, names in os.walk(ROOT):
        children[:] = [name for name in children if not name.startswith(".") and name not in ("target", "dist")]
        found |= {str(Path(directory, name).relative_to(ROOT)) for name in names if name.endswith(suffix)}
    return sorted(found - set((ROOT / "scripts/unlinted.txt").read_text().splitlines()))


def run() -> Result:
    python = scripts(".py")
    typed = [path for path in python if not path.startswith("tests/")]
    return total(
        [
            check("rustfmt", "make", "--silent", "fmt"),
            check("ruff", "ruff", "check", "--quiet", "--no-cache", *python),
            check("mypy", "mypy", "--strict", "--no-error-summary", "--cache-dir", TARGET / "mypy", *typed),
            check("shellcheck", "shellcheck", ".ci/run", *scripts(".sh")),
            check("tsc", "tsc", "--project", "addons/dashboard"),
            check("biome", "biome", "ci", "--error-on-warnings", "--colors=off"),
            check("clippy", "make", "--silent", "clippy"),
        ]
    )
