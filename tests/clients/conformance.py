"""Kubernetes' end-to-end tests, unmodified, on three masters and two nodes with containers.

Each suite gets a new cluster. The results of single tests are kept in `conformance/SUITE.json` of the cache.
"""

import collections
import contextlib
import hashlib
import itertools
import json
import os
import re
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import conformance_images
import conformance_registry
import members
from cluster import Cluster, missing_programs
from run import Context


@dataclass(frozen=True)
class Suite:
    # Ginkgo's expression of the labels of its tests.
    labels: str
    kills_masters: bool = False
    # Source files of its tests, where labels don't tell them from others.
    files: tuple[str, ...] = ()
    # Further flags of `trireme dev`.
    flags: tuple[str, ...] = ()
    # Its tests expect /var/lib/kubelet and /var/run/cdi on every node.
    uses_node_paths: bool = False
    # Expression of the names of tests that are left out.
    skipped: str = ""
    is_serial: bool = False


SUITES = {
    "conformance": Suite("Conformance"),
    "failover": Suite("Conformance", kills_masters=True),
    "node": Suite("NodeConformance && !Conformance"),
    "policy": Suite(
        "!(Feature: containsAny SCTPConnectivity)",
        files=("netpol/network_policy.go", "netpol/network_policy_api.go"),
    ),
    "gangs": Suite(
        "FeatureGate: containsAny GenericWorkload",
        files=("scheduling/gang_scheduling.go", "scheduling/workload.go", "scheduling/workload_aware_preemption.go"),
        # Three tests without [Serial] add and remove the same extended resource, each on a random node.
        is_serial=True,
    ),
    "dra": Suite(
        "DRA && !Conformance && !(Feature: containsAny OffByDefault)",
        uses_node_paths=True,
        # Kubernetes doesn't serve these versions by default either.
        skipped="with v1beta[12] API",
    ),
    "dual-stack": Suite(
        "!(Feature: containsAny SCTPConnectivity)",
        files=("network/dual_stack.go", "network/service_cidrs.go"),
        flags=("--ip-family=dual",),
    ),
}
ORACLES = Path(os.environ.get("ORACLES") or Path.home() / ".cache/trireme-oracles")
PROGRAMS = ORACLES / "bin"
FLAGS = [
    # The timeouts of an installed cluster.
    "--profile=upstream",
    # A test waits for a continue token to expire, which takes ten minutes by default.
    "--server-flag=--auto-compaction-retention=1m",
]
# Seconds between kills and between lines of progress, and for which a master stays dead.
INTERVAL = 30
DOWNTIME = 10
# Errors of a client whose own connection ended with a master. The tests repeat no write, exec or plain watch.
BROKEN_CONNECTION = re.compile(
    r"EOF|connection reset|connection lost|broken pipe|close 1006|Watch closed|watch channel should not close"
)
# Errors that a machine causes if this command fails on it: without CAP_SYS_RESOURCE; without dummy interfaces.
MACHINE_LIMITS = {
    r"oom_score_adj value \d+ not equal to expected -997": "echo -997 >/proc/self/oom_score_adj",
    r"type dummy.*Operation not supported": "unshare --net ip link add probe type dummy",
}


def images(cache: str) -> Path:
    """Directory of the images, which changes with their recipe."""
    recipe = hashlib.sha256(Path(conformance_images.__file__).read_bytes()).hexdigest()
    return Path(cache, "conformance", f"images-{recipe[:8]}")


def prepare(cache: str) -> str | None:
    """Builds the tests, kubectl and the images; returns what is missing."""
    if missing := missing_programs("go", "cc") or members.install({"mmdebstrap": "mmdebstrap"}):
        return missing
    print("==> building Kubernetes' tests and their images (a first build takes several minutes)", flush=True)
    build = Path(__file__).parent / "../oracles/build.sh"
    subprocess.run([build, "etcd", "kubectl", "e2e", "sample-device-plugin"], stdout=subprocess.DEVNULL, check=True)
    if not (images(cache) / conformance_images.INDEX).exists():
        locate = ["go", "list", "-m", "-f", "{{.Dir}}", "k8s.io/kubernetes"]
        sources = Path(subprocess.check_output(locate, cwd=ORACLES / "kube", text=True).strip())
        references = subprocess.check_output([PROGRAMS / "e2e.test", "--list-images"], text=True).split()
        conformance_images.build(sources, PROGRAMS, references, images(cache))
    return None


def run(context: Context) -> tuple[int, int]:
    """Runs the selected suites; returns how many tests passed and failed."""
    names = context.arguments.suite.split(",") if context.arguments.suite else SUITES
    if unknown := set(names) - set(SUITES):
        raise ValueError(f"no suite {unknown.pop()}; there are {', '.join(SUITES)}")
    counts: collections.Counter[str] = collections.Counter()
    for name in names:
        directory = Path(context.directory, name)
        directory.mkdir()
        counts += run_suite(Context(context.binary, str(directory), context.cache, context.arguments), name)
    return counts["passed"], counts.total() - counts["passed"] - counts["disconnected"] - counts["unsupported"]


def run_suite(context: Context, name: str) -> collections.Counter[str]:
    suite, record = SUITES[name], Path(context.cache, "conformance", f"{name}.json")
    results = json.loads(record.read_text()) if context.arguments.keep and record.exists() else {}
    selection = [f"--label-filter={suite.labels}", *(f"--focus-file={file}" for file in suite.files)]
    selection += [f"--focus={re.escape(part)}" for part in context.arguments.filter.split("|") if part]
    selection += [f"--skip={re.escape(test)}$" for test, result in results.items() if result == "passed"]
    selection += [f"--skip={suite.skipped}"] if suite.skipped else []
    # The report of a run doesn't tell tests that were left out from those that it never reached.
    start(context, ["--dry-run", *selection], []).wait()
    selected = [test for test, spec in read_report(context).items() if spec["State"] == "passed"]
    if not selected:
        return collections.Counter()
    print(f"==> {name}: {len(selected)} tests; their output: {context.directory}/output.txt", flush=True)
    with Cluster(context, nodes=2, flags=[*FLAGS, *suite.flags]) as cluster, contextlib.ExitStack() as nodes:
        for node in ("node-1", "node-2") if suite.uses_node_paths else ():
            nodes.enter_context(with_own_var(cluster, node))
        conformance_registry.serve(images(context.cache), Path(cluster.directory))
        processes = 1 if suite.is_serial else context.arguments.processes
        limits = [f"--procs={processes}", f"--timeout={context.arguments.minutes}m"]
        tests = start(context, [*limits, *selection], [f"--kubeconfig={cluster.environment['KUBECONFIG']}"])
        follow(context, tests, cluster, suite)
    specs = read_report(context)
    found = {test: judge(test, specs.get(test, {}), suite) for test in selected}
    record.write_text(json.dumps(results | found, indent=1, sort_keys=True))
    counts = collections.Counter(found.values())
    print(f"==> {name}: of {len(selected)} tests,", ", ".join(f"{n} {result}" for result, n in counts.most_common()))
    return counts


@contextlib.contextmanager
def with_own_var(cluster: Cluster, node: str) -> Iterator[None]:
    """Runs a node in a mount namespace with an empty /var: those of a dev cluster share the machine's."""
    home = Path(cluster.directory, node)
    lines = subprocess.check_output(["ps", "-ww", "-o", "args=", "--ppid", str(cluster.process.pid)], text=True)
    line = next(line for line in lines.splitlines() if f"--config={home}/" in line)
    command = [one for one in line.split() if not one.startswith("--die-with")]
    cluster.host("stop", node)
    script = 'mount -t tmpfs none /var && mkdir /var/lib /var/run && exec "$@" --kubelet-dir=/var/lib/kubelet'
    with open(home / "own-var.log", "wb") as log:
        process = subprocess.Popen(["unshare", "--mount", "sh", "-c", script, "-", *command], stdout=log, stderr=log)
    try:
        cluster.until(f"{node} runs", Path(f"/proc/{process.pid}/root/var/lib/kubelet/plugins_registry").exists)
        yield
    finally:
        process.terminate()
        process.wait()


def start(context: Context, options: list[str], test_options: list[str]) -> subprocess.Popen:
    directory = Path(context.directory)
    (directory / "report.json").unlink(missing_ok=True)
    command = [PROGRAMS / "ginkgo", "--no-color", "--silence-skips", "--json-report=report.json", *options]
    # The interceptor would swallow the trace of a test that crashes its process.
    command += ["--output-interceptor-mode=none"]
    command += [f"--output-dir={directory}", PROGRAMS / "e2e.test", "--", "--provider=skeleton", "--num-nodes=2"]
    command += [f"--kubectl-path={PROGRAMS / 'kubectl'}", f"--e2e-output-dir={directory}", *test_options]
    environment = {**os.environ, "KUBECACHEDIR": str(directory / "kubectl-cache")}
    with open(directory / "output.txt", "wb") as output:
        return subprocess.Popen(command, cwd=directory, env=environment, stdout=output, stderr=subprocess.STDOUT)


def follow(context: Context, tests: subprocess.Popen, cluster: Cluster, suite: Suite) -> None:
    """Prints the progress until the tests end, and kills the masters in turn if the suite asks for it."""
    began = time.monotonic()
    for turn, master in enumerate(itertools.cycle(cluster.masters), 1):
        try:
            tests.wait(timeout=max(0, began + turn * INTERVAL - time.monotonic()))
            return
        except subprocess.TimeoutExpired:
            cluster.check()
        output = Path(context.directory, "output.txt").read_text(errors="replace")
        progress = f"{time.strftime('%T')} {output.count('•')} ended, {output.count('• [FAILED]')} of them failed"
        print(progress + (f"; kill {turn}: {master}" if suite.kills_masters else ""), flush=True)
        if suite.kills_masters:
            cluster.host("kill", master)
            time.sleep(DOWNTIME)
            cluster.host("start", master)


def read_report(context: Context) -> dict[str, dict]:
    """Ginkgo's report of each test, by name."""
    suites = json.loads(Path(context.directory, "report.json").read_text())
    if not suites:
        raise RuntimeError(f"a process of the tests has crashed; the results are in {context.directory}/output.txt")
    specs = [spec for suite in suites for spec in suite["SpecReports"] or [] if spec["LeafNodeType"] == "It"]
    return {" ".join([*(spec["ContainerHierarchyTexts"] or []), spec["LeafNodeText"]]): spec for spec in specs}


def is_machine_limit(cause: str) -> bool:
    probes = [probe for error, probe in MACHINE_LIMITS.items() if re.search(error, cause)]
    return any(subprocess.run(["sh", "-c", probe], capture_output=True, check=False).returncode for probe in probes)


def judge(test: str, spec: dict, suite: Suite) -> str:
    """The result of a test; any but a pass is printed with its cause."""
    result, cause = spec.get("State", "not run"), spec.get("Failure", {}).get("Message", "")
    if result == "failed" and suite.kills_masters and BROKEN_CONNECTION.search(cause):
        result = "disconnected"
    if result == "failed" and is_machine_limit(cause):
        result = "unsupported"
    if result != "passed":
        print(f"{result}: {test}\n    {' '.join(cause.split())[:600]}", flush=True)
    return result
