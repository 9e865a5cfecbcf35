"""The dashboard's libraries are the pinned files, and their licences are packaged."""

import json
import pathlib
import runpy
import shutil
import tempfile
import unittest

SCRIPTS = pathlib.Path(__file__).resolve().parents[2] / "scripts"
vendor = runpy.run_path(str(SCRIPTS / "vendor.py"))


class Vendor(unittest.TestCase):
    def test_files_match_the_manifest(self):
        self.assertEqual(vendor["differences"](vendor["VENDOR"]), [])

    def test_changed_missing_and_unlisted_files_are_reported(self):
        with tempfile.TemporaryDirectory() as folder:
            copy = shutil.copytree(vendor["VENDOR"], pathlib.Path(folder, "vendor"))
            (copy / "htm/htm.js").write_text("changed")
            (copy / "htm/LICENSE").rename(copy / "htm/other")
            self.assertEqual(
                vendor["differences"](copy),
                ["htm/LICENSE: missing", "htm/htm.js: checksum differs", "htm/other: not in the manifest"],
            )

    def test_every_library_has_a_licence_text(self):
        texts = runpy.run_path(str(SCRIPTS / "licences.py"))["dashboard_libraries"]()
        manifest = json.loads((vendor["VENDOR"] / "manifest.json").read_text())
        self.assertEqual({name.split()[0] for name, text in texts if text}, set(manifest))
