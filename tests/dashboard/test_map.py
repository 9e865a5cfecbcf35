"""The map, with the real connections of real containers."""

import itertools
import random
import re
from pathlib import Path

from harness import DashboardTest, disruptive, slow
from manifests import RBAC, container, manifest, pod, rule, workload
from playwright.sync_api import expect

SERVE = "mkdir -p /www; seq 1000 >/www/index.html; exec httpd -f -p 8080 -h /www"
BOXES = "all => Object.fromEntries(all.map(box => [box.dataset.id, [box.offsetLeft, box.offsetTop]]))"
# Headless Chromium has no hidden tabs, so this stands in for the browser.
SET_HIDDEN = """value => {
    Object.defineProperty(document, "hidden", {value, configurable: true});
    document.dispatchEvent(new Event("visibilitychange"));
}"""
# Lays out each graph after the one before; returns the positions of its vertices.
ARRANGE = """async (graphs) => {
    const { arrange } = await import("/static/map/layout.js");
    let known = new Map();
    return graphs.map((graph) => {
        known = arrange(known, graph);
        return Object.fromEntries(graph.vertices.map(({ id }) => [id, known.get(id)]));
    });
}"""


def random_graph(generator, size):
    ids = [f"pod/a/{number}" for number in generator.sample(range(size * 3 // 2), size)]
    pairs = [generator.choices(ids, k=2) for _ in range(generator.randrange(2 * size))]
    return {"vertices": [{"id": one} for one in ids], "links": [{"source": a, "destination": b} for a, b in pairs]}


def listening(name, script, port):
    return [container(name, script, readinessProbe={"tcpSocket": {"port": port}, "periodSeconds": 1})]


def calling(address):
    return f"while sleep 0.2; do wget -q -O /dev/null http://{address}; done"


def within(namespace, one):
    return {**one, "metadata": {**one["metadata"], "namespace": namespace}}


class MapTest(DashboardTest):
    def open_map(self, query="", **options):
        return self.open(f"/map?namespace={self.namespace}{query}", **options)

    def serve(self, name="server", namespace=None, script=SERVE):
        """Starts a server, and returns its address and port."""
        server = within(namespace or self.namespace, pod(name, containers=listening("main", script, 8080)))
        return f"{self.until_ready(self.create(server))['status']['podIP']}:8080"

    def ids(self, selector):
        """Ids of the drawn elements, without the test's namespace."""
        found = self.page.locator(selector).evaluate_all("all => all.map(one => one.dataset.id)")
        return {one.replace(f"/{self.namespace}/", "/") for one in found}

    def expect_map(self, links, quiet=(), rename=lambda text: text):
        """Waits until the map has exactly these links, their ends and the quiet vertices."""
        wanted = {">".join(link) for link in links} | {end for link in links for end in link[:2]} | set(quiet)

        def drawn():
            return set(map(rename, self.ids(".map-viewport[aria-busy=false] :is(.map-link, .map-vertex)")))

        try:
            self.until("the map equals the traffic", lambda: drawn() == wanted)
        except Exception:
            self.assertEqual(drawn(), wanted)
            raise

    def press(self, name):
        self.page.get_by_role("main").get_by_role("button", name=name, exact=True).click()

    def box(self, name):
        return self.page.locator(f".map-vertex[data-id$='/{name}']")

    def boxes(self):
        expect(self.page.locator(".map-viewport")).to_have_attribute("aria-busy", "false")
        return self.page.locator(".map-vertex").evaluate_all(BOXES)

    @property
    def details(self):
        return self.page.get_by_role("complementary", name="Details")

    def open_pair(self):
        """Shows a client that calls a server, whose address it returns."""
        self.open_map("&level=pod")
        address = self.serve()
        self.create(pod("client", calling(address)))
        self.expect_map([("pod/client", "pod/server", "Allowed")])
        return address


class Traffic(MapTest):
    def start_pattern(self):
        """Short connections through a Service to another node, a lasting one on the same node, and denied ones."""
        only_sql = {"podSelector": {"matchLabels": {"app": "db"}}, "ingress": [{"ports": [{"port": 5432}]}]}
        ports = [{"name": f"p{port}", "port": port, "targetPort": 8080} for port in (80, 53)]
        service = self.create(
            manifest("networking.k8s.io/v1", "NetworkPolicy", "only-sql", spec=only_sql),
            manifest("v1", "Service", "web", spec={"selector": {"app": "web"}, "ports": ports}),
        )["spec"]["clusterIP"]
        self.create(workload("web", replicas=2, nodeName="node-2", containers=listening("http", SERVE, 8080)))
        db = self.create(pod("db", nodeName="node-1", containers=listening("sql", "exec nc -ll -p 5432 -e cat", 5432)))
        db = self.until_ready(db)["status"]["podIP"]
        # Attempts before the Service works go to the port of DNS, which the map hides.
        short = f"until nc -w 1 {service} 53 -e true; do sleep 0.2; done; {calling(service)}"
        lasting = f"while sleep 0.2; do echo row; done | nc {db} 5432 >/dev/null"
        self.create(
            pod("browser", short, nodeName="node-1"),
            pod("app", nodeName="node-1", containers=[container("idle"), container("pool", lasting)]),
            pod("intruder", f"while sleep 0.2; do nc -w 2 {db} 22; done", nodeName="node-2"),
        )

    def test_the_map_equals_the_traffic_at_each_level(self):
        page = self.open_map()
        self.start_pattern()

        def pattern(level, browser, webs, app, db, intruder, closed=None):
            links = [(browser, web, "Allowed") for web in webs]
            links += [(app, db, "Allowed"), (intruder, closed or db, "Denied")]
            return [(f"{level}/{client}", f"{level}/{server}", verdict) for client, server, verdict in links]

        self.expect_map(pattern("workload", "Pod/browser", ["Deployment/web"], "Pod/app", "Pod/db", "Pod/intruder"))
        expect(page.locator(".map-caption.map-denied")).to_have_text("Denied by only-sql")
        expect(page.locator(".map-caption[data-id*='/app>']")).to_have_text(re.compile(r"[1-9].*B/s 1 open"))
        expect(page.locator(".map-caption[data-id*='/browser>']")).to_have_text(re.compile(r"KiB/s [\d.]+ conn/s"))
        webs = [one["metadata"]["name"] for one in self.pods("app=web")]
        self.press("Pods")
        self.expect_map(pattern("pod", "browser", webs, "app", "db", "intruder"))
        self.press("Containers")
        webs = [f"{web}/http" for web in webs]
        links = pattern("container", "browser/main", webs, "app/pool", "db/sql", "intruder/main")
        self.expect_map(links, quiet=["container/app/idle"])
        self.press("Processes")
        webs = [f"{web}/httpd" for web in webs]
        links = pattern("process", "browser/main/", webs, "app/pool/nc", "db/sql/nc", "intruder/main/", "db/sql/")
        # The client of a short connection may be gone before the node looks for it.
        self.expect_map(links, rename=lambda text: re.sub("/main/(wget|nc)", "/main/", text))
        self.press("Hosts")
        self.expect_map(pattern("host", "node-1", ["node-2"], "node-1", "node-1", "node-2"))
        self.screenshot("map-hosts")

    @slow
    def test_the_table_and_the_panel_name_ports_services_and_policies(self):
        page = self.open_map("&view=table")
        self.start_pattern()
        rows = ["intruder.*db22/TCPDeniedonly-sql", "app.*db5432/TCPAllowed", "browser.*web8080/TCPAllowed"]
        expect(page.locator("tbody tr")).to_have_text([re.compile(row) for row in rows])
        self.press("8080/TCP")
        expect(self.details.get_by_role("link", name="web:80")).to_be_visible()
        self.screenshot("map-table")
        page.get_by_role("link", name="only-sql").click()
        expect(page.locator("h1")).to_have_text("only-sql")

    @slow
    def test_probes_appear_with_the_system_traffic(self):
        self.open_pair()
        node = self.get(pod("server"))["spec"]["nodeName"]
        self.page.get_by_label("DNS and system").check()
        self.expect_map([("pod/client", "pod/server", "Allowed"), (f"host/{node}", "pod/server", "Allowed")])

    @slow
    def test_the_example_shop_has_its_connections(self):
        example = Path(__file__).parents[2] / "examples/shop.yaml"
        self.kubectl("apply", "-f", "-", text=re.sub(r": shop\b", f": {self.namespace}", example.read_text()))
        page = self.open_map()
        expect(page.locator(".map-link.map-allowed")).to_have_count(11)
        expect(page.locator(".map-caption.map-denied[data-id*=analytics]")).to_have_text("Denied by checkout-only")
        self.screenshot("map-as-it-grew")


@slow
class Positions(MapTest):
    def test_boxes_stay_when_others_come_and_after_a_reload(self):
        address = self.open_pair()
        before = self.boxes()
        self.create(pod("another", calling(address)), pod("quiet"))
        self.expect_map([(f"pod/{name}", "pod/server", "Allowed") for name in ("client", "another")], ["pod/quiet"])
        after = self.boxes()
        self.assertEqual({key: after[key] for key in before}, before)
        self.assertEqual(len({tuple(place) for place in after.values()}), 4)
        self.page.reload()
        self.assertEqual(self.boxes(), after)

    def test_boxes_of_changing_graphs_neither_overlap_nor_move(self):
        page, generator = self.open_map(), random.Random(1)
        for size in [3, 8, 20, 40, 150] * 4:
            layouts = page.evaluate(ARRANGE, [random_graph(generator, size) for _ in range(4)])
            for before, after in itertools.pairwise([{}, *layouts]):
                for a, b in itertools.combinations(after.values(), 2):
                    self.assertTrue(abs(a["x"] - b["x"]) >= 184 or abs(a["y"] - b["y"]) >= 56, (a, b))
                for one in before.keys() & after.keys():
                    if after[one].get("shelved") or not before[one].get("shelved"):
                        self.assertEqual(after[one], before[one])

    def test_a_dragged_box_stays_until_the_map_is_arranged(self):
        self.open_pair()
        before = self.boxes()
        self.box("client").drag_to(self.page.locator(".map-viewport"), target_position={"x": 150, "y": 80})
        dragged = self.boxes()
        self.assertNotEqual(dragged, before)
        expect(self.details).to_be_hidden()
        self.page.reload()
        self.assertEqual(self.boxes(), dragged)
        self.press("Arrange")
        self.until("the box is back", lambda: self.boxes() == before)

    def test_the_url_keeps_pan_and_zoom(self):
        self.create(pod("quiet"))
        page = self.open_map()
        fitted = self.box("quiet").bounding_box()
        page.locator(".map-viewport").press("ArrowLeft")
        page.keyboard.press("+")
        expect(page).to_have_url(re.compile(r"at=.*1\.250"))
        moved = self.box("quiet").bounding_box()
        self.assertNotEqual(moved, fitted)
        page.reload()
        self.assertEqual(self.box("quiet").bounding_box(), moved)
        self.press("Fit to window")
        self.assertEqual(self.box("quiet").bounding_box(), fitted)


@slow
class Panel(MapTest):
    def test_a_workload_is_scaled_from_its_panel(self):
        web = self.create(workload("web"))
        page = self.open_map()
        self.box("web").click()
        self.details.get_by_role("button", name="Scale").click()
        page.get_by_role("dialog").get_by_role("spinbutton").fill("2")
        page.get_by_role("dialog").get_by_role("button", name="Scale").click()
        self.until("the Deployment is scaled", lambda: self.get(web)["spec"]["replicas"] == 2)

    def test_a_custom_workload_is_not_taken_for_the_built_in_one_of_its_name(self):
        group, names = f"{self.namespace}.example.com", {"kind": "StatefulSet", "plural": "statefulsets"}
        versions = [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}]
        custom = self.create(
            workload("db", kind="StatefulSet"),
            manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"statefulsets.{group}",
                     spec={"group": group, "scope": "Namespaced", "names": names, "versions": versions}),
            manifest(f"{group}/v1", "StatefulSet", "db"),
        )
        owned = pod("owned")
        owned["metadata"]["ownerReferences"] = [{"apiVersion": f"{group}/v1", "kind": "StatefulSet", "name": "db",
                                                 "uid": custom["metadata"]["uid"], "controller": True}]
        self.create(owned)
        self.open_map()
        for kind, one in [(f"StatefulSet.{group}", custom), ("StatefulSet", workload("db", kind="StatefulSet"))]:
            self.box(f"{kind}/db").press("Enter")
            expect(self.details.get_by_role("link", name="db", exact=True)).to_have_attribute("href", self.url(one))

    def test_the_keyboard_opens_and_closes_the_panel(self):
        self.create(pod("quiet"))
        page = self.open_map()
        page.locator(".map-viewport").press("Tab")
        page.keyboard.press("Enter")
        expect(self.details).to_be_focused()
        page.keyboard.press("Escape")
        expect(self.details).to_be_hidden()
        expect(self.box("quiet")).to_be_focused()

    def test_a_workload_opens_to_its_pods_and_their_logs(self):
        self.until_ready(self.create(pod("other"), workload("db", "echo ready-$((6*7)); sleep 999", "StatefulSet")))
        page = self.open_map()
        self.box("db").click()
        self.press("Show Pods")
        self.expect_map([], ["pod/db-0"])
        self.box("db-0").click()
        self.details.get_by_role("link", name="Logs").click()
        expect(page.get_by_text("ready-42")).to_be_visible()
        page.go_back()
        expect(self.details.get_by_role("heading", name="db-0")).to_be_visible()


class Access(MapTest):
    def test_a_limited_user_sees_nothing_of_another_namespace(self):
        gateway, frames = self.start_gateway(self.limited_user()), []
        page = self.new_page(gateway.origin)
        page.on("websocket", lambda socket: socket.on("framereceived", lambda frame: frames.append(frame)))
        page.goto(f"/map?level=pod#token={gateway.token}")
        other = self.new_namespace()
        vault = self.serve("vault", other)
        self.create(pod("client", calling(vault)))
        self.expect_map([("pod/client", "hidden", "Allowed")])
        self.screenshot("map-limited")
        seen = "".join(frames) + page.content()
        self.assertIn("client>hidden", "".join(frames))
        for secret in (other, "vault", vault.partition(":")[0], "kube-system"):
            self.assertNotIn(secret, seen)
        page.goto(f"/map?namespace={other}")
        expect(page.get_by_role("heading", name="Forbidden")).to_be_visible()

    @slow
    def test_all_namespaces_are_those_that_the_user_may_see_now(self):
        user, second = self.limited_user(), self.new_namespace()
        subjects = [{"kind": "ServiceAccount", "name": user.name, "namespace": self.namespace}]

        def binding(kind, role):
            reference = {"apiGroup": RBAC, "kind": "ClusterRole", "name": role}
            return manifest(f"{RBAC}/v1", kind, user.name, roleRef=reference, subjects=subjects)

        view = self.create(
            manifest(f"{RBAC}/v1", "ClusterRole", user.name, rules=[rule(resources="namespaces")]),
            binding("ClusterRoleBinding", user.name),
            within(self.new_namespace(), pod("foreign")),
            within(second, binding("RoleBinding", "view")),
        )
        address = self.serve("server", second, "exec nc -ll -p 8080 -e cat")
        self.create(pod("client", f"sleep 999 | nc {address.replace(':', ' ')}"))
        page = self.open("/map?namespace=&level=pod", user=user)
        self.expect_map([("pod/client", f"pod/{second}/server", "Allowed")])
        expect(page.locator(".map-caption")).to_contain_text("1 open")
        self.delete(view)
        self.expect_map([("pod/client", "hidden", "Allowed")])


@slow
class States(MapTest):
    def test_an_empty_namespace_says_so(self):
        expect(self.open_map().get_by_text("Nothing on the map yet")).to_be_visible()

    def test_a_mistyped_focus_is_named(self):
        expect(self.open_map("&focus=nothing/here").get_by_role("alert")).to_contain_text('focus "nothing/here"')

    def test_a_search_finds_what_the_limit_leaves_out(self):
        self.create(*(pod(f"waiting-{n:02}", schedulerName="absent") for n in range(62)))
        page = self.open_map("&level=pod")
        expect(page.get_by_text("Left out: 2 boxes")).to_be_visible()
        expect(self.box("waiting-61")).to_be_hidden()
        self.screenshot("map-limit")
        page.get_by_label("Search the map").fill("Waiting-61")
        self.expect_map([], ["pod/waiting-61"])

    def test_the_map_stays_when_the_gateway_is_gone(self):
        self.open_pair()
        self.gateway.process.kill()
        expect(self.page.locator(".connection")).to_be_visible()
        self.expect_map([("pod/client", "pod/server", "Allowed")])

    @disruptive  # No other map may be open.
    def test_nodes_collect_only_while_the_tab_is_visible(self):
        self.create(pod("quiet", nodeName="node-1"))
        page = self.open_map()
        for hidden in (False, True, False):
            page.evaluate(SET_HIDDEN, hidden)
            line, path = f"trireme_flows_collecting {int(not hidden)}", "/api/v1/nodes/node-1/proxy/metrics"
            self.until(line, lambda line=line, path=path: line in self.kubectl("get", "--raw", path).splitlines())

    @disruptive
    def test_a_node_that_does_not_report_is_named(self):
        page = self.open_map("&level=host")
        self.until_ready(self.create(pod("quiet", nodeName="node-2")))
        self.addCleanup(self.until_ready, manifest("v1", "Node", "node-2"))
        self.addCleanup(self.cluster.host, "start", "node-2")
        self.cluster.host("kill", "node-2")
        expect(page.locator(".map-problems")).to_contain_text("node-2")
        self.screenshot("map-problem")

    @disruptive
    def test_the_map_goes_on_when_any_master_is_killed(self):
        address, clients = self.open_pair(), ["client"]
        for master in ("master-1", "master-2", "master-3"):
            self.cluster.host("kill", master)
            try:
                clients.append(f"without-{master}")
                self.create(pod(clients[-1], calling(address)))
                self.expect_map([(f"pod/{name}", "pod/server", "Allowed") for name in clients])
            finally:
                self.cluster.host("start", master)
                self.until(f"{master} serves", lambda master=master: self.cluster.serves(master))
