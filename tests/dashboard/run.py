#!/usr/bin/env python3
"""Runs the dashboard's tests in headless Chromium, on one real cluster. Reports them like Rust's test harness."""

import argparse
import contextlib
import ctypes
import importlib.util
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "clients"))

import outcome  # noqa: E402
from cluster import missing_programs  # noqa: E402

TARGET = Path(os.environ.get("CARGO_TARGET_DIR", Path.home() / ".cache/trireme/target")).resolve()
# The virtual environment that scripts/setup.sh creates.
PLAYWRIGHT = Path(os.environ.get("TOOLS", TARGET / "tools")) / "playwright"
CLONE_NEWNET = 0x40000000


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="run the tests whose names contain one of these, slow ones too")
    parser.add_argument("--slow", action="store_true", help="run only the slow tests")
    parser.add_argument("--binary", default=os.environ.get("TRIREME", str(TARGET / "debug/trireme")))
    parser.add_argument("--cluster", metavar="DIR", help="use this running `trireme dev`; skips disruptive tests")
    parser.add_argument("--web-dir", metavar="DIR", help="serve the page from here, not from the binary")
    parser.add_argument("--timeout", type=float, default=60, metavar="SECONDS", help="limit of each wait")
    parser.add_argument("--screenshots", type=Path, metavar="DIR", help="save the screenshots that tests offer")
    parser.add_argument("--failures", type=Path, default=TARGET / "test-logs/dashboard", metavar="DIR",
                        help="directory for the screenshots and logs of failed tests")
    return parser.parse_args()


def flatten(suite):
    for test in suite:
        yield from flatten(test) if isinstance(test, unittest.TestSuite) else [test]


def is_marked(test, mark):
    return any(getattr(holder, mark, False) for holder in (test, getattr(test, test._testMethodName)))


def select(options):
    """Tests to run, the disruptive ones last. A module that can't be imported appears as a failing test."""
    tests = list(flatten(unittest.TestLoader().discover(str(HERE))))
    if options.names:
        tests = [test for test in tests if any(name in test.id() for name in options.names)]
    if options.slow or not options.names:
        tests = [test for test in tests if is_marked(test, "is_slow") == options.slow]
    return sorted(tests, key=lambda test: is_marked(test, "is_disruptive"))


def run_test(test, options):
    if options.cluster and is_marked(test, "is_disruptive"):
        return outcome.skip(test.id(), "a cluster of its own")
    result, start = unittest.TestResult(), time.monotonic()
    test.run(result)
    for failed, trace in result.errors + result.failures:
        print(f"---- {failed.id()}\n{trace}")
    if result.skipped and result.wasSuccessful():
        return outcome.skip(test.id(), result.skipped[0][1])
    verdict = "ok" if result.wasSuccessful() else "FAILED"
    print(f"test {test.id()} ... {verdict} ({time.monotonic() - start:.1f} s)", flush=True)
    return result.wasSuccessful()


def interrupt(cluster, directory):
    """Exits without unwinding: Playwright hangs after an exception in its event loop. The browser ends with us."""
    cluster.__exit__()
    shutil.rmtree(directory, ignore_errors=True)
    os.write(sys.stderr.fileno(), b"interrupted\n")
    os._exit(1)


def isolate_network():
    """Chromium aborts its requests when the machine gets a new address, also from another cluster or by IPv6."""
    # Python has `os.unshare` from 3.12 on.
    if ctypes.CDLL(None).unshare(CLONE_NEWNET):
        return False
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with contextlib.suppress(FileNotFoundError):
        Path("/proc/sys/net/ipv6/conf/default/disable_ipv6").write_text("1")
    return True


def main():
    options = parse_options()
    python = PLAYWRIGHT / "bin/python"
    if python.exists() and Path(sys.prefix).resolve() != PLAYWRIGHT.resolve():
        os.execv(python, [str(python), *sys.argv])
    missing = missing_programs("chromium", "kubectl", "runc", "nft", "ip", "busybox")
    if missing or not importlib.util.find_spec("playwright"):
        return outcome.skip("browser", missing or "Playwright")
    import harness

    tests = select(options)
    if not tests:
        sys.exit("error: no test matches")
    if not options.cluster and not isolate_network():
        return outcome.skip("browser", "the right to create network namespaces")
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="dashboard-", ignore_cleanup_errors=True))
        cluster = harness.start(stack, options, directory)
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda *_: interrupt(cluster, directory))
        passed = [run_test(test, options) for test in tests]
        if not all(passed) and not options.cluster:
            shutil.copytree(Path(cluster.directory, "logs"), options.failures / "cluster", dirs_exist_ok=True)
    print(f"test result: {'ok' if all(passed) else 'FAILED'}. {sum(passed)} passed; {passed.count(False)} failed")
    return all(passed)


if __name__ == "__main__":
    try:
        sys.exit(0 if main() else 1)
    except KeyboardInterrupt:
        sys.exit("interrupted")
