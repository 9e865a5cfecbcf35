"""The Debian package on a bare Debian 12: `apt install`, and the units under a real systemd.

mmdebstrap makes the system. It boots in namespaces, without any program of this machine.
"""
import contextlib
import glob
import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from typing import Any

import run as runner
import members

REPOSITORY = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
UNITS = ['trireme-server', 'trireme-node']
KUBECTL = 'kubectl --kubeconfig /var/lib/trireme/admin.conf'
# Programs that make the system and the package, with their own packages.
TOOLS = {'mmdebstrap': 'mmdebstrap', 'dpkg-shlibdeps': 'dpkg-dev'}
# Name of the machine and of its cgroup.
NAME = 'trireme-debian'
# Seconds until a condition must be met.
TIMEOUT = 120
# Moves the shell into a cgroup of its own in every hierarchy.
ENTER_CGROUP = f'''
for root in /sys/fs/cgroup /sys/fs/cgroup/*; do
  [ -f "$root/cgroup.procs" ] || continue
  at=$root/{NAME}; mkdir -p "$at"
  for file in cpuset.cpus cpuset.mems; do
    if [ -f "$root/$file" ] && [ -f "$at/$file" ]; then cat "$root/$file" >"$at/$file"; fi
  done
  echo $$ >"$at/cgroup.procs"
done 2>/dev/null
'''
# Starts systemd as process 1 in the root file system $1, in new namespaces.
BOOT = '''
set -euo pipefail
root=$1
mount --make-rprivate /
mount --bind "$root" "$root"
mount -t proc proc "$root/proc"
mount -t sysfs sys "$root/sys"
mount --rbind /dev "$root/dev"
mount -t tmpfs run "$root/run"
if [ -f /sys/fs/cgroup/cgroup.controllers ]; then
  mount -t cgroup2 cgroup "$root/sys/fs/cgroup"
else
  mount -t tmpfs -o mode=755 cgroup "$root/sys/fs/cgroup"
  for controller in /sys/fs/cgroup/*/; do
    controller=$(basename "$controller") at=$root/sys/fs/cgroup/$(basename "$controller")
    mkdir -p "$at"
    case $controller in
      unified) mount -t cgroup2 cgroup "$at" ;;
      systemd) mount -t cgroup -o none,name=systemd cgroup "$at" ;;
      *) mount -t cgroup -o "$controller" cgroup "$at" ;;
    esac
  done
fi
ip link set lo up
ip link add eth0 type veth peer name router
ip addr add 10.88.0.1/24 dev eth0
ip link set eth0 up
ip link set router up
ip route add default via 10.88.0.254
hostname debian
cd "$root"
mkdir -p old
pivot_root . old
umount -l /old
cd /
exec env -i container=other PATH=/usr/sbin:/usr/bin /lib/systemd/systemd
'''


def build_package(path: str) -> None:
    """Writes the Debian package of the binary under test."""
    with tempfile.TemporaryDirectory() as dist:
        environment = {**os.environ, 'TRIREME': runner.find_binary(None), 'DIST': dist,
                       'DPKG_DEB_COMPRESSOR_TYPE': 'gzip', 'DPKG_DEB_COMPRESSOR_LEVEL': '1'}
        script = os.path.join(REPOSITORY, 'scripts', 'package.sh')
        subprocess.run([script], env=environment, stdout=subprocess.DEVNULL, check=True)
        [package] = glob.glob(os.path.join(dist, '*.deb'))
        shutil.copyfile(package, path)


def prepare(cache):
    """Packages the program and installs it on a new system; returns what is missing."""
    if os.geteuid() != 0:
        return 'root'
    missing = members.install(TOOLS)
    if missing:
        return missing
    root = os.path.join(cache, 'debian')
    shutil.rmtree(root, ignore_errors=True)
    named = os.path.join(cache, 'trireme.deb')
    build_package(named)
    # mmdebstrap turns off recommended packages, which apt installs by default.
    install = ('chroot "$1" env DEBIAN_FRONTEND=noninteractive '
               'apt-get install -y -o APT::Install-Recommends=true /opt/trireme.deb')
    hooks = [f'--customize-hook={hook}' for hook in [f'copy-in {named} /opt', install]]
    options = ['--quiet', '--variant=apt', '--include=systemd-sysv', *hooks]
    subprocess.run(['mmdebstrap', *options, 'bookworm', root], check=True)
    return None


class Machine:
    """The system, while it runs."""

    def __init__(self, root):
        self.root = root
        self.process = None

    def boot(self):
        """Starts systemd and waits until it has started all units."""
        unshare = 'exec unshare --mount --uts --ipc --pid --net --cgroup --fork --kill-child bash -c "$0" boot "$1"'
        self.process = subprocess.Popen(['bash', '-c', ENTER_CGROUP + unshare, BOOT, self.root])
        until('systemd has started', lambda: self.run('systemctl is-system-running').strip() == 'running')

    def power_off(self):
        """Kills all processes at once."""
        self.process.kill()
        self.process.wait()

    def run(self, line):
        """Runs a shell command; returns its output."""
        children = f'/proc/{self.process.pid}/task/{self.process.pid}/children'
        with open(children, encoding='ascii') as file:
            init = file.read().strip()
        if not init:
            raise OSError('process 1 is not running')
        enter = f'exec nsenter -t {init} --all --root --wdns=/ env -i PATH=/usr/sbin:/usr/bin HOME=/root bash -c "$0"'
        command = ['bash', '-c', ENTER_CGROUP + enter, line]
        return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=True,
                              timeout=TIMEOUT, cwd='/').stdout


def until(condition, is_met, timeout=TIMEOUT, interval=0.2):
    """Waits for a condition; a command that fails does not meet it."""
    end = time.monotonic() + timeout
    while True:
        error = None
        try:
            if is_met():
                return
        except (subprocess.SubprocessError, OSError) as problem:
            error = getattr(problem, 'output', None) or problem
        if time.monotonic() > end:
            raise TimeoutError(f'{condition}: {error}')
        time.sleep(interval)


def dns_pods(machine):
    """Containers of the DNS Pods, once all are ready."""
    pods = json.loads(machine.run(f'{KUBECTL} -n kube-system get pods -l k8s-app=kube-dns -o json'))['items']
    statuses = [status for pod in pods for status in pod['status'].get('containerStatuses', [])]
    ready = len(statuses) == 2 and all(status['ready'] for status in statuses)
    return {status['containerID'] for status in statuses} if ready else None


def units_are_valid(machine):
    machine.run('systemd-analyze verify --man=no ' + ' '.join(f'{unit}.service' for unit in UNITS))


def init_starts_the_units(machine):
    machine.run('trireme init --profile fast')
    # By default a node accepts no Pods if less than 10 % of the disk, which is this host's, is free.
    machine.run("echo 'eviction-hard: nodefs.available<100Mi' >>/etc/trireme/node.yaml; trireme service restart")
    assert machine.run(f'systemctl is-enabled {" ".join(UNITS)}').split() == ['enabled'] * 2
    until('both units are active', lambda: machine.run(f'systemctl is-active {" ".join(UNITS)}'))
    until('DNS is ready', lambda: dns_pods(machine))


def killed_services_restart_beside_their_containers(machine):
    before = dns_pods(machine)
    machine.run(f'systemctl kill --kill-who=main --signal=KILL {" ".join(UNITS)}')
    until('systemd has restarted both', lambda: machine.run(
        f'systemctl show --property=NRestarts --value {" ".join(UNITS)}').split() == ['1', '1'])
    until('both units are active', lambda: machine.run(f'systemctl is-active {" ".join(UNITS)}'))
    until('the same containers run', lambda: dns_pods(machine) == before)


def upgrade_restarts_the_services_only(machine):
    before, pids = dns_pods(machine), main_pids(machine)
    machine.run('dpkg --install /opt/trireme.deb')
    until('both units are active', lambda: machine.run(f'systemctl is-active {" ".join(UNITS)}'))
    assert not pids & main_pids(machine), 'the old program still runs'
    until('the same containers run', lambda: dns_pods(machine) == before)


def main_pids(machine):
    """Process IDs of the services."""
    return set(machine.run(f'systemctl show --property=MainPID --value {" ".join(UNITS)}').split())


def cluster_starts_at_boot(machine):
    machine.run(f'{KUBECTL} create configmap kept')
    machine.power_off()
    machine.boot()
    until('the object is there', lambda: machine.run(f'{KUBECTL} get configmap kept'))
    until('DNS is ready', lambda: dns_pods(machine))


def uninstall_leaves_nothing(machine):
    machine.run('trireme uninstall --yes --delete-backups')
    assert not os.path.exists(os.path.join(machine.root, 'var/lib/trireme'))
    assert 'trireme' not in machine.run('systemctl list-units --plain --no-legend "trireme*"')
    machine.run('apt-get remove -y trireme')


# In this order: each continues with the state that the one before leaves.
SCENARIOS = [units_are_valid, init_starts_the_units, killed_services_restart_beside_their_containers,
             upgrade_restarts_the_services_only, cluster_starts_at_boot, uninstall_leaves_nothing]


def run_scenarios(machine: Any, scenarios: Sequence[Callable[[Any], None]], directory: str) -> tuple[int, int]:
    """Runs scenarios up to the first failure, which saves the journal, and powers the machine off."""
    passed = 0
    try:
        for scenario in scenarios:
            start = time.monotonic()
            scenario(machine)
            passed += 1
            print(f'{scenario.__name__}: {time.monotonic() - start:.1f} s', flush=True)
    except (subprocess.SubprocessError, AssertionError, TimeoutError) as error:
        is_command = isinstance(error, subprocess.CalledProcessError)
        print(f'{scenario.__name__}:', f'{error.cmd[-1]}\n{error.output}' if is_command else error)
        with contextlib.suppress(subprocess.SubprocessError), open(os.path.join(directory, 'journal'), 'w') as file:
            file.write(machine.run('journalctl'))
        return passed, 1
    finally:
        machine.power_off()
    return passed, 0


def run(context):
    """Boots the system and runs the scenarios."""
    machine = Machine(os.path.join(context.cache, 'debian'))
    machine.boot()
    return run_scenarios(machine, SCENARIOS, context.directory)
