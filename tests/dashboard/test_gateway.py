"""`trireme dashboard`: login, guards, kubeconfigs and failover."""

import json
import socket
import subprocess
from pathlib import Path

from following import Following
from harness import DashboardTest, disruptive, slow
from manifests import manifest, pod
from playwright.sync_api import expect
from requests_to_gateway import WEBSOCKET, ask, sign_in

NAVIGATION = "nav[aria-label=Main]"
SUBSCRIBE = """([secret, messages]) => new Promise((resolve) => {
    const bearer = "base64url.bearer.authorization.k8s.io." + btoa(secret).replaceAll("=", "");
    window.socket = new WebSocket(`ws://${location.host}/gateway/stream`, ["trireme.dashboard.v1", bearer]);
    window.received = [];
    socket.onmessage = (event) => received.push(JSON.parse(event.data));
    socket.onopen = () => resolve(messages.forEach((message, id) => socket.send(JSON.stringify({id, ...message}))));
})"""


class Login(DashboardTest):
    def test_a_link_signs_in_once(self):
        self.assertNotIn("token", self.open("/resources/nodes").url)
        second = self.new_page(self.gateway.origin)
        second.goto(self.gateway.url)
        expect(second.get_by_text("already used")).to_be_visible()
        expect(second.locator(NAVIGATION)).to_have_count(0)

    def start(self, **variables):
        command = [self.cluster.binary, "dashboard", "--port=0"]
        process = self.enterContext(subprocess.Popen(command, env=self.cluster.environment | variables, text=True,
                                                     stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.addCleanup(process.terminate)
        return process, *process.stdout.readline().strip().split("/#token=")

    def test_enter_prints_another_link(self):
        process, origin, first = self.start(BROWSER="true")
        print(file=process.stdin, flush=True)
        for token in first, process.stdout.readline():
            self.assertEqual(ask(origin, "POST /gateway/session", {"token": token}).status, 200)

    @slow
    def test_the_browser_is_started_with_a_private_file_that_signs_in(self):
        script, arguments = self.directory / "browser.sh", self.directory / "arguments"
        script.write_text(f'printf %s "$*" >{arguments}')
        _, origin, _ = self.start(BROWSER=f"sh {script}")
        file = Path(self.until("the browser is started", lambda: arguments.exists() and arguments.read_text()))
        self.assertEqual(file.stat().st_mode & 0o77, 0)
        page = self.new_page(origin)
        page.goto(file.as_uri(), wait_until="commit")
        expect(page.locator(NAVIGATION)).to_be_visible()
        self.faults.remove(f"request to another origin: {file.as_uri()}")

    def test_a_port_in_use_is_reported(self):
        port = self.enterContext(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        command = [self.cluster.binary, "dashboard", "--no-open", f"--port={port}"]
        result = subprocess.run(command, env=self.cluster.environment, capture_output=True, text=True, check=False)
        self.assertIn(f"port {port} on 127.0.0.1 is in use", result.stderr)


class Guards(DashboardTest):
    def setUp(self):
        self.gateway = self.start_gateway()
        self.ask = sign_in(self.gateway)

    def test_data_needs_a_session(self):
        for line, headers in ("GET /k8s/api", {}), ("POST /gateway/tokens", {}), ("GET /gateway/stream", WEBSOCKET):
            self.assertEqual(ask(self.gateway.origin, line, headers=headers).status, 401, line)

    def test_other_hosts_and_origins_are_refused(self):
        for foreign in {"Host": "other.test"}, {"Origin": "http://127.0.0.1:1"}, {"Origin": "null"}:
            for path, headers in ("/", {}), ("/k8s/api", {}), ("/gateway/stream", WEBSOCKET):
                self.assertEqual(self.ask(f"GET {path}", headers=headers | foreign).status, 403, (path, foreign))
        tunnelled = {"Host": "localhost:1", "Origin": "http://localhost:1"}
        self.assertEqual(self.ask("GET /k8s/api", headers=tunnelled).status, 200)

    def test_the_page_cannot_impersonate(self):
        review = manifest("authentication.k8s.io/v1", "SelfSubjectReview", "")
        line = "POST /k8s/apis/authentication.k8s.io/v1/selfsubjectreviews"
        response = self.ask(line, review, headers={"Impersonate-User": "other"})
        self.assertEqual(response.json["status"]["userInfo"]["username"], "admin")

    def test_a_response_of_the_api_is_no_page(self):
        headers = self.ask("GET /k8s/api/v1/nodes", headers={"Accept": "application/yaml"}).headers
        self.assertEqual((headers.get_content_type(), headers["X-Content-Type-Options"]), ("text/plain", "nosniff"))
        self.assertIn("sandbox", headers["Content-Security-Policy"])
        self.assertEqual(self.ask("GET /k8s/api/v1/namespaces/default/pods/absent/proxy/").status, 403)

    def test_a_long_body_is_refused(self):
        self.assertEqual(self.ask("POST /k8s/api/v1/namespaces", "x" * (4 << 20)).status, 413)

    def subscribe(self, count):
        page = self.new_page(self.gateway.origin)
        page.goto("/")
        message = {"topic": "watch", "path": "/api/v1/namespaces/default/limitranges"}
        page.evaluate(SUBSCRIBE, [self.ask.keywords["secret"], [message] * count])
        return page

    @slow
    def test_subscriptions_are_limited(self):
        page = self.subscribe(101)
        refused = self.until("one is refused", lambda: page.evaluate("received.find((one) => one.error)"))
        self.assertEqual((refused["id"], refused["error"]["code"]), (100, 429))

    @slow
    def test_signing_out_ends_the_secret_and_its_sockets(self):
        page = self.subscribe(1)
        self.ask("DELETE /gateway/session")
        self.assertEqual(self.ask("GET /k8s/api").status, 401)
        self.until("the socket is closed", lambda: page.evaluate("socket.readyState === WebSocket.CLOSED"))


class Kubeconfigs(DashboardTest):
    def write(self, user=None, **cluster):
        """Writes the test's kubeconfig, of one master; the user is the administrator by default."""
        own = self.api.kubeconfig
        file = self.directory / self.id()
        file.write_text(json.dumps({
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": own["clusters"][0]["cluster"] | cluster}],
            "users": [{"name": "u", "user": user or own["users"][0]["user"]}],
        }), encoding="utf-16")
        return f"--kubeconfig={file}"

    def start(self, user=None, **cluster):
        return sign_in(self.start_gateway(flags=[self.write(user, **cluster), "--context=c"]))

    def trireme(self, *arguments):
        return subprocess.run([self.cluster.binary, *arguments], stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, check=False, timeout=self.options.timeout)

    def as_viewer(self):
        return self.api.kubeconfig["users"][0]["user"] | {"as": "viewer"}

    @slow
    def test_history_ignores_impersonation_and_a_proxy_but_the_dashboard_refuses_them(self):
        proxy = {"proxy-url": f"https://{self.api.address}"}
        for fields, name in ({"user": self.as_viewer()}, "impersonation (as)"), (proxy, "proxy-url"):
            for command, code in (["history", "namespace/default"], 0), (["dashboard", "--no-open", "--port=0"], 1):
                result = self.trireme(*command, self.write(**fields))
                self.assertEqual(result.returncode, code, result.stderr)
                self.assertIn(f"{name} is not supported", result.stderr)

    @slow
    def test_requests_stop_while_the_kubeconfig_asks_for_impersonation(self):
        call = self.start()
        self.write(self.as_viewer())
        self.until("requests fail", lambda: "impersonation" in call("GET /k8s/api").json.get("message", ""))
        self.write()
        self.until("requests succeed", lambda: call("GET /k8s/api").status == 200)

    @slow
    def test_token_login_needs_a_server_with_tls(self):
        plain = self.write(server=f"http://{self.api.address}")
        self.assertIn("without TLS", self.trireme("dashboard", "--no-open", "--port=0", "--token-login", plain).stderr)

    def test_verification_can_be_skipped(self):
        without_authority = {"certificate-authority-data": None}
        call = self.start(**without_authority, **{"insecure-skip-tls-verify": True})
        self.assertEqual(call("GET /k8s/api/v1/nodes").status, 200)

    @slow
    def test_a_server_of_another_name_or_authority_is_refused(self):
        for cluster in {"tls-server-name": "other.test"}, {"certificate-authority-data": None}:
            self.assertIn("certificate", self.start(**cluster)("GET /k8s/api").json["message"])

    @slow
    def test_a_plugin_is_asked_again_when_its_token_is_rejected(self):
        user, output, version = self.limited_user(), self.directory / "credential", "client.authentication.k8s.io/v1"
        output.write_text(json.dumps({"apiVersion": version, "status": {"token": "revoked"}}))
        call = self.start({"exec": {"apiVersion": version, "command": "cat", "args": [str(output)]}})
        self.assertEqual(call("GET /k8s/api").json["reason"], "CredentialsRejected")
        output.write_text(output.read_text().replace("revoked", user.token))
        self.until("the new token is used", lambda: user.name in call("GET /gateway/session").json.get("user", ""))

    @slow
    def test_it_starts_and_signs_in_while_no_master_is_up(self):
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        call = self.start(server=f"https://127.0.0.1:{closed.getsockname()[1]}")
        self.assertEqual(call("GET /gateway/session").status, 200)
        self.assertRegex(call("GET /k8s/api").json["message"], "no master could be reached.*refused")

    @slow
    def test_a_terminal_connects_although_the_master_of_the_context_is_down(self):
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        own, file = self.api.kubeconfig, self.directory / "down"
        down = own["clusters"][0]["cluster"] | {"server": f"https://127.0.0.1:{closed.getsockname()[1]}"}
        file.write_text(json.dumps(own | {"clusters": [{"name": "trireme", "cluster": down}, *own["clusters"]]}))
        gateway = self.start_gateway(flags=[f"--kubeconfig={file}"])
        page = self.new_page(gateway.origin)
        page.goto(f"{self.url(self.create(pod('shell')), 'terminal')}#token={gateway.token}")
        self.button("Connect").click()
        expect(page.locator(".xterm-rows")).to_contain_text("#")


@disruptive
class Failover(DashboardTest):
    def test_list_and_log_go_on_when_the_leading_master_is_killed(self):
        # The gateway learns of the other masters only after it has connected to the leader.
        leader = next(one["name"] for one in self.cluster.members() if one["role"] == "leader")
        whole, file = self.api.kubeconfig, self.directory / "leader"
        file.write_text(json.dumps(whole | {"clusters": [one for one in whole["clusters"] if one["name"] == leader]}))
        gateway = self.start_gateway(flags=[f"--kubeconfig={file}", f"--context={leader}"])
        self.new_page(gateway.origin).goto(f"/resources/nodes#token={gateway.token}")
        following = Following(self)
        file.write_text(json.dumps(whole))
        following.goes_on_without(leader)

    @slow
    def test_list_and_log_go_on_when_each_master_is_cut_off(self):
        self.open()
        following = Following(self)
        for master in self.cluster.masters:
            following.goes_on_without(master, "cut", "heal")
