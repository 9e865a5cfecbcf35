"""Building and running of test programs and checks."""

import json
import os
import shutil
import subprocess
import time
from dataclasses import dataclass, field
from pathlib import Path

from results import Result, parse

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
LOGS = TARGET / "test-logs"


@dataclass(frozen=True)
class Program:
    """A program that reports its tests like Rust's test harness."""

    name: str
    path: Path
    directory: Path = ROOT
    environment: dict[str, str] = field(default_factory=dict)

    def run(self, *arguments: str, minutes: float, live: bool = True) -> Result:
        """Runs it for at most `minutes`. Unless `live`, its output is shown only after a failure."""
        LOGS.mkdir(parents=True, exist_ok=True)
        path = LOGS / f"{self.name.replace('/', '-')}.log"
        start = time.monotonic()
        # Not a pipe: a process that a test leaves behind would keep it open.
        with path.open("w") as log, path.open(errors="replace") as reader:
            process = subprocess.Popen(
                ["timeout", "--verbose", "--foreground", "--kill-after=30", f"{minutes}m", self.path, *arguments],
                cwd=self.directory,
                env=os.environ | self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
            while live and process.poll() is None:
                print(reader.read(), end="", flush=True)
                time.sleep(0.2)
            exit_code = process.wait()
            result = parse(self.name, path.read_text(errors="replace"), exit_code)
            if live or result.failed:
                print(reader.read(), end="", flush=True)
        if not live and result != Result():
            print(f"{self.name:<28}{time.monotonic() - start:4.0f} s   {result}", flush=True)
        return result


def check(name: str, *command: str | Path, needs: str | None = None) -> Result:
    """Runs a command that counts as one test; skips it if its program, or the one that it `needs`, is missing."""
    needs = needs or str(command[0])
    if not shutil.which(needs):
        return Result(skipped={name: needs})
    print(f"--> {name}", flush=True)
    return Result(passed=1) if subprocess.run(command, cwd=ROOT).returncode == 0 else Result(failed=[name])


def build(selection: list[str]) -> list[Program] | None:
    """Builds Cargo targets and returns the test programs, named CRATE or CRATE/FILE; `None` after a failure."""
    command = ["cargo", "build", "--locked", "--keep-going", "--message-format=json-render-diagnostics", *selection]
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        return None
    programs = []
    for message in map(json.loads, done.stdout.splitlines()):
        if message.get("executable") and message["profile"]["test"]:
            crate = Path(message["manifest_path"]).parent
            target = message["target"]
            name = f"{crate.name}/{target['name']}" if target["kind"] == ["test"] else target["name"]
            programs.append(Program(name, Path(message["executable"]), crate, {"CARGO_MANIFEST_DIR": str(crate)}))
    return programs
