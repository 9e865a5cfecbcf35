"""A read-only registry with the test images, as the nodes' mirror. An import is not enough: some tests always pull."""

import json
import re
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from conformance_images import INDEX, MANIFEST, base_name, write


def serve(store: Path, cluster: Path) -> None:
    """Serves until the process ends, on the bridge of the dev cluster in this directory."""
    references = json.loads((store / INDEX).read_text())
    digests = {reference.partition("/")[2]: digest for reference, digest in references.items()}

    class Handler(SimpleHTTPRequestHandler):
        def translate_path(self, path: str) -> str:
            if found := re.match(r"/v2/.+/(?:blobs|manifests)/(sha256:[0-9a-f]+)", path):
                return str(store / found[1])
            found = re.match(r"/v2/(.+)/manifests/([^?]+)", path)
            return str(store / digests.get(f"{found[1]}:{found[2]}" if found else "", "missing"))

        def guess_type(self, _: object) -> str:
            return MANIFEST if "/manifests/" in self.path else "application/octet-stream"

        def log_message(self, *_: object) -> None:
            pass

    address = f"10.199.{json.loads((cluster / 'cluster.json').read_text())['subnet']}.1"
    server = ThreadingHTTPServer((address, 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    # Tests expect pulls from the other registries to fail.
    registry = next(one.partition("/")[0] for one in references if base_name(one) == "pause")
    for node in cluster.glob("node-*"):
        write(node / "data/certs.d" / registry / "hosts.toml", f'server = "http://{address}:{server.server_port}"\n')
