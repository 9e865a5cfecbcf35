"""The package in a virtual machine with Debian 12: its kernel, systemd, cgroup v2, AppArmor and systemd-resolved.

QEMU uses KVM where it can, and emulates the processor otherwise. The guest reaches nothing outside; commands arrive by
SSH. The system without the package is made once and cached.
"""

import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

import coredns
import debian
import members
from cluster import Object, manifest, missing_programs
from debian import KUBECTL, UNITS
from run import Context

IMAGE = "example.com/busybox:1"
MEMORY_LIMIT = 64 << 20
HEALTH_COMMANDS = ["trireme status", "trireme doctor", "trireme service status"]
# Seconds for a command or a condition, enough for an emulated processor.
TIMEOUT = 900
POLL_INTERVAL = 2
# The guest can't download, so these include the dependencies of the package.
PACKAGES = (
    "linux-image-cloud-amd64,systemd-sysv,systemd-resolved,dbus,udev,kmod,zstd,apparmor,openssh-server,"
    "runc,nftables,iproute2,ca-certificates,kubernetes-client,curl"
)
FILES = {
    "etc/hostname": "vm\n",
    "etc/hosts": "127.0.0.1 localhost\n127.0.1.1 vm\n",
    "etc/fstab": "/dev/vda / ext4 defaults 0 0\n",
    "etc/systemd/network/eth0.network": (
        "[Match]\nName=eth0\n[Network]\nAddress=10.0.2.15/24\nGateway=10.0.2.2\nDNS=10.0.2.3\nIPv6AcceptRA=no\n"
    ),
}
SERVER = {
    "name": "web",
    "image": IMAGE,
    "command": ["/bin/sh", "-c", "httpd -p 8080 -h /data; trap exit TERM; sleep 86400 & wait"],
    "resources": {"limits": {"memory": str(MEMORY_LIMIT)}},
    # With this capability, only AppArmor forbids a mount.
    "securityContext": {"appArmorProfile": {"type": "RuntimeDefault"}, "capabilities": {"add": ["SYS_ADMIN"]}},
    "volumeMounts": [{"name": "data", "mountPath": "/data"}],
}
# Specs by kind; all objects have the name and the label `web`.
WORKLOAD = {
    "PersistentVolumeClaim": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}},
    "Service": {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 8080}]},
    "Pod": {"containers": [SERVER], "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "web"}}]},
}
PAGE = "kept\n"


def base(cache: str) -> Path:
    """Directory of the cached system; another recipe gives another one."""
    return Path(cache, "vm", hashlib.sha256(json.dumps([PACKAGES, FILES]).encode()).hexdigest()[:12])


def build_base(target: Path) -> None:
    """Writes a disk, its kernel and initrd, and root's SSH key."""
    target.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target.parent) as work:
        root, made = Path(work, "root"), Path(work, "made")
        made.mkdir(mode=0o700)
        enable = '--customize-hook=chroot "$1" systemctl --quiet enable systemd-networkd'
        options = ["--quiet", "--variant=apt", f"--include={PACKAGES}", enable]
        subprocess.run(["mmdebstrap", *options, "bookworm", root], check=True)
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", made / "key"], check=True)
        for name, text in {**FILES, "root/.ssh/authorized_keys": (made / "key.pub").read_text()}.items():
            (root / name).parent.mkdir(exist_ok=True)
            (root / name).write_text(text)
        for name in ("vmlinuz", "initrd.img"):
            shutil.copyfile(root / name, made / name)
        subprocess.run(["mkfs.ext4", "-q", "-d", root, made / "disk", "8G"], stdout=subprocess.DEVNULL, check=True)
        made.rename(target)


def prepare(cache: str) -> str | None:
    """Makes the system and the package; returns what is missing."""
    if os.uname().machine != "x86_64":
        return "an x86-64 machine"
    tools = {"qemu-system-x86_64": "qemu-system-x86", "mkfs.ext4": "e2fsprogs", "ssh": "openssh-client"}
    missing = missing_programs("busybox") or members.install({**debian.TOOLS, **tools})
    if missing:
        return missing
    if not base(cache).exists():
        build_base(base(cache))
    debian.build_package(str(base(cache) / "trireme.deb"))
    return None


def accelerators() -> list[str]:
    """QEMU takes the first that opens. On a /dev/kvm without support by the processor, the guest hangs."""
    has_hardware = re.search(r"\b(vmx|svm)\b", Path("/proc/cpuinfo").read_text())
    return ["-accel", "kvm", "-accel", "tcg"] if has_hardware else ["-accel", "tcg"]


class Machine:
    """The running guest. Its writes survive a reboot, but never reach the cached disk."""

    def __init__(self, context: Context) -> None:
        self.base, self.directory = base(context.cache), Path(context.directory)
        command = [
            *("qemu-system-x86_64", *accelerators(), "-cpu", "Westmere", "-smp", "1", "-m", "2G"),
            *("-nodefaults", "-display", "none", "-serial", f"file:{self.directory}/console"),
            *("-kernel", "vmlinuz", "-initrd", "initrd.img"),
            *("-append", "root=/dev/vda rw console=ttyS0 net.ifnames=0 mitigations=off"),
            *("-drive", "file=disk,format=raw,if=virtio,snapshot=on", "-device", "virtio-rng-pci"),
            *("-nic", "user,model=virtio-net-pci,restrict=on,hostfwd=tcp:127.0.0.1:2222-:22"),
        ]
        self.process = subprocess.Popen(command, cwd=self.base, stdin=subprocess.DEVNULL)

    def power_off(self) -> None:
        self.process.kill()
        self.process.wait()

    def run(self, line: str, stdin: bytes = b"") -> str:
        """Output of a shell command that must succeed."""
        assert self.process.poll() is None, f"QEMU ended with {self.process.returncode}"
        options = [
            *("BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR"),
            *("IdentityAgent=none", "ConnectTimeout=20", "ServerAliveInterval=20"),
            # One connection for all commands: a handshake takes an emulated processor seconds.
            *("ControlMaster=auto", "ControlPersist=yes", f"ControlPath={self.directory}/ssh"),
        ]
        ssh = ["ssh", "-Fnone", f"-i{self.base}/key", "-p2222", *(f"-o{one}" for one in options), "root@127.0.0.1"]
        done = subprocess.run(
            [*ssh, line], input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=TIMEOUT
        )
        output = done.stdout.decode(errors="replace")
        if done.returncode:
            raise subprocess.CalledProcessError(done.returncode, [line], output)
        return output

    def until(self, condition: str, is_met: Callable[[], object]) -> None:
        debian.until(condition, is_met, TIMEOUT, POLL_INTERVAL)

    def get(self, kind: str) -> Object:
        """An object of the workload."""
        return json.loads(self.run(f"{KUBECTL} get --raw /api/v1/namespaces/default/{kind}s/web"))

    def container(self) -> str | None:
        """ID of the workload's container, if it is ready."""
        statuses = self.get("pod")["status"].get("containerStatuses", [])
        return next((status["containerID"] for status in statuses if status["ready"]), None)

    def in_pod(self, line: str) -> str:
        return self.run(f"{KUBECTL} exec web -- /bin/sh -c {shlex.quote(line)}")

    def until_served(self) -> None:
        """Waits until the Service answers the machine at its address, and the Pod at its name."""
        address = self.get("service")["spec"]["clusterIP"]
        self.until("the machine reaches the Service", lambda: self.run(f"curl -sSf -m 20 http://{address}") == PAGE)
        request = "timeout 20 wget -qO- http://web.default"
        self.until("the Pod reaches the Service", lambda: self.in_pod(request) == PAGE)

    def until_healthy(self) -> None:
        self.until("all health commands succeed", lambda: self.run(" && ".join(HEALTH_COMMANDS)))


def debian_boots_with_cgroup_v2_apparmor_and_resolved(machine: Machine) -> None:
    machine.until("systemd has started", lambda: machine.run("systemctl is-system-running --wait"))
    machine.run("test -f /sys/fs/cgroup/cgroup.controllers && aa-enabled && grep 127.0.0.53 /etc/resolv.conf")


def init_creates_a_healthy_cluster(machine: Machine) -> None:
    machine.run("cat >/opt/trireme.deb", (machine.base / "trireme.deb").read_bytes())
    machine.run("DEBIAN_FRONTEND=noninteractive apt-get install -y /opt/trireme.deb")
    machine.run("trireme init")
    machine.until("DNS is ready", lambda: debian.dns_pods(machine))
    machine.until_healthy()


def a_pod_serves_behind_a_service(machine: Machine) -> None:
    archive = machine.directory / "busybox.tar"
    coredns.write_image({"bin/sh": shutil.which("busybox")}, IMAGE, {}, archive)
    machine.run("cat >/opt/busybox.tar && trireme image import /opt/busybox.tar", archive.read_bytes())
    metadata = {"name": "web", "labels": {"app": "web"}}
    objects = [
        {"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec} for kind, spec in WORKLOAD.items()
    ]
    machine.run(f"{KUBECTL} create --validate=false -f -", manifest(objects).encode())
    machine.until("the Pod is ready", machine.container)
    machine.in_pod(f"printf {shlex.quote(PAGE)} >/data/index.html")
    machine.until_served()


def the_pod_has_its_memory_limit_and_apparmor_profile(machine: Machine) -> None:
    found = machine.in_pod("cat /sys/fs/cgroup/memory.max /proc/1/attr/current /proc/self/attr/current").splitlines()
    assert found == [str(MEMORY_LIMIT), *["trireme-default (enforce)"] * 2], found
    # AppArmor's error is EACCES; that of seccomp or a missing capability is EPERM.
    output = machine.in_pod("mkdir -p /mnt && ! mount -t tmpfs none /mnt")
    assert "Permission denied" in output, output


def health_commands_name_a_unit_that_is_down(machine: Machine) -> None:
    for unit in UNITS:
        machine.run(f"systemctl stop {unit}")
        for command in HEALTH_COMMANDS:
            output = machine.run(f"! {command}")
            assert f"the {unit.removeprefix('trireme-')} service is not running" in output, f"{command}: {output}"
        machine.run("trireme service start")
        machine.until_healthy()


def health_commands_name_the_error_of_a_unit_that_cannot_start(machine: Machine) -> None:
    config = "/etc/trireme/node.yaml"
    machine.run(f"cp -p {config} /opt && echo 'no-such-flag: 1' >>{config}")
    machine.run("systemctl restart --no-block trireme-node")
    machine.until("the unit has failed", lambda: int(machine.run("systemctl show -P NRestarts trireme-node")))
    for command in HEALTH_COMMANDS:
        output = machine.run(f"! {command}")
        assert re.search("the node service exited: .*no-such-flag", output), f"{command}: {output}"
    machine.run(f"cp -p /opt/node.yaml {config} && trireme service start")
    machine.until_healthy()


def the_container_survives_a_restart_of_the_units(machine: Machine) -> None:
    machine.until("the Pod is ready", machine.container)
    container, pids = machine.container(), debian.main_pids(machine)
    machine.run("trireme service restart")
    machine.until_healthy()
    assert not pids & debian.main_pids(machine), "an old process still runs"
    machine.until_served()
    machine.until("the same container runs", lambda: machine.container() == container)


def routes_survive_a_restart_of_networkd(machine: Machine) -> None:
    before = machine.run("ip route")
    machine.run("systemctl restart systemd-networkd && /lib/systemd/systemd-networkd-wait-online")
    after = machine.run("ip route")
    assert after == before, f"{before}became\n{after}"
    machine.until_served()


def data_and_pod_are_back_after_a_reboot(machine: Machine) -> None:
    boot_id = "cat /proc/sys/kernel/random/boot_id"
    boot, container = machine.run(boot_id), machine.container()
    # The delay lets this command return.
    machine.run("systemd-run --on-active=2 --timer-property=AccuracySec=1 systemctl reboot")
    machine.until("the machine has booted again", lambda: machine.run(boot_id) != boot)
    machine.until("a new container is ready", lambda: machine.container() not in (None, container))
    machine.until_healthy()
    machine.until_served()
    the_pod_has_its_memory_limit_and_apparmor_profile(machine)


# In this order: each continues with the state that the one before leaves.
SCENARIOS = [
    debian_boots_with_cgroup_v2_apparmor_and_resolved,
    init_creates_a_healthy_cluster,
    a_pod_serves_behind_a_service,
    the_pod_has_its_memory_limit_and_apparmor_profile,
    health_commands_name_a_unit_that_is_down,
    health_commands_name_the_error_of_a_unit_that_cannot_start,
    the_container_survives_a_restart_of_the_units,
    routes_survive_a_restart_of_networkd,
    data_and_pod_are_back_after_a_reboot,
]


def run(context: Context) -> tuple[int, int]:
    """Boots the machine and runs the scenarios."""
    return debian.run_scenarios(Machine(context), SCENARIOS, context.directory)
