"""Upstream's sidecars and a small CSI driver in the suite's CSI tests.

The driver is in `csi/`. Its own test holds it against csi-sanity, the interface's conformance tests.
"""
import os
import re
import shutil
import subprocess
from pathlib import Path

import coredns
from run import Context

HERE = os.path.dirname(os.path.abspath(__file__))
IMAGE = 'example.com/csi-directories:1'
MODULE = os.path.join(HERE, 'csi')
# Definitions and roles that the sidecars need, by module of github.com/kubernetes-csi.
MANIFESTS = {
    'external-attacher/v4': 'deploy/kubernetes/rbac.yaml',
    'external-provisioner/v6': 'deploy/kubernetes/rbac.yaml',
    'external-resizer/v2': 'deploy/kubernetes/rbac.yaml',
    'external-snapshotter/v8': 'deploy/kubernetes/*/rbac-*snapshot*.yaml',
    'external-snapshotter/client/v8': 'config/crd/*.k8s.io_*.yaml',
}
CARGO = ['cargo', 'test', '--locked', '--offline', '-p', 'trireme', '-p', 'suite',
         '--features', 'suite/csi-driver', '--test', 'cluster']


def archive(cache: str) -> str:
    """Path of the image."""
    return os.path.join(cache, 'csi', 'csi.tar')


def upstream_manifests() -> str:
    """MANIFESTS as one YAML stream."""
    files: list[Path] = []
    for module, pattern in MANIFESTS.items():
        command = ['go', 'list', '-m', '-f', '{{.Dir}}', f'github.com/kubernetes-csi/{module}']
        files += sorted(Path(subprocess.check_output(command, cwd=MODULE, text=True).strip()).glob(pattern))
    return '\n---\n'.join(file.read_text() for file in files)


def prepare(cache: str) -> str | None:
    """Builds the programs, their image and the tests; returns what is missing."""
    if not shutil.which('go'):
        return 'go'
    if os.geteuid() != 0:
        return 'root'
    folder = Path(archive(cache)).with_name('bin')
    folder.mkdir(parents=True, exist_ok=True)
    environment = {**os.environ, 'CGO_ENABLED': '0'}
    # The sidecars are the tools of go.mod.
    for output, package in [(folder / 'driver', '.'), (folder, 'tool')]:
        build = ['go', 'build', '-trimpath', '-ldflags', '-s -w', '-o', str(output), package]
        subprocess.run(build, cwd=MODULE, env=environment, check=True)
    subprocess.run(['go', 'test', '-trimpath', '-vet=off', '.'], cwd=MODULE, env=environment, check=True)
    coredns.write_image({program.name: str(program) for program in folder.iterdir()}, IMAGE, {}, archive(cache))
    Path(archive(cache)).with_suffix('.yaml').write_text(upstream_manifests())
    subprocess.run([*CARGO, '--no-run'], cwd=HERE, check=True)
    return None


def run(context: Context) -> tuple[int, int]:
    """Runs the suite's CSI tests with the driver."""
    binary = os.path.realpath(context.binary)
    environment = {**os.environ, 'CSI_DRIVER': archive(context.cache), 'TRIREME': binary}
    command = [*CARGO, '--', '--test-threads=8', 'csi::']
    said = subprocess.run(command, cwd=HERE, env=environment, stdout=subprocess.PIPE, text=True)
    print(said.stdout)
    passed = sum(int(count) for count in re.findall(r'(\d+) passed', said.stdout))
    failed = sum(int(count) for count in re.findall(r'(\d+) failed', said.stdout))
    return passed, failed or int(said.returncode != 0)
