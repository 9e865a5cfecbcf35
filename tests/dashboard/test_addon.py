"""The dashboard as an addon, and in `trireme dev`."""

import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from following import Following
from harness import DashboardTest, disruptive, slow
from manifests import manifest, pod, rule, workload
from playwright.sync_api import expect
from requests_to_gateway import ask

SYSTEM = {"namespace": "kube-system"}
DEPLOYMENT = manifest("apps/v1", "Deployment", "dashboard", metadata=SYSTEM)
SERVICE = manifest("v1", "Service", "dashboard", metadata=SYSTEM)


class Addon(DashboardTest):
    def switch(self, value):
        self.cluster.output(self.cluster.binary, "settings", "set", f"dashboard={value}")

    def setUp(self):
        # It stays on, so that its Pod starts once.
        self.switch("true")
        self.pod = self.until("the addon's Pod runs", self.running_pod)

    def running_pod(self):
        query = "labelSelector=k8s-app%3Dtrireme-dashboard"
        pods = self.api.request("GET", f"/api/v1/namespaces/kube-system/pods?{query}")["items"]
        return next((one for one in pods if "deletionTimestamp" not in one["metadata"]
                     and any(state["ready"] for state in one["status"].get("containerStatuses", []))), None)

    def forward(self):
        command = ["kubectl", "port-forward", "--namespace=kube-system", "service/dashboard", ":80"]
        process = self.enterContext(
            subprocess.Popen(command, env=self.cluster.environment, stdout=subprocess.PIPE, text=True))
        self.addCleanup(process.kill)
        return "http://" + process.stdout.readline().split()[2]

    def sign_in(self, token):
        self.page.get_by_label("Token").fill(token)
        self.button("Sign in").click()

    def test_a_token_signs_in_with_its_own_rights(self):
        user, page = self.limited_user(), self.new_page(self.forward())
        page.goto(f"/resources/serviceaccounts?namespace={self.namespace}")
        self.sign_in("invalid")
        expect(page.get_by_text("rejects this token")).to_be_visible()
        self.sign_in(user.token)
        expect(page.locator(".list-row", has_text=user.name)).to_be_visible()
        page.goto("/resources/serviceaccounts?namespace=kube-system")
        expect(page.locator("main")).to_contain_text(f'{user.name}" cannot list')

    def test_it_has_no_rights_of_its_own(self):
        self.assertEqual([one.get("configMap", {}).get("name") for one in self.pod["spec"]["volumes"]],
                         ["kube-root-ca.crt"])
        origin, user = self.forward(), self.limited_user(rule("get", "limitranges"))
        for secret, code in ("", 401), ("invalid", 401), (user.token, 403):
            self.assertEqual(ask(origin, "GET /k8s/api/v1/pods", secret=secret).status, code)

    def open_at_node_port(self, user):
        """A port-forward would end with its master."""
        spec = {"type": "NodePort", "selector": {"k8s-app": "trireme-dashboard"}, "ports": [{"port": 8480}]}
        service = self.create(manifest("v1", "Service", self.namespace, metadata=SYSTEM, spec=spec))
        origin = f"http://{self.pod['status']['hostIP']}:{service['spec']['ports'][0]['nodePort']}"
        self.until("the node port is open", lambda: responds(origin))
        self.new_page(origin).goto("/")
        self.sign_in(user.token)
        expect(self.page.locator("nav[aria-label=Main]")).to_be_visible()

    @slow
    def test_the_terminal_works_with_a_token(self):
        shell = self.until_ready(self.create(pod("shell")))
        self.open_at_node_port(self.limited_user(rule("*")))
        self.page.goto(self.url(shell, "terminal"))
        self.button("Connect").click()
        expect(self.page.locator(".xterm-rows")).to_contain_text("#")

    @slow
    @disruptive
    def test_list_and_log_go_on_when_each_master_is_killed(self):
        self.open_at_node_port(self.limited_user())
        following = Following(self)
        for master in self.cluster.masters:
            following.goes_on_without(master)

    @slow
    @disruptive
    def test_switching_off_keeps_a_service_that_a_user_has_taken_over(self):
        self.patch(SERVICE, {"spec": {"selector": {"app": "own"}}})
        self.addCleanup(self.delete, SERVICE)
        self.switch("false")
        self.until("the addon is removed", lambda: not self.get(DEPLOYMENT) and not self.running_pod())
        self.assertEqual(self.get(SERVICE)["spec"]["selector"]["app"], "own")

    @slow
    @disruptive
    def test_switching_on_keeps_a_users_deployment_of_that_name(self):
        self.switch("false")
        self.until("the addon is removed", lambda: not self.get(DEPLOYMENT) and not self.running_pod())
        own = self.create(workload("dashboard", replicas=0) | {"metadata": DEPLOYMENT["metadata"]})
        self.switch("true")
        logs = list(Path(self.cluster.directory, "logs").glob("master-*"))
        conflict = re.compile("addon dashboard not installed.*deployments")
        self.until("the conflict is logged", lambda: any(conflict.search(log.read_text()) for log in logs))
        self.assertEqual((self.get(own)["spec"], self.get(SERVICE)), (own["spec"], None))

    @slow
    def test_an_apply_at_revision_1_creates_but_never_overwrites(self):
        """The addon's objects are created in this way."""
        service = manifest("v1", "Service", "own", metadata={"resourceVersion": "1"}, spec={"ports": [{"port": 80}]})
        apply = "PATCH", f"{self.path(service)}?fieldManager=test&force=true", service, "application/apply-patch+yaml"
        self.api.request(*apply)
        service["spec"]["selector"] = {"app": "other"}
        self.assertRaisesRegex(AssertionError, ": 409 ", self.api.request, *apply)


@slow
class Dev(DashboardTest):
    def start(self, binary):
        """Starts a cluster; returns the origin and the fragment of its link."""
        self.data_dir = Path(tempfile.mkdtemp(dir=self.directory))
        command = [binary, "dev", "--masters=1", "--nodes=1", "--api-port=0",
                   "--node-flag=--resolv-conf=/dev/null", f"--data-dir={self.data_dir}"]
        process = self.enterContext(
            subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True))
        self.addCleanup(process.terminate)
        link = next(filter(None, (re.search(r"(http://\S+)/(#token=\w+)", line) for line in process.stderr)))
        return link.groups()

    def test_a_dev_cluster_prints_a_link_and_runs_the_addon(self):
        origin, fragment = self.start(self.cluster.binary)
        page = self.new_page(origin)
        page.goto(f"/resources/deployments.apps?namespace=kube-system{fragment}")
        expect(page.locator(".list-row", has_text="dashboard")).to_contain_text("1/1")

    def test_containers_and_hosts_start_after_a_rebuild_has_replaced_the_binary(self):
        binary = Path(shutil.copy(self.cluster.binary, self.directory / "rebuilt"))
        self.start(binary)
        Path(shutil.copy(binary, self.directory / "next")).replace(binary)
        kubectl = ["kubectl", f"--kubeconfig={self.data_dir}/kubeconfig", "--namespace=kube-system"]
        self.until("the addon exists", lambda: "dashboard" in self.cluster.output(*kubectl, "get", "deployments"))
        for actions in [], ["kill", "start"]:
            for action in actions:
                self.cluster.output(binary, "host", action, "node-1", f"--data-dir={self.data_dir}")
            self.cluster.output(*kubectl, "set", "env", "deployment/dashboard", f"ROUND={len(actions)}")
            self.cluster.output(*kubectl, "rollout", "status", "deployment/dashboard")


def responds(origin):
    try:
        return ask(origin, "GET /gateway/info").status == 200
    except ConnectionError:
        return False
