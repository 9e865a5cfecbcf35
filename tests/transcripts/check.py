"""Replays one file for scripts/transcripts.sh: check.py NAME KUBECONFIG KUBECTL OUT.

Fails if a step differs that known-differences.tsv doesn't list. All differences go to a file in the directory OUT.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "clients"))

import outcome  # noqa: E402

# Differences that are printed for a case.
SHOWN = 6


def known_steps(name: str) -> dict[str, tuple[str, ...]]:
    """Steps of a file that may differ, by case, as the prefixes of their differences."""
    lines = (HERE / "known-differences.tsv").read_text().splitlines()
    rows = (line.split("\t") for line in lines if not line.startswith("#"))
    return {
        case: tuple("step " if step == "*" else f"step {step} " for step in steps.split(","))
        for file, case, steps, _reason in rows
        if file == name
    }


def replay(name: str, kubeconfig: str, kubectl: str, log: Path) -> dict[str, list[str]]:
    """Differences of each case; no case if the file could not be replayed."""
    if name.endswith(".session"):
        tool = [str(HERE / "session.py"), "replay", "--jobs=2", f"--kubectl={kubectl}"]
    else:
        tool = [str(HERE / "transcript.py"), "replay", "--show=1000"]
    with tempfile.NamedTemporaryFile() as results, log.open("w") as output:
        command = [sys.executable, *tool, f"--kubeconfig={kubeconfig}", f"--json={results.name}", str(HERE / name)]
        subprocess.run(command, stdout=output, stderr=output)
        return {result["case"]: result["problems"] for result in json.loads(results.read() or "[]")}


def check(name: str, kubeconfig: str, kubectl: str, out: str) -> bool:
    """Prints the new differences of a file; returns whether it ran and has none."""
    log = Path(out, name.replace("/", "-") + ".txt")
    cases, known = replay(name, kubeconfig, kubectl, log), known_steps(name)
    if not cases:
        print(f"{name} did not run:\n{log.read_text()}")
        return False
    failed = 0
    for case, differences in cases.items():
        new = [one for one in differences if not one.startswith(known.get(case, ()))]
        if new:
            failed += 1
            print(f"{name}: {case}", *new[:SHOWN], sep="\n    ")
    for case in known:
        if not cases.get(case):
            print(f"note: {case} is listed in known-differences.tsv, but did not differ")
    equal = sum(not differences for differences in cases.values())
    print(f"{name}: {equal} cases as recorded, {len(cases) - equal - failed} with known differences, {failed} with new")
    return not failed


if __name__ == "__main__":
    sys.exit(0 if outcome.report(sys.argv[1], check(*sys.argv[1:])) else 1)
