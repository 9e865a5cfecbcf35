"""Base class of the browser tests: one cluster and browser for the run, a namespace and browser context for each test.

Every test fails on an uncaught error in the page, a violation of the CSP, or a request to another origin.
"""

import json
import os
import re
import secrets
import shutil
import subprocess
import unittest
from functools import cached_property
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlsplit

from api import Api
from cluster import Cluster, condition_of
from manifests import RBAC, manifest, rule
from members import until
from playwright.sync_api import Error, expect, sync_playwright

WIDE, NARROW = {"width": 1360, "height": 860}, {"width": 420, "height": 800}
END_WITH_PARENT = ["setpriv", "--pdeathsig", "TERM"]
VIOLATION = "CSP violation:"
REPORT_VIOLATIONS = f"""addEventListener("securitypolicyviolation", (event) => console.error(
    "{VIOLATION}", event.violatedDirective, event.blockedURI, event.sourceFile, event.lineNumber))"""


def slow(test):
    """Marks a test or class that only `make test-full` runs."""
    test.is_slow = True
    return test


def disruptive(test):
    """Marks a test or class that kills hosts or drains nodes. It runs last, and must repair the cluster."""
    test.is_disruptive = True
    return test


class RunningCluster(Cluster):
    """A development cluster that another process owns."""

    def __init__(self, context, directory):
        super().__init__(context)
        self.directory = os.path.abspath(directory)
        self.environment["KUBECONFIG"] = os.path.join(self.directory, "kubeconfig")

    def check(self):
        """There is no process to check."""

    def __exit__(self, *_):
        """It keeps running."""


def start(stack, options, directory):
    """Starts the browser and the cluster, which `stack` stops; returns the cluster."""
    context = SimpleNamespace(binary=options.binary, directory=directory)
    if options.cluster:
        cluster = RunningCluster(context, options.cluster)
    else:
        cluster = stack.enter_context(Cluster(context, nodes=2))
    chromium = stack.enter_context(sync_playwright()).chromium
    # Debian's wrapper of Chromium starts services that call Google; tests use only addresses and localhost.
    flags = ["--disable-gpu", "--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP *.com ~NOTFOUND"]
    browser = chromium.launch(executable_path=shutil.which("chromium"), args=flags)
    stack.callback(browser.close)
    expect.set_options(timeout=options.timeout * 1000)
    DashboardTest.options, DashboardTest.directory, DashboardTest.browser = options, Path(directory), browser
    DashboardTest.cluster, DashboardTest.api = cluster, Api(cluster, directory)
    return cluster


class DashboardTest(unittest.TestCase):
    """Tests run one by one: `setUp` works, `setUpClass` is not called."""

    def run(self, result):
        self.result, self.page = result, None
        self.console, self.faults, self.logs, self.signed_in = [], [], [], {}
        self.addCleanup(lambda: self.assertEqual(self.faults, [], "faults in the page"))
        return super().run(result)

    @cached_property
    def namespace(self):
        return self.new_namespace()

    def new_namespace(self):
        name = f"test-{secrets.token_hex(4)}"
        self.create(manifest("v1", "Namespace", name))
        account = f"/api/v1/namespaces/{name}/serviceaccounts/default"
        self.until("the default ServiceAccount exists", lambda: self.api.request("GET", account))
        return name

    def until(self, name, holds):
        """Waits until `holds` returns a true value, and returns it."""
        return until(name, holds, self.cluster.check, self.options.timeout)

    def path(self, one):
        resource = self.until(f"{one['kind']} is served", lambda: self.api.resource(one["apiVersion"], one["kind"]))
        return self.api.path(one, self.namespace if resource["namespaced"] else None)

    def create(self, *objects):
        """Creates objects that are deleted after the test; returns the last one as stored."""
        for one in objects:
            path = self.path(one)
            created = self.api.request("POST", path.rpartition("/")[0], one)
            if created["metadata"].get("namespace", "") != self.__dict__.get("namespace"):
                self.addCleanup(self.api.request, "DELETE", path)
        return created

    def get(self, one):
        """Current state of an object; None if it doesn't exist."""
        return self.api.request("GET", self.path(one))

    def patch(self, one, changes, subresource=""):
        path = f"{self.path(one)}/{subresource}".rstrip("/")
        return self.api.request("PATCH", path, changes, "application/merge-patch+json")

    def delete(self, one):
        return self.api.request("DELETE", self.path(one))

    def pods(self, selector=""):
        return self.api.request("GET", f"/api/v1/namespaces/{self.namespace}/pods?labelSelector={selector}")["items"]

    def until_ready(self, one):
        """Waits until a Pod is ready or a workload is rolled out; returns it."""
        name = f"{one['kind']} {one['metadata']['name']} is ready"
        return self.until(name, lambda: (found := self.get(one)) and is_ready(found) and found)

    def kubectl(self, *arguments, text=None):
        return self.cluster.output("kubectl", f"--namespace={self.namespace}", *arguments, text=text)

    def limited_user(self, *rules):
        """A ServiceAccount with these rules, by default reading, in the test's namespace only."""
        name, rules = f"user-{secrets.token_hex(3)}", list(rules) or [rule()]
        account = self.create(manifest("v1", "ServiceAccount", name))
        self.create(
            manifest(f"{RBAC}/v1", "Role", name, rules=rules),
            manifest(f"{RBAC}/v1", "RoleBinding", name, roleRef={"apiGroup": RBAC, "kind": "Role", "name": name},
                     subjects=[{"kind": "ServiceAccount", "name": name, "namespace": self.namespace}]),
        )
        request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}
        token = self.api.request("POST", f"{self.path(account)}/token", request)["status"]["token"]
        contexts = [{**one, "context": {**one["context"], "user": name, "namespace": self.namespace}}
                    for one in self.api.kubeconfig["contexts"]]
        users, kubeconfig = [{"name": name, "user": {"token": token}}], self.directory / name
        kubeconfig.write_text(json.dumps({**self.api.kubeconfig, "contexts": contexts, "users": users}))
        return SimpleNamespace(name=name, token=token, kubeconfig=str(kubeconfig))

    def start_gateway(self, user=None, port=0, flags=()):
        """Starts `trireme dashboard` until the test ends; returns its `url`, `origin`, `token`, `process` and `log`."""
        command = [*END_WITH_PARENT, self.cluster.binary, "dashboard", "--no-open", f"--port={port}", *flags]
        command += [f"--web-dir={self.options.web_dir}"] if self.options.web_dir else []
        environment = self.cluster.environment | ({"KUBECONFIG": user.kubeconfig} if user else {})
        log = self.directory / f"gateway-{secrets.token_hex(4)}.log"
        self.logs.append(log)
        with log.open("w") as output:
            process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)

        def printed_url():
            self.assertIsNone(process.poll(), log.read_text())
            return re.search(r"(http://[^/\s]+)/#token=(\S+)(?=\s)", log.read_text())

        found = self.until("the dashboard prints its URL", printed_url)
        return SimpleNamespace(url=found[0], origin=found[1], token=found[2], process=process, log=log)

    def new_page(self, origin, **context_options):
        """A blank page in a new context that may only ask `origin`."""
        context = self.browser.new_context(**{"base_url": origin, "viewport": WIDE, **context_options})
        self.addCleanup(self.close_context, context)
        context.set_default_timeout(self.options.timeout * 1000)
        context.add_init_script(REPORT_VIOLATIONS)

        def check_origin(request):
            url = urlsplit(request.url)
            if url.scheme not in ("blob", "data") and url.netloc != urlsplit(origin).netloc:
                self.faults.append(f"request to another origin: {request.url}")

        def record(message):
            self.console.append(f"{message.type}: {message.text} ({message.location.get('url')})")
            if message.text.startswith(VIOLATION):
                self.faults.append(message.text)

        context.on("request", check_origin)
        context.on("page", lambda page: page.on("websocket", check_origin))
        context.on("console", record)
        context.on("weberror", lambda event: self.faults.append(f"page error: {event.error.stack or event.error}"))
        self.page = context.new_page()
        return self.page

    def open(self, path="/", user=None, **context_options):
        """Shows a view, signed in as the administrator or a limited user. Each user keeps one page."""
        key = user and user.name
        if key in self.signed_in:
            self.gateway, self.page = self.signed_in[key]
            self.page.goto(path)
        else:
            self.gateway = self.start_gateway(user)
            self.signed_in[key] = self.gateway, self.new_page(self.gateway.origin, **context_options)
            self.page.goto(f"{path}#token={self.gateway.token}")
        expect(self.page.locator("nav[aria-label=Main]")).to_be_attached()
        return self.page

    def url(self, one, tab=None):
        """URL of an object's page."""
        plural, name = self.path(one).split("/")[-2:]
        kind = f"{plural}.{one['apiVersion'].rpartition('/')[0]}".rstrip(".")
        if self.api.resource(one["apiVersion"], one["kind"])["namespaced"]:
            name = f"{one['metadata'].get('namespace', self.namespace)}/{name}"
        return f"/resources/{kind}/{name}" + (f"?tab={tab}" if tab else "")

    @property
    def dialog(self):
        return self.page.get_by_role("dialog")

    def button(self, name, within=None):
        return (within or self.page).get_by_role("button", name=name, exact=True)

    def confirm(self, name):
        """Presses a button of the dialog, and waits until that has closed."""
        self.button(name, self.dialog).click()
        expect(self.dialog).to_have_count(0)

    def screenshot(self, name):
        """With `--screenshots`, saves the page dark, narrow and light."""
        if self.options.screenshots:
            for suffix, scheme, size in [("dark", "dark", WIDE), ("narrow", "light", NARROW), ("light", "light", WIDE)]:
                self.page.emulate_media(color_scheme=scheme)
                self.page.set_viewport_size(size)
                self.page.screenshot(path=self.options.screenshots / f"{name}-{suffix}.png", animations="disabled")

    def close_context(self, context):
        try:
            for page in context.pages:
                # A round trip delivers the events that are still on their way.
                page.title()
                if self.faults or not self.result.wasSuccessful():
                    self.save_failure(page)
        except Error as error:
            self.faults.append(f"the page does not respond: {error}")
        context.close()

    def save_failure(self, page):
        stem = self.options.failures / f"{self.id()}-{self.browser.contexts.index(page.context)}"
        stem.parent.mkdir(parents=True, exist_ok=True)
        lines = [page.url, *self.console, *(log.read_text() for log in self.logs)]
        Path(f"{stem}.log").write_text("\n".join(lines))
        page.screenshot(path=f"{stem}.png")
        print(*self.console[-10:], f"screenshot and log: {stem}.png, .log", sep="\n")


def is_ready(found):
    if found["kind"] in ("Pod", "Node"):
        return condition_of(found, "Ready") == "True"
    status = found.get("status", {})
    if found["kind"] == "DaemonSet":
        wanted, counts = status.get("desiredNumberScheduled"), ["numberReady", "updatedNumberScheduled"]
    else:
        wanted, counts = found["spec"]["replicas"], ["replicas", "readyReplicas"]
        counts += ["updatedReplicas"] if found["kind"] in ("Deployment", "StatefulSet") else []
    observed = status.get("observedGeneration") == found["metadata"]["generation"]
    return observed and all(status.get(count, 0) == wanted for count in counts)
