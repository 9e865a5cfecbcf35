"""`make clean` deletes nothing but a dev cluster that has ended."""

import fcntl
import subprocess
import tempfile
import unittest
from pathlib import Path

CLEAN = Path(__file__).resolve().parents[2] / "scripts/clean.sh"


class Clean(unittest.TestCase):
    def setUp(self):
        self.data = Path(self.enterContext(tempfile.TemporaryDirectory())) / "my data"
        self.data.mkdir()
        (self.data / "cluster.json").touch()

    def clean(self):
        return subprocess.run([CLEAN, self.data], capture_output=True, text=True).stderr

    def test_another_directory_stays(self):
        self.assertIn("no cluster", self.clean())
        self.assertTrue(self.data.exists())

    def test_a_cluster_stays_until_it_has_ended(self):
        with (self.data / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            self.assertIn("is running", self.clean())
            self.assertTrue(self.data.exists())
        self.assertEqual([self.clean(), self.clean()], ["", ""])
        self.assertFalse(self.data.exists())
