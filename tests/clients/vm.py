"""The package in a virtual machine (vm_machine.py).

The guest is first a node of a master outside, which is fast and outlives a power-off, and then a cluster of its own.
`--filter` selects scenarios; those that others need always run.
"""

import contextlib
import json
import os
import re
import shutil
import subprocess
import time
import traceback
from collections.abc import Callable

import coredns
import debian
import members
from cluster import Object, condition_of, missing_programs
from debian import UNITS
from run import Context
from vm_machine import GUEST, LONG_TIMEOUT, Machine, base, build_base, output_of, until

Scenario = Callable[[Machine], None]

IMAGE = "example.com/busybox:1"
MEMORY_LIMIT, RESERVED_MEMORY, HUGE_PAGES = 64 << 20, 128 << 20, 16 << 20
NODE_PORT = 30080
PAGE = "kept\n"
CGROUP = "/sys/fs/cgroup/trireme"
HEALTH_COMMANDS = ["trireme status", "trireme doctor", "trireme service status"]
WAIT = "sleep 86400 & wait"
# The Pod of the StatefulSet, which keeps its name when it is replaced.
WEB = "web-0"


def prepare(cache: str) -> str | None:
    """Makes the system and the package; returns what is missing."""
    if os.uname().machine != "x86_64":
        return "an x86-64 machine"
    if os.geteuid() != 0 or not os.path.exists("/dev/net/tun"):
        return "root and /dev/net/tun"
    tools = {"qemu-system-x86_64": "qemu-system-x86", "mkfs.ext4": "e2fsprogs", "ssh": "openssh-client"}
    missing = missing_programs("busybox", "kubectl", "curl") or members.install({**debian.TOOLS, **tools})
    if missing:
        return missing
    if not base(cache).exists():
        build_base(base(cache))
    debian.build_package(str(base(cache) / "trireme.deb"))
    return None


def resource(kind: str, name: str, spec: Object, version: str = "v1") -> Object:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def pod(name: str, script: str, container: Object | None = None, **spec: object) -> Object:
    main = {"name": "main", "image": IMAGE, "command": ["/bin/sh", "-c", script], **(container or {})}
    return resource("Pod", name, {"containers": [main], **spec})


def recording_pod(name: str, on_term: str = "exit 0", **spec: object) -> Object:
    """A Pod that appends its preStop hook and its stop signal to /opt/stops of the guest."""
    container = {
        "lifecycle": {"preStop": {"exec": {"command": ["/bin/sh", "-c", f"echo {name} preStop >>/opt/stops"]}}},
        "volumeMounts": [{"name": "opt", "mountPath": "/opt"}],
    }
    script = f"trap 'echo {name} TERM >>/opt/stops; {on_term}' TERM; {WAIT}"
    return pod(name, script, container, volumes=[{"name": "opt", "hostPath": {"path": "/opt"}}], **spec)


def container_of(machine: Machine, name: str) -> str | None:
    """ID of a Pod's container, if it is ready."""
    statuses = machine.get(f"pods/{name}")["status"].get("containerStatuses", [])
    return next((status["containerID"] for status in statuses if status["ready"]), None)


def until_ready(machine: Machine, name: str) -> None:
    until(f"Pod {name} is ready", lambda: container_of(machine, name))


def run_pod(machine: Machine, name: str, script: str, container: Object | None = None, **spec: object) -> str:
    """Runs a Pod to its end; returns its log, or the reason of its failure."""
    machine.create(pod(name, script, container, restartPolicy="Never", **spec))
    until(f"Pod {name} ends", lambda: machine.get(f"pods/{name}")["status"]["phase"] in ("Succeeded", "Failed"))
    status = machine.get(f"pods/{name}")["status"]
    if status["phase"] == "Failed":
        return str(status.get("reason") or status["containerStatuses"][0]["state"]["terminated"]["reason"])
    return machine.kubectl("get", "--raw", f"/api/v1/namespaces/default/pods/{name}/log")


def expect(found: object, expected: object) -> None:
    assert found == expected, f"found {found!r}, expected {expected!r}"


def until_served(machine: Machine) -> None:
    """Waits until the Service answers at its node port, the guest at its address, and the Pod at its name."""
    curl = ["curl", "-sSf", "-m", "5", "--noproxy", "*", f"http://{GUEST}:{NODE_PORT}"]
    until("the node port answers", lambda: output_of(curl) == PAGE)
    address = machine.get("services/web")["spec"]["clusterIP"]
    until("the machine reaches the Service", lambda: machine.run(f"curl -sSf -m 20 http://{address}") == PAGE)
    until("the Pod reaches the Service", lambda: machine.in_pod(WEB, "timeout 20 wget -qO- http://web.default") == PAGE)


def until_healthy(machine: Machine) -> None:
    until("all health commands succeed", lambda: machine.run(" && ".join(HEALTH_COMMANDS)))


def until_inhibited(machine: Machine) -> None:
    until("the agent has one lock", lambda: machine.run("systemd-inhibit --list").count("trireme") == 1)


def shut_down(machine: Machine, verb: str) -> None:
    until_inhibited(machine)
    # The delay lets this command return.
    machine.run(f"rm -f /opt/stops && systemd-run --on-active=2 --timer-property=AccuracySec=1 systemctl {verb}")


def expect_terminated(machine: Machine, name: str, exit_code: int) -> None:
    found = machine.get(f"pods/{name}")
    status = found["status"]
    code = status["containerStatuses"][0]["state"].get("terminated", {}).get("exitCode")
    parts = [name, status["phase"], status.get("reason"), condition_of(found, "DisruptionTarget"), code]
    expect(parts, [name, "Failed", "Terminated", "True", exit_code])


def the_package_installs_on_debian_with_cgroup_v2_apparmor_resolved_and_swap(machine: Machine) -> None:
    machine.boot()
    machine.run("test -f /sys/fs/cgroup/cgroup.controllers && aa-enabled && grep 127.0.0.53 /etc/resolv.conf")
    machine.run("fallocate -l 256M /swap && chmod 600 /swap && mkswap /swap && swapon /swap")
    machine.run(f"echo {HUGE_PAGES >> 21} >/proc/sys/vm/nr_hugepages")
    machine.run("cat >/opt/trireme.deb && dpkg --install /opt/trireme.deb", (machine.base / "trireme.deb").read_bytes())
    archive = machine.directory / "busybox.tar"
    coredns.write_image({"bin/sh": shutil.which("busybox")}, IMAGE, {}, archive)
    machine.run("cat >/opt/busybox.tar", archive.read_bytes())


def the_machine_joins(machine: Machine) -> None:
    flags = f"--node-labels=a=b --register-with-taints=c=d:PreferNoSchedule --system-reserved=memory={RESERVED_MEMORY}"
    machine.run(f"{machine.start_master_outside()} {flags}")


def the_node_has_the_label_and_taint_of_join(machine: Machine) -> None:
    node = machine.get("/nodes/vm")
    expect(node["metadata"]["labels"].get("a"), "b")
    assert {"key": "c", "value": "d", "effect": "PreferNoSchedule"} in node["spec"]["taints"], node["spec"]


def the_node_recovers_from_a_shutdown_that_fails(machine: Machine) -> None:
    until_inhibited(machine)
    # logind announces the shutdown, waits for the agent, fails to start the target, and cancels.
    directory = "/run/systemd/system/halt.target.d"
    machine.run(f"mkdir {directory} && cat >{directory}/refuse.conf", b"[Unit]\nRefuseManualStart=yes\n")
    logind = "org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager"
    machine.run(f"systemctl daemon-reload && busctl --timeout=120 call {logind} Halt b false")
    until("the agent reports it", lambda: "detected shutdown cancellation" in str(machine.get("events")))
    until("the node is Ready", lambda: condition_of(machine.get("/nodes/vm"), "Ready") == "True")
    until_inhibited(machine)


def a_pod_with_a_volume_starts(machine: Machine) -> None:
    machine.run("trireme image import /opt/busybox.tar")
    container = {
        "resources": {"limits": {"memory": str(MEMORY_LIMIT), "cpu": "900m"}, "requests": {"cpu": "200m"}},
        # With this capability, only AppArmor forbids a mount.
        "securityContext": {"capabilities": {"add": ["SYS_ADMIN"]}},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    script = f"httpd -p 8080 -h /data; echo serving; trap 'exit 0' TERM; {WAIT}"
    labels, volumes = {"app": "web"}, [{"name": "data", "persistentVolumeClaim": {"claimName": "web"}}]
    template = {"metadata": {"labels": labels}, "spec": pod(WEB, script, container, volumes=volumes)["spec"]}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    ports = [{"port": 80, "targetPort": 8080, "nodePort": NODE_PORT}]
    machine.create(
        resource("PersistentVolumeClaim", "web", claim),
        resource("Service", "web", {"type": "NodePort", "selector": labels, "ports": ports}),
        resource("StatefulSet", "web", {"selector": {"matchLabels": labels}, "template": template}, "apps/v1"),
    )
    until_ready(machine, WEB)
    until("the page is written", lambda: machine.in_pod(WEB, f"printf '{PAGE}' | tee /data/index.html"))


def the_service_answers_by_port_address_and_name(machine: Machine) -> None:
    until_served(machine)
    searches = machine.in_pod(WEB, "grep search /etc/resolv.conf")
    expect(searches, "search default.svc.cluster.local svc.cluster.local cluster.local\n")


def flows_name_the_process_and_the_denying_policy(machine: Machine) -> None:
    address = machine.get(f"pods/{WEB}")["status"]["podIP"]
    only_web = {"podSelector": {"matchLabels": {"app": "web"}}, "ingress": [{"ports": [{"port": 8080}]}]}
    calls = f"trap 'exit 0' TERM; while sleep 1; do wget -qO- http://{address}:8080; nc -w 1 {address} 22; done"
    machine.create(resource("NetworkPolicy", "only-web", only_web, "networking.k8s.io/v1"), pod("caller", calls))

    def flows(port: int) -> list[Object]:
        found = json.loads(machine.kubectl("get", "--raw", "/apis/flows.trireme.dev/v1/namespaces/default/flows"))
        return [one for one in found["items"] if one["source"].get("pod") == "caller" and one["port"] == port]

    try:
        until("the server is named", lambda: any(one["destination"].get("process") for one in flows(8080)))
        until("bytes are counted", lambda: any(one["receivedBytes"] for one in flows(8080)))
        until("the policy is named", lambda: any("only-web" in str(one.get("denial")) for one in flows(22)))
    finally:
        machine.kubectl("delete", "networkpolicy/only-web", "pod/caller")


def the_container_has_its_limits_and_no_swap(machine: Machine) -> None:
    found = machine.in_pod(WEB, "cd /sys/fs/cgroup && cat memory.max memory.swap.max memory.oom.group cpu.max")
    expect(found.splitlines(), [str(MEMORY_LIMIT), "0", "1", "90000 100000"])


def qos_classes_weigh_as_their_requests(machine: Machine) -> None:
    found = machine.run(f"cd {CGROUP} && cat besteffort/cpu.weight burstable/cpu.weight burstable/pod*/cpu.weight")
    best_effort, burstable, *pods = map(int, found.split())
    # The kernel's default is 100, more than the requests of one processor give.
    assert best_effort == 1 < max(pods) <= burstable < 100, found


def all_pods_together_leave_the_reserved_memory(machine: Machine) -> None:
    total = int(machine.run("grep MemTotal /proc/meminfo").split()[1]) << 10
    expect(int(machine.run(f"cat {CGROUP}/memory.max")), total - HUGE_PAGES - RESERVED_MEMORY)


def a_container_above_its_limit_is_killed_in_spite_of_swap(machine: Machine) -> None:
    limits = {"resources": {"limits": {"memory": str(MEMORY_LIMIT)}}}
    expect(run_pod(machine, "oom", "dd if=/dev/zero of=/dev/null bs=100M count=1", limits), "OOMKilled")


def apparmor_confines_containers_by_default(machine: Machine) -> None:
    profiles = machine.in_pod(WEB, "cat /proc/1/attr/current /proc/self/attr/current")
    expect(profiles, "trireme-default (enforce)\n" * 2)
    # AppArmor's error is EACCES; that of seccomp or a missing capability is EPERM.
    output = machine.in_pod(WEB, "mkdir -p /mnt && ! mount -t tmpfs none /mnt")
    assert "Permission denied" in output, output


def a_privileged_container_is_unconfined_and_sees_the_cgroups_of_the_host(machine: Machine) -> None:
    script = "cat /proc/self/attr/current; cut -d/ -f2 /proc/self/cgroup"
    expect(run_pod(machine, "privileged", script, {"securityContext": {"privileged": True}}), "unconfined\ntrireme\n")


def a_pod_gets_huge_pages(machine: Machine) -> None:
    expect(machine.get("/nodes/vm")["status"]["capacity"]["hugepages-2Mi"], f"{HUGE_PAGES >> 20}Mi")
    container = {
        "resources": {"limits": {"memory": str(MEMORY_LIMIT), "hugepages-2Mi": "4Mi"}},
        "volumeMounts": [{"name": "huge", "mountPath": "/huge"}],
    }
    script = "cat /sys/fs/cgroup/hugetlb.2MB.max; grep ' /huge ' /proc/mounts | cut -d' ' -f3"
    volumes = [{"name": "huge", "emptyDir": {"medium": "HugePages"}}]
    expect(run_pod(machine, "huge", script, container, volumes=volumes).split(), [str(4 << 20), "hugetlbfs"])


def a_pod_gets_a_user_namespace(machine: Machine) -> None:
    found = run_pod(machine, "users", "touch /file && cat /proc/self/uid_map", hostUsers=False)
    assert re.fullmatch(r"\s*0\s+[1-9]\d{4,}\s+65536\s*", found), found


def log_collectors_find_the_log(machine: Machine) -> None:
    found = machine.run(f"cat /var/log/pods/default_{WEB}_*/main/0.log /var/log/containers/{WEB}_default_main-*.log")
    expect([line.split(" ", 1)[1] for line in found.splitlines()], ["stdout F serving"] * 2)


def limits_survive_a_daemon_reload(machine: Machine) -> None:
    names = ["cpu.max", "cpu.weight", "memory.max", "memory.swap.max", "pids.max", "hugetlb.2MB.max"]
    pod_group = f"{CGROUP}/burstable/pod{machine.get(f'pods/{WEB}')['metadata']['uid']}"
    read = f"grep -s . {{{CGROUP},{CGROUP}/besteffort,{pod_group}{{,/*}}}}/{{{','.join(names)}}} | sort"
    before = machine.run(read)
    assert f"{pod_group}/memory.max:{MEMORY_LIMIT}" in before, before
    # systemd rewrites the controllers of the root cgroup when a unit starts.
    machine.run("systemctl daemon-reload && systemd-run --wait true")
    expect(machine.run(read), before)


def the_container_survives_a_restart_and_a_crash_of_the_agent(machine: Machine) -> None:
    # With this period, an emulated processor runs all hooks of the power-off in time.
    machine.run("echo 'shutdown-grace-period: 3m' >>/etc/trireme/node.yaml")
    container, old = container_of(machine, WEB), debian.main_pids(machine)
    machine.run("trireme service restart")
    assert debian.main_pids(machine) != old, "the old process still runs"
    until_inhibited(machine)
    machine.run("systemctl kill --kill-who=main --signal=KILL trireme-node")
    until("systemd restarts the agent", lambda: int(machine.run("systemctl show -P NRestarts trireme-node")))
    until_served(machine)
    until_inhibited(machine)
    until("no helper of an old agent runs", lambda: machine.run("cat /proc/[0-9]*/comm").split().count("busctl") == 1)
    expect(container_of(machine, WEB), container)


def drill_command(machine: Machine, fault: str, duration: str) -> list[str]:
    """A drill from outside with one fault of the guest."""
    scenario = machine.directory / "drill.yaml"
    scenario.write_text(f"steps: [{{fault: {fault}, target: host/vm, duration: {duration}}}]")
    flags = ["--yes", "--interval=250ms", "--recovery-timeout=6m", "--skip-probe=services,dns"]
    return [str(machine.binary), "drill", str(scenario), f"--kubeconfig={machine.kubeconfig}", *flags]


def agent_pid(machine: Machine) -> int:
    return int(machine.run("systemctl show -P MainPID trireme-node"))


def until_fault_is_gone(machine: Machine) -> None:
    until("the fault's unit is gone", lambda: "trireme-fault-" not in machine.run("systemctl list-units --all --full"))
    until("the agent runs", lambda: machine.run("systemctl is-active trireme-node"))
    until_served(machine)


def the_container_survives_a_drill_that_kills_the_agent(machine: Machine) -> None:
    container, old = container_of(machine, WEB), agent_pid(machine)
    output_of(drill_command(machine, "kill", "15s"))
    until_fault_is_gone(machine)
    assert agent_pid(machine) != old, "the old process still runs"
    until_ready(machine, WEB)
    expect(container_of(machine, WEB), container)


def systemd_ends_the_freeze_of_a_drill_whose_executor_is_killed(machine: Machine) -> None:
    pid = agent_pid(machine)
    state = f"grep State /proc/{pid}/status"
    with subprocess.Popen(drill_command(machine, "freeze", "10m")) as drill:
        try:
            until("the agent is frozen", lambda: "stopped" in machine.run(state))
            machine.run("systemctl kill --kill-who=main --signal=KILL 'trireme-fault-*'")
            until("the agent continues", lambda: "stopped" not in machine.run(state))
        finally:
            drill.terminate()
    until_fault_is_gone(machine)
    expect(agent_pid(machine), pid)


def services_survive_a_reload_of_the_firewall(machine: Machine) -> None:
    # Debian's file flushes all rules. Like ufw, this version also drops forwarded packets.
    machine.run("sed -i '/hook forward/s/;/; policy drop;/' /etc/nftables.conf && grep drop /etc/nftables.conf")
    try:
        machine.run("systemctl start nftables && systemctl reload nftables")
        until_served(machine)
    finally:
        machine.run("systemctl stop nftables")


def routes_survive_a_restart_of_networkd(machine: Machine) -> None:
    before = set(machine.run("ip route").splitlines())
    machine.run("systemctl restart systemd-networkd && /lib/systemd/systemd-networkd-wait-online")
    # A route on the link that networkd configures may go, until the agent restores it.
    until(f"all routes are there: {before}", lambda: before <= set(machine.run("ip route").splitlines()))
    until_served(machine)


def a_power_off_marks_the_node_and_stops_its_pods_in_order(machine: Machine) -> None:
    machine.create(
        # Longer than logind waits by default.
        recording_pod("stubborn", on_term="sleep 86400", terminationGracePeriodSeconds=20),
        recording_pod("critical", priorityClassName="system-cluster-critical"),
    )
    until_ready(machine, "stubborn")
    until_ready(machine, "critical")
    shut_down(machine, "poweroff")
    try:
        until("the node says so", lambda: "node is shutting down" in str(machine.get("/nodes/vm")["status"]))
        expect(condition_of(machine.get("/nodes/vm"), "Ready"), "False")
        expect(run_pod(machine, "late", "true", nodeName="vm"), "NodeShutdown")
    finally:
        until("the machine is off", lambda: not machine.is_on(), LONG_TIMEOUT)
        machine.boot()
    stops = machine.run("cat /opt/stops").splitlines()
    expect(stops, ["stubborn preStop", "stubborn TERM", "critical preStop", "critical TERM"])
    expect_terminated(machine, "stubborn", 137)
    expect_terminated(machine, "critical", 0)


def data_and_limits_are_back_after_the_boot(machine: Machine) -> None:
    until_served(machine)
    the_container_has_its_limits_and_no_swap(machine)
    apparmor_confines_containers_by_default(machine)


def init_creates_a_cluster_after_uninstall(machine: Machine) -> None:
    machine.boot()
    machine.run("test ! -e /etc/trireme/node.yaml || trireme uninstall --yes --keep=images")
    machine.run("trireme init")
    machine.kubeconfig.write_text(machine.run("cat /var/lib/trireme/admin.conf"))


def a_master_on_the_same_machine_stores_the_statuses_of_a_reboot(machine: Machine) -> None:
    machine.create(recording_pod("bare"))
    until_ready(machine, "bare")
    boot_id = "cat /proc/sys/kernel/random/boot_id"
    boot = machine.run(boot_id)
    shut_down(machine, "reboot")
    until("the machine has booted again", lambda: machine.run(boot_id) != boot, LONG_TIMEOUT)
    until_healthy(machine)
    expect(machine.run("cat /opt/stops"), "bare preStop\nbare TERM\n")
    expect_terminated(machine, "bare", 0)


def health_commands_name_a_unit_that_is_down(machine: Machine) -> None:
    for unit in UNITS:
        machine.run(f"systemctl stop {unit}")
        try:
            for command in HEALTH_COMMANDS:
                output = machine.run(f"! {command}")
                assert f"the {unit.removeprefix('trireme-')} service is not running" in output, (command, output)
        finally:
            machine.run("trireme service start")
        until_healthy(machine)


def health_commands_name_the_error_of_a_unit_that_cannot_start(machine: Machine) -> None:
    config = "/etc/trireme/node.yaml"
    machine.run(f"cp -p {config} /opt && echo 'no-such-flag: 1' >>{config}")
    machine.run("systemctl restart --no-block trireme-node")
    try:
        until("the unit has failed", lambda: int(machine.run("systemctl show -P NRestarts trireme-node")))
        for command in HEALTH_COMMANDS:
            output = machine.run(f"! {command}")
            assert re.search("the node service exited: .*no-such-flag", output), f"{command}: {output}"
    finally:
        machine.run(f"cp -p /opt/node.yaml {config} && trireme service start")
    until_healthy(machine)


def master_and_agent_survive_a_pod_that_takes_all_memory(machine: Machine) -> None:
    pids = debian.main_pids(machine)
    reason = run_pod(machine, "greedy", "dd if=/dev/zero bs=1G count=1 | dd if=/dev/zero of=/dev/null bs=1G")
    assert reason in ("OOMKilled", "Evicted"), reason
    expect(debian.main_pids(machine), pids)
    expect([machine.run(f"cat /proc/{pid}/oom_score_adj") for pid in pids], ["-999\n"] * len(UNITS))


# In this order: each continues with the state that the one before leaves.
AS_NODE: list[Scenario] = [
    the_machine_joins,
    the_node_has_the_label_and_taint_of_join,
    the_node_recovers_from_a_shutdown_that_fails,
    a_pod_with_a_volume_starts,
    the_service_answers_by_port_address_and_name,
    flows_name_the_process_and_the_denying_policy,
    the_container_has_its_limits_and_no_swap,
    qos_classes_weigh_as_their_requests,
    all_pods_together_leave_the_reserved_memory,
    a_container_above_its_limit_is_killed_in_spite_of_swap,
    apparmor_confines_containers_by_default,
    a_privileged_container_is_unconfined_and_sees_the_cgroups_of_the_host,
    a_pod_gets_huge_pages,
    a_pod_gets_a_user_namespace,
    log_collectors_find_the_log,
    limits_survive_a_daemon_reload,
    the_container_survives_a_restart_and_a_crash_of_the_agent,
    the_container_survives_a_drill_that_kills_the_agent,
    systemd_ends_the_freeze_of_a_drill_whose_executor_is_killed,
    services_survive_a_reload_of_the_firewall,
    routes_survive_a_restart_of_networkd,
    a_power_off_marks_the_node_and_stops_its_pods_in_order,
    data_and_limits_are_back_after_the_boot,
]
AS_MASTER: list[Scenario] = [
    init_creates_a_cluster_after_uninstall,
    a_pod_with_a_volume_starts,
    a_master_on_the_same_machine_stores_the_statuses_of_a_reboot,
    data_and_limits_are_back_after_the_boot,
    health_commands_name_a_unit_that_is_down,
    health_commands_name_the_error_of_a_unit_that_cannot_start,
    master_and_agent_survive_a_pod_that_takes_all_memory,
]
# Scenarios without which the rest of their list can't run.
REQUIRED = {the_machine_joins, init_creates_a_cluster_after_uninstall, a_pod_with_a_volume_starts}


def passes(machine: Machine, scenario: Scenario) -> bool:
    """Runs a scenario; a failure saves the guest's journal and the cluster's Pods and events."""
    name, start = scenario.__name__, time.monotonic()
    try:
        scenario(machine)
    except Exception as error:  # Also an object that lacks a field.
        print(f"{name}: FAILED\n{traceback.format_exc()}{getattr(error, 'output', '')}", flush=True)
        with contextlib.suppress(subprocess.SubprocessError, AssertionError):
            (machine.directory / f"{name}.journal").write_text(machine.run("journalctl --lines=2000"))
            (machine.directory / f"{name}.objects").write_text(machine.kubectl("get", "pods,events", "-A"))
        return False
    print(f"{name}: {time.monotonic() - start:.1f} s", flush=True)
    return True


def run_list(machine: Machine, scenarios: list[Scenario], part: str) -> list[bool]:
    """Results of the scenarios with a part in their name. One that can't run has failed."""
    wanted = {one for one in scenarios if part in one.__name__}
    chosen = [one for one in scenarios if wanted and one in wanted | REQUIRED]
    results = []
    for scenario in chosen:
        results.append(passes(machine, scenario))
        if not results[-1] and scenario in REQUIRED:
            break
    return results + [False] * (len(chosen) - len(results))


def run(context: Context) -> tuple[int, int]:
    """Boots the machine and runs the scenarios."""
    machine, part = Machine(context), context.arguments.filter
    try:
        results = [passes(machine, the_package_installs_on_debian_with_cgroup_v2_apparmor_resolved_and_swap)]
        if all(results):
            results += run_list(machine, AS_NODE, part) + run_list(machine, AS_MASTER, part)
    finally:
        machine.remove()
    return results.count(True), results.count(False)
