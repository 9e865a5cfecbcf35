#!/usr/bin/env python3
"""Record kubectl sessions against one API server, and replay them against another.

    session.py record --kubectl PATH --kubeconfig FILE [--out DIR] [--only SUBSTR] FILE.session...
    session.py replay --kubectl PATH --kubeconfig FILE [--only SUBSTR] FILE.session...

A .session file is plain text:

    # a comment
    ## name of a case
    $ k create configmap a --from-literal=k=v       a command; a here-doc or a closing \\ continues it
    configmap/a created                             its stdout and stderr, normalised
    $ k get configmap nope
    Error from server (NotFound): configmaps "nope" not found
    [exit 1]                                        its exit status, unless 0
    $ k version #~ Server Version: v1               the output must match the regex (DOTALL, MULTILINE)

Every case gets a namespace of its own ($NS, with a `default` ServiceAccount; it is deleted afterwards), an empty
working directory, HOME and kubeconfig. `k` is kubectl with that kubeconfig, whose context `lab` points to the
namespace. Every command is a bash of its own: only files outlive it. What is cluster-scoped must carry $NS in its name
and be deleted by the case. Where the server runs no controllers, the namespace stays Terminating and keeps its objects,
Services apart.

Outputs are normalised before they are stored and before they are compared: names of namespace, server and directories,
uids, times, ages, resource versions, cluster IPs, node ports, tokens, random suffixes (kube-api-access-*, debugger-*,
gen-*), apply set ids and kubectl's temporary files become <marks>; its reflectors' complaints at a deadline are
dropped. `[no newline]` follows an output whose last line isn't closed. An output line that looks like syntax is stored
behind a \\. Cases run in parallel (--jobs). Replay prints a diff for each command that differs, then 'N passed, N
failed' (cases). Standard library only.
"""

import argparse
import atexit
import concurrent.futures
import difflib
import json
import os
import re
import secrets
import shutil
import subprocess
import sys
import tempfile
from typing import Any

from answers import NO_EFFECT

SYNTAX = re.compile(r"\$ |# |## |\[exit |\[no newline\]|\\")
HEREDOC = re.compile(r"(?<!<)<<-?\s*(['\"]?)(\w+)\1")
REGEX = re.compile(r"\s#~ (.*)$", re.M)
AGE = re.compile(r"(?<![^\s(])(\d{1,2}s|[1-9]m(\d+s)?)(?=[\s)]|$)( *)", re.M)
MARKS = [
    (re.compile(pattern, re.M), mark)
    for pattern, mark in [
        (r"\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b", "<uid>"),
        (r"\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?( ?[+-]\d{4}|Z)", "<time>"),
        (r"\b(Mon|Tue|Wed|Thu|Fri|Sat|Sun), \d\d \w{3} \d{4} \d\d:\d\d:\d\d [+-]\d{4}", "<date>"),
        (r'\b((?i:resource ?version)\\?"?[:=]\s*\\?"?)[1-9]\d*', r"\1<rv>"),
        (r'("?\bcontinue"?: ?"?)[A-Za-z0-9_-]{20,}=*', r"\1<continue>"),
        (r"\beyJ[\w-]+\.[\w-]+\.[\w-]*", "<token>"),
        (r"\b10\.96\.\d+\.\d+\b", "<ip>"),
        (r'((?i:nodeport)"?: *(?:\S+ +)?|\d:)3[0-2]\d{3}\b', r"\1<port>"),
        (r"\b(kube-api-access|debugger|gen)-[bcdfghjklmnpqrstvwxz2456789]{5}\b", r"\1-<rand>"),
        (r"\bapplyset-[\w-]{43}-v1", "applyset-<hash>-v1"),
        (r"\b(LIVE|MERGED)-\d+", r"\1-<rand>"),
        (r"\bkubectl-edit-\d+", "kubectl-edit-<rand>"),
        (rf"^Warning: .*{NO_EFFECT}.*\n", ""),
        (r"^E\d{4} .* reflector\.go:.*\n", ""),
        (r"^([IWEF])\d{4} \d\d:\d\d:\d\d\.\d+ +\d+ (\w+\.go:\d+\])", r"\1<log> \2"),
    ]
]


class Command:
    """Source lines, the script they hold, the regex that the output must match (or None), and the expected lines."""

    def __init__(self, lines: list[str]) -> None:
        self.lines, self.expected = lines, []
        self.script = "\n".join([lines[0][2:]] + lines[1:])
        self.regex = (REGEX.findall(self.script) or [None])[-1]


# The '## ' line, then comments and Commands.
Case = list[Any]


def parse(text: str) -> list[Case]:
    """Splits a file into cases; the first is the file's head, which has no '## ' line."""
    cases, lines = [[]], iter(text.splitlines())
    for line in lines:
        if line.startswith("## "):
            last = cases[-1][-1] if cases[-1] else None
            if isinstance(last, Command) and last.expected[-1:] == [""]:
                last.expected.pop()
            elif last == "":
                cases[-1].pop()
            cases.append([line])
        elif line.startswith("$ "):
            source, end = [line], HEREDOC.search(line)
            while end or source[-1].endswith("\\"):
                source.append(next(lines))
                if end and source[-1] == end.group(2):
                    break
            cases[-1].append(Command(source))
        elif line.startswith("# ") or not isinstance(cases[-1][-1] if cases[-1] else None, Command):
            cases[-1].append(line)
        else:
            cases[-1][-1].expected.append(line)
    return cases


def render(cases: list[Case]) -> str:
    out = []
    for case in cases:
        for part in case:
            out += [part] if isinstance(part, str) else part.lines + part.expected
        out.append("")
    return "\n".join(out[1 if not cases[0] else 0 : -1]) + "\n"


def mark_column(text: str, column: str, random: str, mark: str, width: int) -> str:
    """Marks the random cells of a table's column, and gives it one width, whatever the lengths of what stood there."""
    cell, out, span = re.compile(rf"(?:({random})|(None|<none>|{column}))( *)"), [], None
    for line in text.split("\n"):
        head = re.search(rf"(?<!\S){column}(  +|$)", line)
        span = (head.start(), head.end() if head.group(1) else None) if head else span if line else None
        found = span and cell.fullmatch(line[span[0] : span[1]])
        if found:
            marked = mark if found.group(1) else found.group(2)
            line = (
                line[: span[0]]
                + (marked.ljust(width) if found.group(3) else marked)
                + (line[span[1] :] if span[1] else "")
            )
        out.append(line)
    return "\n".join(out)


def normalise(text: str, names: list[tuple[str, str]]) -> str:
    text = mark_column(text, "CLUSTER-IP", r"10\.96\.\d+\.\d+", "<ip>", 13)
    text = mark_column(text, "AGE", r"(?:\d+[smhdy])+", "<age>", 6)
    for name, mark in names:
        text = text.replace(name, mark)
    for pattern, mark in MARKS:
        text = pattern.sub(mark, text)
    return AGE.sub(lambda m: "<age> ".ljust(len(m.group())) if m.group(3) else "<age>", text)


def run_case(opts: argparse.Namespace, config: dict[str, Any], case: Case) -> list[list[str]]:
    """The output lines of every command of the case, in order."""
    ns, top = "s-" + secrets.token_hex(4), tempfile.mkdtemp(prefix="session-")
    for name in ("home", "tmp", "work"):
        os.mkdir(os.path.join(top, name))
    config = json.loads(json.dumps(config))
    config["contexts"][0]["context"]["namespace"] = ns
    with open(os.path.join(top, "home", "config"), "w") as f:
        json.dump(config, f)
    env = {
        "PATH": opts.bin + ":" + os.environ["PATH"],
        "HOME": os.path.join(top, "home"),
        "TMPDIR": os.path.join(top, "tmp"),
        "KUBECONFIG": os.path.join(top, "home", "config"),
        "NS": ns,
        "TZ": "UTC",
        "LC_ALL": "C.UTF-8",
    }
    server = config["clusters"][0]["cluster"]["server"]
    names = [
        (os.path.join(top, "work"), "<dir>"),
        (top, "<top>"),
        (ns, "<ns>"),
        (server, "<server>"),
        (server.split("//")[1], "<server>"),
    ]

    def bash(script: str) -> tuple[str, int | str]:
        proc = subprocess.Popen(
            ["bash", "-c", script],
            cwd=os.path.join(top, "work"),
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        try:
            return proc.communicate(timeout=60)[0].decode(errors="replace"), proc.returncode
        except subprocess.TimeoutExpired:
            os.killpg(proc.pid, 9)
            return proc.communicate()[0].decode(errors="replace"), "timeout"

    def lines(command: Command) -> list[str]:
        out, code = bash(command.script)
        out = normalise(out, names)
        found = ["\\" + line if SYNTAX.match(line) else line for line in out.split("\n")]
        found = found[:-1] if found[-1] == "" else found + ["[no newline]"]
        if command.regex and re.search(command.regex, out, re.S | re.M):
            found = []
        return found + [f"[exit {code}]"] * (code != 0)

    try:
        out, code = bash("k create ns $NS && { k get sa default || k create sa default; }")
        if code:
            sys.exit("cannot make a namespace:\n" + out)
        return [lines(part) for part in case[1:] if isinstance(part, Command)]
    finally:
        bash("k delete svc --all --wait=false; k delete ns $NS --wait=false")
        shutil.rmtree(top, ignore_errors=True)


def main() -> None:
    args = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    args.add_argument("mode", choices=["record", "replay"])
    args.add_argument("--kubectl", default="kubectl")
    args.add_argument("--kubeconfig", required=True)
    args.add_argument("--out", help="record: write here instead of in place")
    args.add_argument("--only", default="", help="only cases whose FILE: NAME contains this")
    args.add_argument("--json", help="replay: write the differences of each case to this file")
    args.add_argument("--jobs", type=int, default=4)
    args.add_argument("files", nargs="+")
    opts = args.parse_args()
    opts.kubectl = os.path.abspath(shutil.which(opts.kubectl) or sys.exit("no such kubectl: " + opts.kubectl))
    opts.bin = tempfile.mkdtemp(prefix="session-bin-")
    atexit.register(shutil.rmtree, opts.bin)
    with open(os.open(os.path.join(opts.bin, "k"), os.O_CREAT | os.O_WRONLY, 0o755), "w") as f:
        f.write(f'#!/bin/sh\nexec {opts.kubectl} "$@"\n')
    config = json.loads(
        subprocess.check_output(
            [
                opts.kubectl,
                "--kubeconfig",
                opts.kubeconfig,
                "config",
                "view",
                "--raw",
                "--flatten",
                "--minify",
                "-o",
                "json",
            ]
        )
    )
    for kind in ("clusters", "users", "contexts"):
        config[kind][0]["name"] = "lab"
    config["contexts"][0]["context"], config["current-context"] = {"cluster": "lab", "user": "lab"}, "lab"
    files = {}
    for path in opts.files:
        with open(path) as f:
            files[path] = parse(f.read())

    def title(path: str, case: Case) -> str:
        return os.path.basename(path).removesuffix(".session") + ": " + case[0][3:]

    todo = [(path, case) for path, cases in files.items() for case in cases[1:] if opts.only in title(path, case)]
    passed = failed = 0
    results = []
    with concurrent.futures.ThreadPoolExecutor(opts.jobs) as pool:
        played = pool.map(lambda job: run_case(opts, config, job[1]), todo)
        for (path, case), outputs in zip(todo, played, strict=False):
            commands, good = [part for part in case if isinstance(part, Command)], True
            problems: list[str] = []
            results.append({"case": case[0][3:], "problems": problems})
            for step, (command, output) in enumerate(zip(commands, outputs, strict=False)):
                if opts.mode == "record" and command.regex and output and not output[0].startswith("[exit "):
                    print(f"{title(path, case)}: no match for {command.regex}", *output, sep="\n")
                    good = False
                elif opts.mode == "record":
                    command.expected = output
                elif output != command.expected:
                    good = False
                    diff = difflib.unified_diff(command.expected, output, "expected", "found", lineterm="")
                    problems.append(f"step {step} " + "\n".join([*command.lines, *diff]))
                    print(title(path, case), problems[-1], sep="\n")
            passed, failed = passed + good, failed + (not good)
    for path, cases in files.items() if opts.mode == "record" else ():
        with open(os.path.join(opts.out, os.path.basename(path)) if opts.out else path, "w") as f:
            f.write(render(cases))
    if opts.json:
        with open(opts.json, "w") as f:
            json.dump(results, f)
    print(f"{passed} passed, {failed} failed")
    sys.exit(failed > 0)


if __name__ == "__main__":
    main()
