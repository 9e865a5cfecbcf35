"""scripts/setup.sh and the Makefile on machines that lack something.

Compilers, apt and downloads are stubs on a private PATH: a test may not change the machine or need the network.
"""

import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BASIC = "bash cat cmp cut dirname env grep install ln make mkdir mktemp mv rm sed sh sha256sum sort uname".split()
CARGO = 'if [ "$1" = --version ]; then echo cargo 1.999.0; else echo "ran cargo $1"; fi'
# Writes the file ~/download to the path after -o.
CURL = 'while [ "$1" != -o ]; do shift; done; cat "$HOME/download" >"$2"'


class Setup(unittest.TestCase):
    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.bin = self.home / "bin"
        self.bin.mkdir()
        for name in BASIC:
            (self.bin / name).symlink_to(shutil.which(name))
        for name in ["cc", "c++", "objcopy", "llvm-config"]:
            self.stub(name, "")
        self.stub("id", "echo 0")
        self.stub("cargo", CARGO)
        self.stub("curl", CURL)
        # Where sbin is a link to bin, the Makefile's PATH would reach the real one.
        self.stub("apt-get", 'echo "ran apt-get $*"; false')

    def stub(self, name, script):
        (self.bin / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.bin / name).chmod(0o755)

    def output(self, *command, succeeds=True):
        environment = {"HOME": str(self.home), "PATH": str(self.bin)}
        done = subprocess.run(command, cwd=ROOT, env=environment, input="", capture_output=True, text=True)
        self.assertEqual(done.returncode == 0, succeeds, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def test_the_first_make_uses_the_rust_that_it_installs_in_place_of_an_old_one(self):
        self.stub("cargo", "echo cargo 1.65.0")
        self.stub("new-cargo", CARGO)
        self.stub("new-rustup", "mv ~/bin/new-cargo ~/.cargo/bin/cargo")
        (self.home / "download").write_text("mkdir -p ~/.cargo/bin; mv ~/bin/new-rustup ~/.cargo/bin/rustup")
        self.assertIn("ran cargo build", self.output("make", "build"))

    def test_rust_that_cannot_be_downloaded_is_named(self):
        (self.bin / "cargo").unlink()
        self.assertIn("missing: Rust 1.", self.output("scripts/setup.sh", "build", succeeds=False))

    def test_without_apt_the_installed_programs_suffice(self):
        (self.bin / "apt-get").unlink()
        self.assertIn("going on without clang ccache", self.output("scripts/setup.sh", "build"))

    def test_without_root_a_missing_compiler_is_named(self):
        self.stub("id", "echo 1000")
        (self.bin / "c++").unlink()
        output = self.output("scripts/setup.sh", "build", succeeds=False)
        self.assertIn("missing: build-essential", output)
        self.assertNotIn("ran apt-get", output)

    def test_the_registry_is_downloaded_but_not_installed(self):
        self.stub("python3", "false")
        output = self.output("scripts/setup.sh", "test")
        self.assertRegex(output, "ran apt-get .* download docker-registry")
        self.assertRegex(output, "ran apt-get .* install .* runc")
        self.assertNotRegex(output, "ran apt-get .* install .* docker-registry")

    def test_only_tests_need_node_and_a_browser(self):
        self.stub("python3", "false")
        self.assertRegex(self.output("scripts/setup.sh", "test"), "ran apt-get .* install .* npm .* chromium")
        for purpose in ["build", "dev", "package"]:
            self.assertNotRegex(self.output("scripts/setup.sh", purpose), "npm|chromium|Playwright")

    def test_web_linters_that_npm_left_out_are_named(self):
        self.stub("python3", "false")
        self.stub("npm", "")
        self.assertIn("going on without tsc and Biome", self.output("scripts/setup.sh", "test"))

    def test_a_kubectl_with_a_wrong_checksum_is_not_installed(self):
        (self.home / "download").write_text("0" * 64)
        self.assertIn("going on without kubectl", self.output("scripts/setup.sh", "dev"))
        self.assertEqual(list(self.home.rglob("kubectl")), [])

    def test_a_kubectl_with_the_right_checksum_is_installed(self):
        self.stub("curl", CURL + '; case $3 in *.sha256) sha256sum <~/download | cut -c1-64 >"$2"; esac')
        (self.home / "download").write_text("program")
        self.output("scripts/setup.sh", "dev")
        self.assertEqual([path.read_text() for path in self.home.rglob("kubectl")], ["program"])
