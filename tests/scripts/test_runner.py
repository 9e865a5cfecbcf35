"""The test runner reports success only for tests that ran."""

import sys
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "scripts/runner"))

from programs import Program, check
from results import Result, judge, summary


def run(script, minutes=1):
    return Program("sample", Path("sh")).run("-c", script, minutes=minutes)


class Runner(unittest.TestCase):
    def test_a_skip_is_not_counted_as_passed_even_inside_another_line(self):
        output = "test a ... SKIPPED b: needs root\nok\ntest b ... ok\n\ntest result: ok. 2 passed; 0 failed;\n"
        self.assertEqual(run(f"echo '{output}'"), Result(1, [], {"sample b": "root"}))

    def test_a_failed_test_is_named(self):
        self.assertEqual(run("echo 'test a ... FAILED\ntest b ... ok'; exit 1"), Result(1, ["sample a"]))

    def test_a_crash_after_passed_tests_fails(self):
        self.assertEqual(run("echo 'test a ... ok'; exit 3"), Result(1, ["sample (exit code 3)"]))

    def test_a_program_that_hangs_fails(self):
        self.assertEqual(run("exec sleep 60", minutes=0.001).failed, ["sample (exit code 124)"])

    def test_a_test_that_hangs_is_named(self):
        long = "".join(f"test {name} has been running for over 60 seconds\n" for name in "ab")
        self.assertEqual(run(f"echo '{long}test a ... ok'; exit 124"), Result(1, ["sample b (did not end)"]))

    def test_a_filter_that_matches_nothing_fails(self):
        nothing = run("echo 'test result: ok. 0 passed; 0 failed;'")
        self.assertEqual(judge("suite", nothing, allow_skips=True).failed, ["suite (no test ran)"])

    def test_a_missing_linter_is_a_skip_that_fails_in_ci(self):
        result = check("lint", "no-such-linter")
        self.assertEqual(judge("lints", result, allow_skips=True), Result(skipped={"lint": "no-such-linter"}))
        self.assertEqual(judge("lints", result, allow_skips=False), Result(failed=["lint (needs no-such-linter)"]))

    def test_the_summary_lists_skips_and_closes_with_one_count(self):
        stages = [("build", 9, Result(1)), ("unit", 2, Result(3, ["a"])), ("suite", 5, Result(4, [], {"b": "root"}))]
        lines = summary(stages).splitlines()
        self.assertEqual(lines[:4], ["skipped without root:", "  b", "failed:", "  a"])
        self.assertEqual(lines[-1], "FAILED: 8 passed, 1 failed, 1 skipped in 7 s after the build")
