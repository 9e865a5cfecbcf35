"""Runs the suite's DNS tests with CoreDNS instead of our DNS. Builds CoreDNS from its module, and an image with it."""
import hashlib
import io
import json
import os
import re
import shutil
import subprocess
import tarfile

HERE = os.path.dirname(os.path.abspath(__file__))
IMAGE = 'docker.io/coredns/coredns:1.15.0'
CARGO = ['cargo', 'test', '--locked', '--offline', '-p', 'trireme', '-p', 'suite', '--test', 'cluster']


def archive(cache):
    """Path of the image archive."""
    return os.path.join(cache, 'coredns', 'coredns.tar')


def prepare(cache):
    """Builds CoreDNS, its image and the tests; returns what is missing."""
    if not shutil.which('go'):
        return 'go'
    if os.geteuid() != 0:
        return 'root'
    folder = os.path.dirname(archive(cache))
    os.makedirs(folder, exist_ok=True)
    program = os.path.join(folder, 'coredns')
    build = ['go', 'build', '-trimpath', '-ldflags', '-s -w', '-o', program, '.']
    subprocess.run(build, cwd=os.path.join(HERE, 'coredns'), env={**os.environ, 'CGO_ENABLED': '0'}, check=True)
    config = {'Entrypoint': ['/coredns'], 'WorkingDir': '/', 'User': '65532:65532'}
    write_image({'coredns': program}, IMAGE, config, archive(cache))
    subprocess.run([*CARGO, '--no-run'], cwd=HERE, check=True)
    return None


def write_image(programs, image, config, path):
    """Writes an image archive that contains only these programs."""
    files = {}
    for name, program in programs.items():
        with open(program, 'rb') as file:
            files[name] = (file.read(), 0o755)
    layer = tar(files)
    config = json.dumps({
        'architecture': 'arm64' if os.uname().machine == 'aarch64' else 'amd64', 'os': 'linux',
        'config': config,
        'rootfs': {'type': 'layers', 'diff_ids': ['sha256:' + hashlib.sha256(layer).hexdigest()]},
    }).encode()
    name = hashlib.sha256(config).hexdigest() + '.json'
    manifest = json.dumps([{'Config': name, 'RepoTags': [image], 'Layers': ['layer.tar']}]).encode()
    with open(path, 'wb') as file:
        file.write(tar({name: (config, 0o644), 'layer.tar': (layer, 0o644), 'manifest.json': (manifest, 0o644)}))


def tar(files):
    """Returns a tar archive; `files` has name -> (content, mode)."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode='w') as made:
        for name, (content, mode) in files.items():
            info = tarfile.TarInfo(name)
            info.size, info.mode = len(content), mode
            made.addfile(info, io.BytesIO(content))
    return out.getvalue()


def run(context):
    """Runs the DNS tests of the suite."""
    environment = {**os.environ, 'COREDNS': archive(context.cache), 'TRIREME': os.path.realpath(context.binary)}
    command = [*CARGO, '--', 'dns::', 'zz_teardown::']
    said = subprocess.run(command, cwd=HERE, env=environment, stdout=subprocess.PIPE, text=True)
    print(said.stdout)
    passed = sum(int(count) for count in re.findall(r'(\d+) passed', said.stdout))
    failed = sum(int(count) for count in re.findall(r'(\d+) failed', said.stdout))
    return passed, failed or int(said.returncode != 0)
