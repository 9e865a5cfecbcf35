#!/usr/bin/env python3
"""Runs one drill on three masters of Trireme and on three of upstream, and draws the README's picture."""

import argparse
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
# For each step of the scenario: its title, and the probe whose pause is shown.
ROWS = [
    ("Store leader killed", "writes"),
    ("Store leader frozen", "writes"),
    ("Scheduler killed", "scheduling"),
    ("Controllers killed", "controllers"),
]
SYSTEMS = [("Trireme", "#4fd1b5"), ("Kubernetes 1.37, etcd 3.7", "#f0a04b")]
LEFT, TOP, BAR_WIDTH, ROW_HEIGHT = 200, 84, 540, 56
MUTED = "#a9bdd8"

Report = dict[str, Any]


def drill(*command: str | Path) -> Report:
    """Runs the scenario through a script that provides a cluster."""
    flags = [str(HERE / "scenario.yaml"), "--seed=1", "--output=json", "--skip-probe=address,services,dns"]
    environment = os.environ | {"DEV_FLAGS": "--masters=3 --nodes=1 --runtime=simulated --profile=upstream"}
    result = subprocess.run([*command, *flags], stdout=subprocess.PIPE, env=environment, check=False)
    if result.returncode:
        sys.exit("error: a drill did not pass; the picture is unchanged")
    report: Report = json.loads(result.stdout)
    return report


def pauses(report: Report) -> list[int]:
    """Milliseconds for each row."""
    steps = zip(report["steps"], ROWS, strict=True)
    return [pause["ms"] for step, (_, probe) in steps for pause in step["pauses"] if pause["probe"] == probe]


def text(x: float, y: float, content: str, color: str = MUTED, size: int = 12) -> str:
    weight = 400 if color == MUTED else 600
    return f'<text x="{x:.0f}" y="{y}" fill="{color}" font-size="{size}" font-weight="{weight}">{content}</text>'


def picture(results: list[list[int]]) -> str:
    """Draws the pauses of each system as bars on one linear scale."""
    longest, height = max(map(max, results)), TOP + ROW_HEIGHT * len(ROWS) + 36
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 830 {height}" font-family="system-ui, sans-serif">',
        f'<rect width="830" height="{height}" rx="12" fill="#10243e"/>',
        text(28, 40, "One of three masters fails", "#fff", 19),
        text(28, 60, "The same trireme drill on both; shorter is better"),
    ]
    for row, (title, probe) in enumerate(ROWS):
        y = TOP + row * ROW_HEIGHT
        parts += [text(28, y + 15, title, "#fff", 14), text(28, y + 33, f"pause of {probe}")]
    for index, ((name, color), times) in enumerate(zip(SYSTEMS, results, strict=True)):
        parts.append(text(500 + index * 90, 40, f"■ {name}", color, 13))
        for row, ms in enumerate(times):
            y, width = TOP + row * ROW_HEIGHT + index * 20, max(2, BAR_WIDTH * ms / longest)
            parts.append(f'<rect x="{LEFT}" y="{y}" width="{width:.1f}" height="16" rx="2" fill="{color}"/>')
            parts.append(text(LEFT + width + 8, y + 13, f"{ms} ms" if ms < 1000 else f"{ms / 1000:.1f} s", color, 13))
    cores = len(os.sched_getaffinity(0))
    note = f"Neither lost anything. One run on one machine with {cores} cores, with default timeouts."
    return "\n".join([*parts, text(28, height - 22, note), "</svg>\n"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trireme", type=Path, help="the binary, from `make release`")
    parser.add_argument("--output", type=Path, default=ROOT / "docs/drill.svg")
    args = parser.parse_args()
    programs = ["etcd", "kube-apiserver", "kube-scheduler", "kube-controller-manager"]
    subprocess.run([ROOT / "tests/oracles/build.sh", *programs], stdout=subprocess.DEVNULL, check=True)
    ours = drill(ROOT / "scripts/drill.sh", args.trireme.resolve())
    theirs = drill(ROOT / "tests/oracles/reference-ha.sh", "kubernetes", args.trireme.resolve())
    args.output.write_text(picture([pauses(ours), pauses(theirs)]), encoding="utf-8")


if __name__ == "__main__":
    main()
