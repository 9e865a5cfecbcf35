#!/usr/bin/env python3
"""Prints the linker's order of functions: order_functions.py LLVM-PROFDATA RAW-PROFILE...

Each raw profile is of one process. Functions that the same processes have run are neighbours, so that a process maps
few pages with code that it doesn't need. Functions that never ran are left out, which puts them last.
"""

import subprocess
import sys
from collections import defaultdict


def functions(profdata: str, profile: str) -> set[str]:
    """Symbols of the functions that a process has run; none if its file is incomplete."""
    shown = subprocess.run([profdata, 'show', '--covered', profile], check=False, capture_output=True, text=True)
    if shown.returncode != 0:
        return set()
    # The names of local functions start with their file.
    return {name.rpartition(';')[2] for name in shown.stdout.split()}


def main() -> None:
    profdata, *profiles = sys.argv[1:]
    # Processes with few functions first: they would suffer most from gaps.
    processes = sorted((functions(profdata, profile) for profile in profiles), key=len)
    users: defaultdict[str, list[int]] = defaultdict(list)
    for number, names in enumerate(processes):
        for name in names:
            users[name].append(number)
    if not users:
        sys.exit('error: the profiles name no function that has run')
    print('\n'.join(sorted(users, key=lambda name: (users[name], name))))


if __name__ == '__main__':
    main()
