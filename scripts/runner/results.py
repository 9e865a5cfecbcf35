"""Results of test programs: parsing of their output, and the closing summary."""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field

TEST = re.compile(r"^test (\S+)(?: - should panic)? \.\.\. (ok|FAILED)\b", re.MULTILINE)
TOTALS = re.compile(r"^test result: \w+\. (\d+) passed; (\d+) failed", re.MULTILINE)
LONG = re.compile(r"test (\S+) has been running for over")
# Written by tests/requirements, possibly in the middle of another test's line.
SKIP = re.compile(r"SKIPPED (\S+): needs (.+)")


@dataclass
class Result:
    """Tests and checks by outcome. `skipped` maps a name to its missing requirement."""

    passed: int = 0
    failed: list[str] = field(default_factory=list)
    skipped: dict[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        return f"{self.passed} passed, {len(self.failed)} failed, {len(self.skipped)} skipped"


def total(results: Iterable[Result]) -> Result:
    whole = Result()
    for result in results:
        whole.passed += result.passed
        whole.failed += result.failed
        whole.skipped |= result.skipped
    return whole


def parse(program: str, output: str, exit_code: int) -> Result:
    """Reads the format of Rust's test harness, in which a skipped test appears as passed."""
    tests = TEST.findall(output)
    failed = [f"{program} {name}" for name, outcome in tests if outcome == "FAILED"]
    passed = len(tests) - len(failed)
    # Closing totals are exact even if other output has split a test's line.
    if totals := TOTALS.match(output.rstrip().rpartition("\n")[2]):
        passed = int(totals[1])
        failed += [f"{program} (see its output)"] * (int(totals[2]) - len(failed))
    elif exit_code != 0:
        ended = {name for name, _ in tests}
        failed += [f"{program} {name} (did not end)" for name in LONG.findall(output) if name not in ended]
    if exit_code != 0 and not failed:
        failed = [f"{program} (exit code {exit_code})"]
    skipped = {f"{program} {name}": need for name, need in SKIP.findall(output)}
    return Result(max(passed - len(skipped), 0), failed, skipped)


def judge(stage: str, result: Result, allow_skips: bool) -> Result:
    """Fails a stage that ran nothing, and skips where they aren't allowed."""
    if result == Result():
        return Result(failed=[f"{stage} (no test ran)"])
    if allow_skips:
        return result
    return Result(result.passed, result.failed + [f"{name} (needs {need})" for name, need in result.skipped.items()])


def summary(stages: list[tuple[str, float, Result]]) -> str:
    """Lists skipped and failed tests, then the seconds and counts of each stage, then the closing count."""
    whole = total(result for _, _, result in stages)
    lines = []
    for need in sorted(set(whole.skipped.values())):
        lines += [f"skipped without {need}:"]
        lines += sorted(f"  {name}" for name, missing in whole.skipped.items() if missing == need)
    if whole.failed:
        lines += ["failed:", *(f"  {name}" for name in whole.failed)]
    lines += [f"{name:<14}{seconds:6.0f} s   {result}" for name, seconds, result in stages]
    seconds = sum(seconds for name, seconds, _ in stages if name != "build")
    lines += [f"{'FAILED' if whole.failed else 'ok'}: {whole} in {seconds:.0f} s after the build"]
    return "\n".join(lines)
