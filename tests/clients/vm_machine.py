"""A virtual machine with Debian 12: its kernel, systemd, cgroup v2, AppArmor and systemd-resolved.

QEMU uses KVM where it can, and emulates the processor otherwise. The guest reaches only the test's network namespace;
commands arrive by SSH. The system without the package is made once and cached.
"""

import hashlib
import json
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

import debian
from cluster import Object
from run import Context

HOST, GUEST = "10.0.2.2", "10.0.2.15"
# Seconds for a command or a boot, and for any other condition; enough for an emulated processor.
LONG_TIMEOUT, TIMEOUT = 900, 360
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
        f"[Match]\nName=eth0\n[Network]\nAddress={GUEST}/24\nGateway={HOST}\nDNS=10.0.2.3\nIPv6AcceptRA=no\n"
    ),
}
# Makes the program $1 a master in a new mount namespace, with all its files in the current directory.
INIT = f"""
mount -t tmpfs run /run
mount -t tmpfs cgroup /sys/fs/cgroup
for dir in etc var/lib var/log; do
  mkdir -p $dir $dir.work
  mount -t overlay -o lowerdir=/$dir,upperdir=$dir,workdir=$dir.work overlay /$dir
done
"$1" init --no-node --name master --set drills=true --advertise-address {HOST} --output json >init.json
cp /var/lib/trireme/admin.conf kubeconfig
"""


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


def accelerators() -> list[str]:
    """QEMU takes the first that opens. On a /dev/kvm without support by the processor, the guest hangs."""
    has_hardware = re.search(r"\b(vmx|svm)\b", Path("/proc/cpuinfo").read_text())
    return ["-accel", "kvm", "-accel", "tcg"] if has_hardware else ["-accel", "tcg"]


def output_of(command: list[str], stdin: bytes = b"", cwd: Path | None = None) -> str:
    """Output and errors of a command that must succeed."""
    done = subprocess.run(
        command, input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=LONG_TIMEOUT, cwd=cwd
    )
    output = done.stdout.decode(errors="replace")
    if done.returncode:
        raise subprocess.CalledProcessError(done.returncode, command, output)
    return output


def until(condition: str, is_met: Callable[[], object], timeout: int = TIMEOUT) -> None:
    debian.until(condition, is_met, timeout, POLL_INTERVAL)


class Machine:
    """The guest, on a copy of the cached disk, and the cluster that it belongs to."""

    def __init__(self, context: Context) -> None:
        self.base, self.directory = base(context.cache), Path(context.directory)
        self.binary = Path(context.binary).resolve()
        self.disk, self.kubeconfig = self.directory / "disk", self.directory / "kubeconfig"
        self.process: subprocess.Popen[bytes] | None = None
        output_of(["cp", "--sparse=always", str(self.base / "disk"), str(self.disk)])
        network = f"tuntap add vm mode tap\naddress add {HOST}/24 dev vm\nlink set vm up\n"
        output_of(["ip", "-batch", "-"], network.encode())

    def is_on(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def boot(self) -> None:
        """Starts the guest unless it is running, and waits for systemd."""
        command = [
            *("qemu-system-x86_64", *accelerators(), "-cpu", "Westmere", "-smp", "1", "-m", "2G"),
            *("-nodefaults", "-display", "none", "-serial", "chardev:console"),
            *("-chardev", f"file,id=console,append=on,path={self.directory}/console"),
            *("-kernel", "vmlinuz", "-initrd", "initrd.img"),
            *("-append", "root=/dev/vda rw console=ttyS0 net.ifnames=0 mitigations=off cryptomgr.notests"),
            *("-drive", f"file={self.disk},format=raw,if=virtio,cache=unsafe", "-device", "virtio-rng-pci"),
            *("-nic", "tap,model=virtio-net-pci,ifname=vm,script=no,downscript=no"),
        ]
        if not self.is_on():
            self.process = subprocess.Popen(command, cwd=self.base, stdin=subprocess.DEVNULL)
        is_started = "systemctl is-system-running --wait | grep -x -e running -e degraded"
        until("systemd has started", lambda: self.run(is_started), LONG_TIMEOUT)

    def remove(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        self.disk.unlink()

    def run(self, line: str, stdin: bytes = b"") -> str:
        """Output of a shell command that must succeed."""
        assert self.is_on(), "QEMU is not running"
        options = [
            *("BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR"),
            *("IdentityAgent=none", "ConnectTimeout=20", "ServerAliveInterval=20"),
            # One connection for all commands: a handshake takes an emulated processor seconds.
            *("ControlMaster=auto", "ControlPersist=yes", f"ControlPath={self.directory}/ssh"),
        ]
        ssh = ["ssh", "-Fnone", f"-i{self.base}/key", *(f"-o{one}" for one in options), f"root@{GUEST}"]
        return output_of([*ssh, line], stdin)

    def start_master_outside(self) -> str:
        """Creates a cluster beside the guest; returns the command that joins a node."""
        output_of(["unshare", "--mount", "sh", "-ec", INIT, "init", str(self.binary)], cwd=self.directory)
        return str(json.loads((self.directory / "init.json").read_text())["join"]["node"])

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        """Runs the host's kubectl, whose start takes no seconds."""
        flags = [f"--kubeconfig={self.kubeconfig}", f"--cache-dir={self.directory}/cache"]
        return output_of(["env", "NO_PROXY=*", "kubectl", *flags, *arguments], stdin.encode())

    def get(self, path: str) -> Object:
        """An object or list of the core group; a relative path is in the default namespace."""
        prefix = "/api/v1" if path.startswith("/") else "/api/v1/namespaces/default/"
        return dict(json.loads(self.kubectl("get", "--request-timeout=30s", "--raw", prefix + path)))

    def create(self, *objects: Object) -> None:
        """Creates objects in the default namespace, without the discovery of all groups."""
        for one in objects:
            root = "apis" if "/" in one["apiVersion"] else "api"
            plural = re.sub("y$", "ie", one["kind"].lower()) + "s"
            path = f"/{root}/{one['apiVersion']}/namespaces/default/{plural}"
            self.kubectl("create", "--raw", path, "-f", "-", stdin=json.dumps(one))

    def in_pod(self, name: str, line: str) -> str:
        output = self.kubectl("exec", name, "--", "/bin/sh", "-c", line)
        # kubectl logs each API group that is not served yet.
        return re.sub(r"(?m)^[EW]\d{4} .*\n", "", output)
