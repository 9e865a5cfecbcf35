"""Stand-ins for the images of Kubernetes' end-to-end tests, as the blobs and manifests of a registry.

The test programs are built from upstream's sources. Everything around them comes from Debian's packages, where upstream
takes Alpine's.
"""

import hashlib
import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

PACKAGES = "bash-static bind9-dnsutils busybox curl iproute2 netcat-openbsd nginx-light socat".split()
NGINX = """events {}
http {
  include mime.types;
  server { listen 80; root /usr/share/nginx/html; }
}
"""
# The shell of Debian's busybox drops variables with names such as `a-b`, which that of upstream's image passes on. Bash
# keeps them, but has other error messages.
SHELL = r"""#include <ctype.h>
#include <unistd.h>
int main(int count, char **arguments, char **environment) {
  for (char **variable = environment; *variable; variable++)
    for (char *c = *variable; *c && *c != '='; c++)
      if (isdigit(**variable) || !(isalnum(*c) || *c == '_')) return execv("/bin/bash-static", arguments);
  return execv("/bin/busybox", arguments);
}
"""
# The DRA tests run their driver in their own process. In this mode of csi-driver-host-path, the only one that they use,
# each connection of the agent to a Unix socket is paired with one that the driver has made through port forwarding.
SOCKET_PROXY = r"""#include <err.h>
#include <netinet/in.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/un.h>
#include <unistd.h>
int listening(int family, void *address, int size) {
  int fd = socket(family, SOCK_STREAM, 0);
  if (bind(fd, address, size) || listen(fd, 64)) err(1, "listen");
  return fd;
}
int relay(int one, int other) {
  char buffer[16384];
  for (struct pollfd ends[] = {{one, POLLIN}, {other, POLLIN}}; poll(ends, 2, -1) > 0;) {
    int from = !ends[0].revents, size = read(ends[from].fd, buffer, sizeof buffer);
    if (size <= 0 || write(ends[!from].fd, buffer, size) != size) break;
  }
  return 0;
}
int main(int count, char **arguments) {
  struct sockaddr_un path = {AF_UNIX};
  int port = 0;
  while (*++arguments) {
    sscanf(*arguments, "--endpoint=%107s", path.sun_path);
    sscanf(*arguments, "--proxy-endpoint=tcp://:%d", &port);
  }
  struct sockaddr_in address = {AF_INET, htons(port)};
  int drivers = listening(AF_INET, &address, sizeof address);
  unlink(path.sun_path);
  int agents = listening(AF_UNIX, &path, sizeof path);
  for (signal(SIGCHLD, SIG_IGN);;) {
    int agent = accept(agents, 0, 0), driver = accept(drivers, 0, 0);
    if (!fork()) return relay(agent, driver);
    close(agent), close(driver);
  }
}
"""
AGNHOST = {"Entrypoint": ["/agnhost"], "Cmd": ["pause"], "WorkingDir": "/"}
WEB = {**AGNHOST, "Cmd": ["test-webserver"]}
# By the last part of an image's name: its layers from the lowest, and its configuration.
IMAGES = {
    "agnhost": (["debian", "agnhost"], AGNHOST),
    "nautilus": (["debian", "agnhost", "nautilus"], WEB),
    "kitten": (["debian", "agnhost", "kitten"], WEB),
    "nginx": (["debian", "nginx"], {"Cmd": ["nginx", "-g", "daemon off;"], "StopSignal": "SIGQUIT"}),
    "glibc-dns-testing": (["debian"], {"Cmd": ["bash"]}),
    "nonroot": (["debian"], {"Cmd": ["bash"], "User": "1234"}),
    "busybox": (["busybox"], {"Cmd": ["sh"]}),
    "nonewprivs": (["busybox", "nonewprivs"], {"Cmd": ["nnp"]}),
    "sample-apiserver": (["busybox", "sample-apiserver"], {"Entrypoint": ["/sample-apiserver"]}),
    "sample-device-plugin": (["busybox", "sample-device-plugin"], {"Entrypoint": ["/sample-device-plugin"]}),
    "hostpathplugin": (["busybox", "hostpathplugin"], {"Entrypoint": ["/hostpathplugin"]}),
    "etcd": (["busybox", "etcd"], {"Cmd": ["etcd"]}),
    "pause": (["pause"], {"Entrypoint": ["/pause"], "User": "65535:65535"}),
}
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
OCI = "application/vnd.oci.image"
MANIFEST = f"{OCI}.manifest.v1+json"
# File with the digest of the manifest of each reference. It is written last.
INDEX = "references.json"


def base_name(reference: str) -> str:
    return reference.rpartition("/")[2].partition(":")[0]


def build(sources: Path, programs: Path, references: list[str], store: Path) -> None:
    """Fills `store` with files named by their digests. `sources` is the module k8s.io/kubernetes."""
    shutil.rmtree(store, ignore_errors=True)
    store.mkdir(parents=True)
    with tempfile.TemporaryDirectory(prefix="trireme-images-", dir=store.parent) as directory:
        roots = Path(directory)
        debian(roots / "debian")
        busybox(roots / "busybox", roots / "debian")
        compile_c((sources / "build/pause/linux/pause.c").read_text(), roots / "pause/pause")
        agnhost(roots / "agnhost", roots / "debian", sources, programs)
        private_registry(roots / "agnhost/var/registry/pause", store, layer(store, roots / "pause"))
        for name in ("nautilus", "kitten"):
            for file in (f"{name}.jpg", "data.json"):
                copy(sources / "test/images" / name / "html" / file, roots / name / file)
        write(roots / "nginx/etc/nginx/nginx.conf", NGINX)
        copy(programs / "nonewprivs", roots / "nonewprivs/usr/local/bin/nnp").chmod(0o6755)
        copy(programs / "sample-apiserver", roots / "sample-apiserver/sample-apiserver")
        copy(programs / "sample-device-plugin", roots / "sample-device-plugin/sample-device-plugin")
        compile_c(SOCKET_PROXY, roots / "hostpathplugin/hostpathplugin")
        copy(programs / "etcd", roots / "etcd/usr/local/bin/etcd")
        layers = {root.name: layer(store, root) for root in roots.iterdir()}
    index = {}
    # The tests' list of images has another tag than this manifest.
    plugin = (sources / "test/e2e/testing-manifests/sample-device-plugin/sample-device-plugin.yaml").read_text()
    for reference in [*references, *re.findall(r"image: (\S+)", plugin)]:
        if base_name(reference) in IMAGES:
            parts, config = IMAGES[base_name(reference)]
            # Tests change an image's tag and expect another image.
            labelled = {**config, "Labels": {"reference": reference}}
            index[reference] = image(store, [layers[part] for part in parts], labelled)
    write(store / INDEX, json.dumps(index))


def debian(root: Path) -> None:
    """Debian's packages; busybox adds the commands that no package has."""
    options = [
        "--quiet",
        "--variant=essential",
        f"--include={','.join(PACKAGES)}",
        *(f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ("doc", "locale", "man")),
        '--customize-hook=chroot "$1" busybox --install -s 2>/dev/null || true',
    ]
    subprocess.run(["mmdebstrap", *options, "bookworm", root], check=True)


def busybox(root: Path, base: Path) -> None:
    def inside(*command: str) -> str:
        return subprocess.check_output(["chroot", base, *command], text=True)

    for file in ["/bin/busybox", "/bin/bash-static", *re.findall(r"(/\S+) \(", inside("ldd", "/bin/busybox"))]:
        copy(base / inside("realpath", file).strip()[1:], root / file[1:])
    for command in set(inside("busybox", "--list").split()) - {"busybox", "sh"}:
        (root / "bin" / command).symlink_to("busybox")
    compile_c(SHELL, root / "bin/sh")
    for name, mode in {"home": 0o755, "root": 0o700, "tmp": 0o1777, "var": 0o755}.items():
        (root / name).mkdir()
        (root / name).chmod(mode)
    write(root / "etc/passwd", "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/home:/bin/false\n")
    write(root / "etc/group", "root:x:0:\nnobody:x:65534:\n")


def agnhost(root: Path, base: Path, sources: Path, programs: Path) -> None:
    copy(programs / "agnhost", root / "agnhost")
    (root / "agnhost-2").symlink_to("agnhost")
    (root / "uploads").mkdir()
    (root / "usr/bin").mkdir(parents=True)
    (root / "usr/bin/sh").symlink_to("busybox")
    for file in ("localhost.crt", "localhost.key"):
        copy(sources / "test/images/agnhost/porter" / file, root / file)
    # The test of image volumes recognises a file of a lower layer by these words.
    write(root / "etc/os-release", 'NAME="Debian in place of Alpine Linux"\n')
    user = "user-defined-in-image"
    added = {
        "etc/passwd": f"{user}:x:1000:1000::/:/bin/sh\n",
        "etc/group": f"{user}:x:1000:\ngroup-defined-in-image:x:50000:{user}\n",
    }
    for file, lines in added.items():
        write(root / file, (base / file).read_text() + lines)


def private_registry(repository: Path, store: Path, pause: dict) -> None:
    """The files from which `agnhost fake-registry-server` serves `pause:testing`."""
    manifest = image(store, [pause], IMAGES["pause"][1])
    config = json.loads((store / manifest).read_text())["config"]
    for kind, digest in [("manifests", manifest), ("blobs", config["digest"]), ("blobs", pause["digest"])]:
        algorithm, value = digest.split(":")
        copy(store / digest, repository / kind / algorithm / value[:2] / value / "data")
    write(repository / "manifests/testing", manifest)


def compile_c(source: str, program: Path) -> None:
    program.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["cc", "-Os", "-s", "-static", "-o", program, "-xc", "-"], input=source, text=True, check=True)


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def copy(source: Path, path: Path) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    return Path(shutil.copy(source, path))


def blob(store: Path, media_type: str, content: bytes) -> dict:
    """Stores a blob; returns its descriptor."""
    digest = f"sha256:{hashlib.sha256(content).hexdigest()}"
    (store / digest).write_bytes(content)
    return {"mediaType": media_type, "digest": digest, "size": len(content)}


def layer(store: Path, root: Path) -> dict:
    pack = ["tar", "--create", "--numeric-owner", "--sort=name", "--mtime=@0", "--directory", root, "."]
    return blob(store, f"{OCI}.layer.v1.tar", subprocess.check_output(pack))


def image(store: Path, layers: list[dict], config: dict) -> str:
    """Stores an image's configuration and manifest; returns the manifest's digest."""
    whole = {
        "architecture": "arm64" if os.uname().machine == "aarch64" else "amd64",
        "os": "linux",
        "config": {"Env": [PATH], **config},
        "rootfs": {"type": "layers", "diff_ids": [one["digest"] for one in layers]},
    }
    stored = blob(store, f"{OCI}.config.v1+json", json.dumps(whole).encode())
    manifest = {"schemaVersion": 2, "mediaType": MANIFEST, "config": stored, "layers": layers}
    return blob(store, MANIFEST, json.dumps(manifest).encode())["digest"]
