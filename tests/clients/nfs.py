"""NFS volumes on a cluster in a virtual machine, which runs Debian's kernel and its NFS server.

A virtual machine is needed because the kernels of many build machines have no NFS. It is made with mmdebstrap, runs
`trireme init`, and has no network but the API server's port, which QEMU forwards.
"""
import os
import shutil
import subprocess
from typing import Self

import coredns
import members
from cluster import Kubernetes, Object, missing_programs
from run import Context

IMAGE = 'example.com/busybox:1'
EXPORT = '/srv/export'
PACKAGES = 'linux-image-cloud-amd64,nfs-kernel-server,nfs-common,libstdc++6,runc,iproute2,kmod,mount,udev'
# Seconds until the cluster is ready; the processor is emulated.
BOOT_TIMEOUT = 600
# Process 1 of the machine. It writes the kubeconfig to the second serial port.
INIT = f"""#!/bin/sh -ex
export PATH=/usr/sbin:/usr/bin:/usr/local/bin
mount -t cgroup2 cgroup /sys/fs/cgroup
hostname machine
ip link set lo up
ip address add 10.0.2.15/24 dev eth0
ip link set eth0 up
ip route add default via 10.0.2.2
mkdir -p {EXPORT} /run/rpcbind
echo '{EXPORT} *(rw,no_root_squash,no_subtree_check,fsid=1)' >/etc/exports
modprobe nfsd
mount -t nfsd nfsd /proc/fs/nfsd
rpcbind
exportfs -a
rpc.mountd
rpc.nfsd --grace-time 10 --lease-time 10
trireme init --disable=dns
trireme image import /busybox.tar
stty -F /dev/ttyS1 raw
{{ cat /var/lib/trireme/admin.conf; echo '# end'; }} >/dev/ttyS1
exec sleep infinity
"""


def prepare(cache: str) -> str | None:
    """Installs Debian for the machine; returns what is missing."""
    if os.uname().machine != 'x86_64':
        return 'an x86-64 machine'
    missing = missing_programs('kubectl', 'busybox') or members.install(
        {'mmdebstrap': 'mmdebstrap', 'qemu-system-x86_64': 'qemu-system-x86', 'mkfs.ext4': 'e2fsprogs'})
    root = os.path.join(cache, 'nfs')
    if not missing and not os.path.exists(root):
        shutil.rmtree(f'{root}.new', ignore_errors=True)
        options = ['--quiet', '--variant=essential', f'--include={PACKAGES}']
        subprocess.run(['mmdebstrap', *options, 'bookworm', f'{root}.new'], check=True)
        os.rename(f'{root}.new', root)
    return missing


class Machine(Kubernetes):
    """The virtual machine with its cluster."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.binary, self.root = os.path.realpath(context.binary), os.path.join(context.cache, 'nfs')

    def write_disk(self, path: str) -> None:
        """Writes a disk image: Debian, the binary, its start script and a container image."""
        subprocess.run(['strip', '-o', f'{self.root}/usr/local/bin/trireme', self.binary], check=True)
        with open(f'{self.root}/init.sh', 'w', encoding='ascii') as file:
            file.write(INIT)
        os.chmod(f'{self.root}/init.sh', 0o755)
        coredns.write_image({'bin/sh': shutil.which('busybox')}, IMAGE, {}, f'{self.root}/busybox.tar')
        subprocess.run(['mkfs.ext4', '-q', '-d', self.root, path, '4G'], stdout=subprocess.DEVNULL, check=True)

    def __enter__(self) -> Self:
        os.makedirs(self.directory)
        disk, console, port = (os.path.join(self.directory, name) for name in ('disk', 'console', 'port'))
        self.write_disk(disk)
        self.process = subprocess.Popen([
            'qemu-system-x86_64', '-accel', 'tcg', '-cpu', 'max', '-m', '2G', '-nodefaults', '-display', 'none',
            '-no-reboot', '-kernel', f'{self.root}/vmlinuz', '-initrd', f'{self.root}/initrd.img',
            '-append', 'root=/dev/vda rw init=/init.sh console=ttyS0 net.ifnames=0 panic=-1 quiet',
            '-drive', f'file={disk},format=raw,if=virtio,cache=unsafe', '-device', 'virtio-rng-pci',
            '-nic', 'user,model=virtio-net-pci,restrict=on,hostfwd=tcp:127.0.0.1:6443-:6443',
            '-serial', f'file:{console}', '-serial', f'file:{port}'], stdin=subprocess.DEVNULL, text=True)

        def kubeconfig() -> str | None:
            if not os.path.exists(port):
                return None
            with open(port, encoding='ascii') as file:
                text = file.read()
            return text if text.endswith('# end\n') else None
        text = members.until(f'the machine has started its cluster (see {console})', kubeconfig, self.check, BOOT_TIMEOUT)
        with open(self.environment['KUBECONFIG'], 'w', encoding='ascii') as file:
            file.write(text.replace('10.0.2.15', '127.0.0.1'))
        return self

    def start_pod(self, name: str, source: Object) -> None:
        """Runs a Pod with a volume at /data."""
        container = {'name': 'shell', 'image': IMAGE, 'command': ['/bin/sh', '-c', 'sleep 3600'],
                     'volumeMounts': [{'name': 'data', 'mountPath': '/data'}]}
        self.apply({'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name}, 'spec': {
            'terminationGracePeriodSeconds': 1, 'containers': [container], 'volumes': [{'name': 'data', **source}]}})
        self.until_condition('pod', name)

    def shell(self, pod: str, line: str) -> str:
        """Output of a command in a Pod."""
        return self.output('kubectl', 'exec', pod, '--', '/bin/sh', '-c', line)

    def nfs_mounts(self) -> list[str]:
        """The machine's mounts of the export."""
        mounts = self.shell('host', 'cat /data/proc/1/mounts').splitlines()
        return [mount for mount in mounts if mount.startswith(f'10.0.2.15:{EXPORT} ')]


def pods_share_a_claim_with_its_mount_options(machine: Machine) -> None:
    spec = {'accessModes': ['ReadWriteMany'], 'storageClassName': 'nfs'}
    machine.apply(
        {'apiVersion': 'v1', 'kind': 'PersistentVolume', 'metadata': {'name': 'export'}, 'spec': {
            **spec, 'capacity': {'storage': '1Gi'}, 'mountOptions': ['vers=4.1'],
            'nfs': {'server': '10.0.2.15', 'path': EXPORT}}},
        {'apiVersion': 'v1', 'kind': 'PersistentVolumeClaim', 'metadata': {'name': 'export'}, 'spec': {
            **spec, 'resources': {'requests': {'storage': '1Gi'}}}})
    for name in ('writer', 'reader'):
        machine.start_pod(name, {'persistentVolumeClaim': {'claimName': 'export'}})
    machine.shell('writer', 'echo row >/data/rows')
    assert machine.shell('reader', 'cat /data/rows') == 'row\n'
    assert machine.shell('host', f'cat /data{EXPORT}/rows') == 'row\n', 'the server has the file'
    mounts = machine.nfs_mounts()
    assert len(mounts) == 2 and all('vers=4.1' in mount for mount in mounts), mounts


def a_read_only_volume_of_a_pod_rejects_writes(machine: Machine) -> None:
    machine.start_pod('inline', {'nfs': {'server': '10.0.2.15', 'path': EXPORT, 'readOnly': True}})
    assert machine.shell('inline', 'cat /data/rows') == 'row\n'
    assert 'Read-only file system' in machine.shell('inline', 'touch /data/new || true')


def deleted_pods_leave_no_mount_and_keep_the_files(machine: Machine) -> None:
    machine.output('kubectl', 'delete', 'pod', 'writer', 'reader', 'inline', '--wait')
    machine.until('nothing is mounted', lambda: not machine.nfs_mounts())
    assert machine.shell('host', f'cat /data{EXPORT}/rows') == 'row\n'


# In this order: each continues with the state that the one before leaves.
SCENARIOS = [pods_share_a_claim_with_its_mount_options, a_read_only_volume_of_a_pod_rejects_writes,
             deleted_pods_leave_no_mount_and_keep_the_files]


def run(context: Context) -> tuple[int, int]:
    """Boots the machine and runs the scenarios; a failure ends the run."""
    with Machine(context) as machine:
        machine.until('the ServiceAccount exists', lambda: machine.get('serviceaccount', 'default'))
        machine.start_pod('host', {'hostPath': {'path': '/'}})
        for scenario in SCENARIOS:
            scenario(machine)
            print(f'{scenario.__name__}: passed', flush=True)
    return len(SCENARIOS), 0
