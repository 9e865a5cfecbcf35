"""Shows every view with a small demo. To look at them, light, dark and narrow:

tests/dashboard/run.py --screenshots DIR test_views
"""

from pathlib import Path

from harness import NARROW, WIDE, DashboardTest, slow
from manifests import container, manifest, pod, workload
from playwright.sync_api import expect

SHOP = Path(__file__).resolve().parents[2] / "examples/shop.yaml"
INDEXER = "trap exit TERM; while sleep 1; do echo indexed $(seq $RANDOM | wc -l) products; done"
RESOURCES = {"requests": {"cpu": "10m", "memory": "4Mi"}, "limits": {"memory": "16Mi"}}
POD = "/resources/pods/demo/search-0"
# Name, URL, and an element that shows that the view has its data.
VIEWS = [
    ("pod", POD, "canvas"),
    ("pods", "/resources/pods", ".list-row"),
    ("deployments", "/resources/deployments.apps?namespace=demo", ".list-row"),
    ("deployment", "/resources/deployments.apps/demo/storefront", "canvas"),
    ("node", "/resources/nodes/node-1", "canvas"),
    ("service", "/resources/services/demo/storefront", ".object-link"),
    ("secret", "/resources/secrets/demo/database", ".object-entry"),
    ("events", "/resources/events?namespace=demo", ".list-row"),
    ("empty", "/resources/cronjobs.batch?namespace=demo", ".state h3"),
    ("pending", "/resources/pods/demo/training", ".object-container"),
    ("yaml", f"{POD}?tab=yaml", ":text('apiVersion')"),
    ("logs", f"{POD}?tab=logs", ":text('indexed')"),
    ("terminal", f"{POD}?tab=terminal", ".xterm"),
    ("history", f"{POD}?tab=history", ".history-item"),
    ("create", "/create?namespace=demo&kind=deployments.apps", "textarea"),
    ("drill", "/drill", ".card"),
    ("overview", "/", ".stat"),
    ("map", "/map?namespace=demo", ".map-caption.map-denied"),
]


@slow
class Views(DashboardTest):
    def create_demo(self):
        self.namespace = "demo"
        self.create(manifest("v1", "Namespace", self.namespace))
        objects = SHOP.read_text().partition("\n---\n")[2].replace("namespace: shop", "namespace: demo")
        self.kubectl("apply", "--filename=-", text=objects)
        indexer = container("indexer", INDEXER, resources=RESOURCES, env=[{"name": "SHARDS", "value": "4"}])
        self.until_ready(self.create(workload("search", kind="StatefulSet", containers=[indexer])))
        self.create(
            workload("mailer", "echo no mail server configured; exit 1"),
            pod("training", containers=[container(resources={"requests": {"cpu": "512"}})]),
            manifest("v1", "Secret", "database", stringData={"user": "shop", "password": "example"}),
        )

    def test_every_view_shows_the_demo_and_fits_a_narrow_window(self):
        self.create_demo()
        for name, url, element in VIEWS:
            with self.subTest(name):
                view = self.open(url).locator("main")
                if name == "terminal":
                    view.get_by_role("button", name="Connect").click()
                expect(view.locator(element).first).to_be_attached()
                expect(view.locator(".state.loading, .state[role=alert]")).to_have_count(0)
                self.screenshot(name)
                self.page.set_viewport_size(NARROW)
                expect(view).to_have_js_property("scrollWidth", NARROW["width"])
            self.page.set_viewport_size(WIDE)
        self.page.keyboard.press("Control+k")
        self.page.keyboard.type("st")
        expect(self.page.get_by_role("option", name="storefront Service in demo")).to_be_visible()
        self.screenshot("palette")
        self.new_page(self.gateway.origin).goto("/")
        expect(self.page.get_by_label("Token")).to_be_focused()
        self.screenshot("login")
