"""Results of test programs, as the lines of Rust's test harness that `make test-full` counts.

The rules for skips are those of `tests/requirements`. Shell scripts report one with `outcome.py NAME REQUIREMENT`.
"""

import os
import sys


def report(name: str, passed: bool) -> bool:
    """Prints the result of a test, and returns it."""
    print(f"test {name} ... {'ok' if passed else 'FAILED'}", flush=True)
    return passed


def skip(name: str, requirement: str) -> bool:
    """Reports a test whose requirement is missing; returns whether that is allowed."""
    if os.environ.get("CI") == "true":
        print(f"error: {name} needs {requirement}, and CI=true allows no skips")
        return report(name, False)
    print(f"SKIPPED {name}: needs {requirement}")
    return report(name, True)


if __name__ == "__main__":
    sys.exit(0 if skip(*sys.argv[1:]) else 1)
