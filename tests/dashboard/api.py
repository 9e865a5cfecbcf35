"""The administrator's requests to the API server. kubectl would take a process for each, and most of a test's time."""

import base64
import http.client
import json
import ssl
from pathlib import Path
from urllib.parse import urlsplit

TIMEOUT = 60


class Api:
    def __init__(self, cluster, directory):
        self.kubeconfig = json.loads(cluster.output("kubectl", "config", "view", "--raw", "--output=json"))
        server, user = self.current("cluster"), self.current("user")
        self.address = urlsplit(server["server"]).netloc
        self.tls = ssl.create_default_context(cadata=base64.b64decode(server["certificate-authority-data"]).decode())
        identity = Path(directory, "admin.pem")
        identity.write_bytes(b"\n".join(base64.b64decode(user[f"client-{p}-data"]) for p in ("certificate", "key")))
        self.tls.load_cert_chain(identity)
        self.resources = {}

    def current(self, part):
        """The cluster or user of the kubeconfig's current context."""
        def named(section, name):
            return next(one[section] for one in self.kubeconfig[f"{section}s"] if one["name"] == name)

        return named(part, named("context", self.kubeconfig["current-context"])[part])

    def request(self, method, path, body=None, content_type="application/json"):
        """The response's JSON; None if there is nothing to get or delete. Other errors fail the test."""
        connection = http.client.HTTPSConnection(self.address, context=self.tls, timeout=TIMEOUT)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), {"Content-Type": content_type})
            response = connection.getresponse()
            text = response.read().decode()
        finally:
            connection.close()
        if response.status == 404 and method in ("GET", "DELETE"):
            return None
        if response.status >= 300:
            raise AssertionError(f"{method} {path}: {response.status} {text}")
        return json.loads(text)

    def resource(self, api_version, kind):
        """A kind's entry in discovery; None while it isn't served."""
        if (api_version, kind) not in self.resources:
            found = (self.request("GET", prefix(api_version)) or {}).get("resources", [])
            self.resources |= {(api_version, one["kind"]): one for one in found if "/" not in one["name"]}
        return self.resources.get((api_version, kind))

    def path(self, manifest, namespace):
        """Path of an object, in `namespace` unless it names another or has none."""
        resource, metadata = self.resource(manifest["apiVersion"], manifest["kind"]), manifest["metadata"]
        scope = f"/namespaces/{metadata.get('namespace', namespace)}" if resource["namespaced"] else ""
        return f"{prefix(manifest['apiVersion'])}{scope}/{resource['name']}/{metadata['name']}"


def prefix(api_version):
    return f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"
