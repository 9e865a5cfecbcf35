"""Builds the tests, runs all given stages even after a failure, and prints their times and one closing count."""

import argparse
import os
import sys
import time

from programs import build
from results import Result, judge, summary
from stages import FULL, QUICK, Selection

EVERYTHING = ["--workspace", "--bins", "--tests", "--examples"]
SUITE_ALONE = ["-p", "trireme", "-p", "suite", "--bins", "--test", "cluster"]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("stages", nargs="*", metavar="STAGE", help=f"{', '.join(FULL)} [default: up to dashboard]")
    parser.add_argument("--full", action="store_true", help="run all stages by default")
    parser.add_argument("--only", help="in unit, suite and dashboard: the tests whose names contain this, slow too")
    options = parser.parse_args()
    names = options.stages or list(FULL if options.full else QUICK)
    if unknown := [name for name in names if name not in FULL]:
        parser.error(f"unknown stage {unknown[0]}: use {', '.join(FULL)}")

    print("==> build", flush=True)
    start = time.monotonic()
    programs = build(SUITE_ALONE if set(names) <= {"suite", "slow-suite"} else EVERYTHING)
    done = [("build", time.monotonic() - start, Result(failed=["build"]) if programs is None else Result(passed=1))]
    if programs is not None:
        for name in names:
            print(f"==> {name}", flush=True)
            start = time.monotonic()
            result = FULL[name](Selection(programs, options.only))
            done.append((name, time.monotonic() - start, judge(name, result, os.environ.get("CI") != "true")))
    print(f"==> summary\n{summary(done)}")
    return 1 if any(result.failed for _, _, result in done) else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("interrupted")
