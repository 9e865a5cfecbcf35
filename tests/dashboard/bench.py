#!/usr/bin/env python3
"""The browser's side of `make bench BENCH=dashboard`. Takes the flags of run.py, and names of measurements.py."""

import contextlib
import importlib.util
import os
import runpy
import sys
import tempfile
import unittest
from pathlib import Path

# Loaded by its path: the module name `run` belongs to tests/clients.
RUNNER = runpy.run_path(str(Path(__file__).with_name("run.py")))
PLAYWRIGHT = RUNNER["PLAYWRIGHT"]


def main():
    options, python = RUNNER["parse_options"](), PLAYWRIGHT / "bin/python"
    if python.exists() and Path(sys.prefix).resolve() != PLAYWRIGHT.resolve():
        os.execv(python, [str(python), *sys.argv])
    missing = RUNNER["missing_programs"]("chromium", "kubectl")
    if missing or not importlib.util.find_spec("playwright"):
        sys.exit(f"error: this benchmark needs {missing or 'Playwright'}; `make setup` installs it")
    import harness
    from measurements import Measurements

    result = unittest.TestResult()
    with contextlib.ExitStack() as stack:
        harness.start(stack, options, stack.enter_context(tempfile.TemporaryDirectory(prefix="dashboard-")))
        for name in options.names:
            Measurements(name).run(result)
    sys.exit("\n".join(trace for _, trace in result.errors + result.failures) or None)


if __name__ == "__main__":
    main()
