"""The flows API, on which the map is built, against known traffic between real containers. No page is opened."""

import json
import subprocess
from collections import Counter

from harness import DashboardTest, disruptive, slow
from manifests import IDLE, RBAC, container, manifest, pod, rule, workload

API = "/apis/flows.trireme.dev/v1"
PAGE_BYTES = 20_000
SERVE = f"head -c {PAGE_BYTES} /dev/zero >/tmp/index.html; httpd -f -p 8080 -h /tmp & {IDLE}"
# A probe over the network would be a flow of its own.
LISTENS = {"exec": {"command": ["sh", "-c", "netstat -ltn | grep :8080"]}, "periodSeconds": 1}


def web(node, **spec):
    return workload("web", nodeName=node, containers=[container("server", SERVE, readinessProbe=LISTENS)], **spec)


def service(**spec):
    return manifest("v1", "Service", "web",
                    spec={"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 8080}], **spec})


def isolation(name, app, direction):
    return manifest("networking.k8s.io/v1", "NetworkPolicy", name,
                    spec={"podSelector": {"matchLabels": {"app": app}}, "policyTypes": [direction]})


def host_of(address):
    return f"[{address}]" if ":" in address else address


def name_of(peer):
    return peer.get("workload", {}).get("name") or peer.get("node") or peer["kind"]


def totals(flows, field="connections"):
    """Sums by source, destination and verdict. Flows differ also in whether their process is known."""
    sums = Counter()
    for flow in flows:
        sums[name_of(flow["source"]), name_of(flow["destination"]), flow["verdict"]] += flow[field]
    return dict(+sums)


class Flows(DashboardTest):
    def list(self):
        return self.api.request("GET", f"{API}/namespaces/{self.namespace}/flows")

    def deploy(self, *objects):
        for one in [self.create(one) for one in objects]:
            self.until_ready(one)

    def web_address(self):
        return self.pods("app=web")[0]["status"]["podIP"]

    def collect(self):
        self.until("all nodes report", lambda: not self.api.request("GET", f"{API}/flows")["problems"])

    def shell(self, name, script, namespace=None):
        self.kubectl("exec", f"--namespace={namespace or self.namespace}", name, "--", "sh", "-ec", script)

    def fetch(self, name, target, count, namespace=None):
        """Makes connections. Those before a Service has its rules are rejected and leave no flow."""
        self.collect()
        get = f"wget -qO /dev/null http://{target}"
        self.shell(name, f"until {get}; do sleep 0.1; done; for i in $(seq 2 {count}); do {get}; done", namespace)

    def until_totals(self, expected, field="connections"):
        flows = []

        def are_equal():
            flows[:] = self.list()["items"]
            return totals(flows, field) == expected

        try:
            self.until("the flows are as expected", are_equal)
        finally:
            self.assertEqual(totals(flows, field), expected, flows)
        return flows

    def as_user(self, user, path):
        return subprocess.run(["kubectl", f"--kubeconfig={user.kubeconfig}", "get", "--raw", f"{API}/{path}"],
                              env=self.cluster.environment, capture_output=True, text=True, check=False)

    def test_short_connections_count_once_within_and_across_nodes(self):
        address = host_of(self.create(service())["spec"]["clusterIP"])
        self.deploy(web("node-2"), pod("far", nodeName="node-1"), pod("near", nodeName="node-2"))
        self.fetch("far", address, 30)
        self.fetch("near", address, 7)
        self.until_totals({("far", "web", "Allowed"): 30, ("near", "web", "Allowed"): 7})
        flows = self.until_totals({}, "open")
        self.assertEqual(totals(flows, "receivedBytes")["near", "web", "Allowed"] // (7 * PAGE_BYTES), 1)
        for flow in flows:
            self.assertEqual((flow["port"], flow["service"]["name"], flow["service"]["port"]), (8080, "web", 80))
            server = flow["destination"]
            self.assertEqual([server["workload"]["kind"], server["container"], server["process"], server["node"]],
                             ["Deployment", "server", "httpd", "node-2"])

    @slow
    def test_denied_attempts_name_the_isolating_policies(self):
        self.create(isolation("no-entry", "web", "Ingress"), isolation("no-exit", "jailed", "Egress"))
        address = self.create(service())["spec"]["clusterIP"]
        self.deploy(web("node-2"), pod("free", nodeName="node-1"), pod("jailed", nodeName="node-1"))
        for name in ("free", "jailed"):
            self.collect()
            self.shell(name, f"until nc -w 4 {address} 80 2>&1 | grep 'timed out'; do sleep 0.1; done")
        flows = self.until_totals({("free", "web", "Denied"): 1, ("jailed", "web", "Denied"): 1})
        self.assertEqual({name_of(flow["source"]): flow["denial"] for flow in flows}, {
            "free": {"direction": "Ingress", "policies": ["no-entry"]},
            "jailed": {"direction": "Egress", "policies": ["no-exit"]},
        })

    def test_a_viewer_learns_nothing_of_another_namespace(self):
        other, stranger = self.new_namespace(), pod("stranger", nodeName="node-1")
        stranger["metadata"]["namespace"] = other
        user = self.limited_user(rule("list", "pods"))
        own = f"namespaces/{self.namespace}/flows"
        self.assertIn('cannot list resource "flows"', self.as_user(user, own).stderr)
        self.create(manifest(f"{RBAC}/v1", "RoleBinding", "view",
                             roleRef={"apiGroup": RBAC, "kind": "ClusterRole", "name": "view"},
                             subjects=[{"kind": "ServiceAccount", "name": user.name, "namespace": self.namespace}]))
        self.deploy(web("node-2"), stranger)
        self.fetch("stranger", f"{host_of(self.web_address())}:8080", 3, other)

        def complete_list():
            text = self.as_user(user, own).stdout
            return text and totals(json.loads(text)["items"]) == {("Hidden", "web", "Allowed"): 3} and text

        text = self.until("the user sees a hidden peer", complete_list)
        for secret in (other, "stranger", "wget", "node-1", self.get(stranger)["status"]["podIP"]):
            self.assertNotIn(secret, text)
        for path in ("flows", f"namespaces/{other}/flows"):
            self.assertIn("Forbidden", self.as_user(user, path).stderr)

    @slow
    def test_lasting_connections_have_their_container_and_process_also_on_the_host_network(self):
        self.deploy(web("node-2"))
        containers = [container("idle"), container("caller", f"sleep 600 | nc {self.web_address()} 8080 & {IDLE}")]
        self.deploy(pod("inner", nodeName="node-1", containers=containers),
                    pod("outer", nodeName="node-1", containers=containers, hostNetwork=True))
        for flow in self.until_totals({("inner", "web", "Allowed"): 1, ("outer", "web", "Allowed"): 1}, "open"):
            self.assertEqual((flow["source"]["container"], flow["source"]["process"]), ("caller", "nc"))

    @slow
    def test_a_masqueraded_connection_to_a_node_port_keeps_its_pod(self):
        created = self.create(service(type="NodePort"))["spec"]
        self.deploy(web("node-2"), pod("far", nodeName="node-1"), pod("near", nodeName="node-2"))
        self.fetch("near", host_of(created["clusterIP"]), 1)
        node = host_of(self.pods("app=web")[0]["status"]["hostIP"])
        self.fetch("far", f"{node}:{created['ports'][0]['nodePort']}", 5)
        flows = self.until_totals({("far", "web", "Allowed"): 5, ("near", "web", "Allowed"): 1})
        self.assertEqual({flow["service"]["name"] for flow in flows}, {"web"})

    @slow
    def test_a_pod_that_ends_at_once_is_named(self):
        self.deploy(web("node-2"))
        self.collect()
        script = f"wget -qO /dev/null http://{host_of(self.web_address())}:8080"
        self.create(pod("brief", script, nodeName="node-1", restartPolicy="Never"))
        self.until_totals({("brief", "web", "Allowed"): 1})

    def test_agents_are_processes_of_hosts_that_connect_to_masters(self):
        def callers():
            flows = self.api.request("GET", f"{API}/flows")["items"]
            sources = [flow["source"] for flow in flows if flow["destination"].get("master")]
            return {one["node"] for one in sources if (one["kind"], one.get("process")) == ("Host", "trireme")}

        self.until("both agents are seen", lambda: callers() == {"node-1", "node-2"})

    def test_watches_and_selectors_are_rejected(self):
        for query, message in [("watch=true", "405 .*only be listed"), ("labelSelector=a", "400 .*labelSelector")]:
            with self.assertRaisesRegex(AssertionError, message):
                self.api.request("GET", f"{API}/flows?{query}")

    @slow
    def test_an_agent_collects_only_while_it_is_asked(self):
        def metrics():
            return self.kubectl("get", "--raw", "/api/v1/nodes/node-1/proxy/metrics")

        self.collect()
        self.assertIn("\ntrireme_flows_collecting 1", metrics())
        self.until("the lease ends", lambda: "\ntrireme_flows_collecting 0" in metrics())

    @slow
    @disruptive
    def test_a_dead_node_is_named_and_the_other_still_reports(self):
        self.collect()
        self.addCleanup(self.collect)
        self.addCleanup(self.cluster.host, "start", "node-2")
        self.cluster.host("kill", "node-2")

        def state():
            found = self.api.request("GET", f"{API}/flows")
            return found["reportingNodes"], [problem["nodes"] for problem in found["problems"]]

        self.until("the node is named", lambda: state() == (1, [["node-2"]]))
