"""The stages of `make test` and `make test-full`."""

import os
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

import lints
from programs import ROOT, TARGET, Program, check
from results import Result, total

PROCESSORS = len(os.sched_getaffinity(0))
BINARY = str(TARGET / "debug/trireme")
SUITE = "suite/cluster"
SLOW = "slow::"
# The suite itself limits how many clusters run at once.
SUITE_THREADS = "--test-threads=12"


@dataclass(frozen=True)
class Selection:
    """Rust's test programs, and a part of the names of the tests to run; `None` selects all but the slow ones."""

    programs: list[Program]
    only: str | None

    def filter(self) -> list[str]:
        return self.only.split() if self.only else ["--skip", SLOW]

    def named(self, name: str) -> Program:
        return next(program for program in self.programs if program.name == name)


def tidy(tests: Selection) -> Result:
    return total(program.run(minutes=10, live=False) for program in tests.programs if program.name.startswith("tidy"))


def unit(tests: Selection) -> Result:
    def run(program: Program) -> Result:
        return program.run(f"--test-threads={PROCESSORS + 1}", *tests.filter(), minutes=20, live=False)

    programs = [one for one in tests.programs if one.name != SUITE and not one.name.startswith("tidy")]
    # Large programs tend to take longest. Many tests wait for elections or the disk, so two programs run at once.
    programs.sort(key=lambda program: program.path.stat().st_size, reverse=True)
    with ThreadPoolExecutor(2) as pool:
        return total(pool.map(run, programs))


def scripts(_: Selection) -> Result:
    return check("tests/scripts", sys.executable, "-m", "unittest", "discover", "--buffer", "tests/scripts")


def suite(tests: Selection) -> Result:
    return tests.named(SUITE).run(SUITE_THREADS, *tests.filter(), minutes=240 if tests.only else 30)


def oracles(_: Selection) -> Result:
    programs = ["etcd", "kube-apiserver", "kubectl", "sample-device-plugin", "dra-test-driver"]
    return check("oracles", ROOT / "tests/oracles/build.sh", *programs, needs="go")


def seeds(tests: Selection) -> Result:
    simulation = replace(tests.named("simulation/seeds"), environment={"SEEDS": os.environ.get("SEEDS", "500")})
    return simulation.run("--nocapture", minutes=240)


def script(name: str, path: str, *arguments: str) -> Result:
    return Program(name, ROOT / path, environment={"TRIREME": BINARY}).run(*arguments, minutes=360)


def dashboard(*arguments: str) -> Result:
    program = Program("dashboard/browser", ROOT / "tests/dashboard/run.py", environment={"TRIREME": BINARY})
    return program.run(*arguments, minutes=60 if arguments else 15)


Stage = Callable[[Selection], Result]
QUICK: dict[str, Stage] = {
    "lints": lambda _: lints.run(),
    "tidy": tidy,
    "unit": unit,
    "scripts": scripts,
    "suite": suite,
    "dashboard": lambda tests: dashboard(*(tests.only or "").split()),
}
FULL: dict[str, Stage] = QUICK | {
    "oracles": oracles,
    "slow-unit": lambda tests: unit(replace(tests, only=SLOW)),
    "slow-suite": lambda tests: suite(replace(tests, only=SLOW)),
    "slow-dashboard": lambda _: dashboard("--slow"),
    "seeds": seeds,
    "recordings": lambda _: script("recordings", "scripts/transcripts.sh", BINARY),
    "clients": lambda _: script("clients", "tests/clients/run.py", "--skip", "vm", "--skip", "conformance"),
    "vm": lambda _: script("vm", "tests/clients/run.py", "vm"),
    "conformance": lambda _: script("conformance", "tests/clients/run.py", "conformance"),
}
