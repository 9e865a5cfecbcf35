"""Lists: live changes, search, order, custom kinds, and their states."""

import re
import secrets

from harness import DashboardTest, slow
from manifests import manifest, pod
from playwright.sync_api import expect


def config_map(name, keys=0, **labels):
    return manifest("v1", "ConfigMap", name, metadata={"labels": labels}, data={f"k{n}": "" for n in range(keys)})


def names(page):
    return page.locator(".list-row .object-link")


class Lists(DashboardTest):
    def test_a_list_follows_a_pod_from_creation_to_deletion(self):
        page = self.open(f"/resources/pods?namespace={self.namespace}")
        expect(page.get_by_role("heading", name="No Pods")).to_be_visible()
        web = self.create(pod("web", schedulingGates=[{"name": "example.com/wait"}]))
        expect(page.locator(".list-row .tone-warn")).to_have_text("SchedulingGated")
        self.patch(web, {"spec": {"schedulingGates": None}})
        expect(page.locator(".list-row .tone-ok")).to_have_text("Running")
        self.delete(web)
        expect(page.get_by_role("heading", name="No Pods")).to_be_visible()

    def test_search_takes_words_and_label_selectors(self):
        self.create(config_map("db", tier="back"), config_map("web-10", tier="front"), config_map("web-2"))
        page = self.open(f"/resources/configmaps?namespace={self.namespace}")
        for query, found in {
            "WEB": ["web-2", "web-10"],
            "tier=back": ["db"],
            "web,tier!=front": ["web-2"],
            "tier in (front, back)": ["db", "web-10"],
            "!tier -root": ["web-2"],
            "tier, tier notin (back)": ["web-10"],
            "([*": [],
        }.items():
            page.get_by_role("searchbox").fill(query)
            expect(names(page), query).to_have_text(found)
        expect(page.get_by_role("heading", name="No ConfigMaps match")).to_be_visible()

    @slow
    def test_the_url_keeps_search_and_order(self):
        self.create(config_map("web-a", 9), config_map("web-b", 10), config_map("web-c", 1))
        page = self.open(f"/resources/cm?namespace={self.namespace}")
        page.get_by_role("searchbox").fill("web")
        page.get_by_role("button", name="Data").click()
        expect(names(page)).to_have_text(["web-c", "web-a", "web-b"])
        page.get_by_role("button", name="Data").click()
        page.reload()
        expect(names(page)).to_have_text(["web-b", "web-a", "web-c"])
        self.create(config_map("web-d", 5))
        expect(names(page)).to_have_text(["web-b", "web-a", "web-d", "web-c"])

    def test_a_new_custom_kind_appears_with_its_columns_and_owned_objects(self):
        page = self.open(f"/resources/pods?namespace={self.namespace}")
        expect(page.get_by_role("heading", name="No Pods")).to_be_visible()
        group = f"g{secrets.token_hex(3)}.example.com"
        version = {
            "name": "v1",
            "served": True,
            "storage": True,
            "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            "additionalPrinterColumns": [{"name": "Oars", "type": "integer", "jsonPath": ".spec.oars"}],
        }
        self.create(
            manifest(
                "apiextensions.k8s.io/v1",
                "CustomResourceDefinition",
                f"ships.{group}",
                spec={
                    "group": group,
                    "scope": "Namespaced",
                    "names": {"kind": "Ship", "plural": "ships"},
                    "versions": [version],
                },
            )
        )
        odd = {"phase": {}, "conditions": [None, 3, {"type": "Afloat", "status": True, "message": {"type": "img"}}]}
        ship = self.create(manifest(f"{group}/v1", "Ship", "olympias", spec={"oars": 170}, status=odd))
        owner = {"apiVersion": f"{group}/v1", "kind": "Ship", "name": "olympias", "uid": ship["metadata"]["uid"]}
        self.create(manifest("v1", "ConfigMap", "crew", metadata={"ownerReferences": [owner]}))
        page.get_by_title(f"ships.{group}").click()
        page.get_by_role("gridcell", name="170").click()
        expect(page.get_by_role("region", name="Details")).to_contain_text("oars170")
        expect(page.get_by_role("table", name="Conditions")).to_contain_text("Afloat")
        expect(page.get_by_role("table", name="ConfigMaps").get_by_role("link")).to_have_text(["crew"])

    @slow
    def test_a_long_list_renders_only_the_rows_in_sight(self):
        self.create(*(config_map(f"row-{n}") for n in range(300)))
        page = self.open(f"/resources/configmaps?namespace={self.namespace}&q=row")
        expect(page.get_by_role("grid")).to_have_attribute("aria-rowcount", "301")
        page.get_by_role("grid").press("End")
        expect(page.get_by_role("link", name="row-299")).to_be_in_viewport()
        self.assertLess(names(page).count(), 60)
        page.keyboard.press("Enter")
        expect(page.locator("h1")).to_have_text("row-299")
        page.go_back()
        expect(page.get_by_role("link", name="row-299")).to_be_in_viewport()
        page.get_by_role("searchbox").fill("row-1")
        expect(page.get_by_role("link", name="row-1", exact=True)).to_be_in_viewport()

    @slow
    def test_a_status_counts_and_filters_its_rows(self):
        gates = [{"name": "example.com/wait"}]
        self.create(pod("a", schedulingGates=gates), pod("b", schedulingGates=gates), pod("c", schedulerName="none"))
        page = self.open(f"/resources/pods?namespace={self.namespace}")
        page.get_by_role("button", name="SchedulingGated 2").click()
        expect(names(page)).to_have_text(["a", "b"])
        page.get_by_role("button", name="Pending 1").click()
        expect(names(page)).to_have_text(["c"])

    @slow
    def test_ages_advance_without_a_change(self):
        self.create(config_map("still"))
        age = self.open(f"/resources/configmaps?namespace={self.namespace}&q=still").locator(".list-row time")
        expect(age).to_have_text(re.compile(r"^\d+s$"))
        expect(age).not_to_have_text(age.inner_text())

    @slow
    def test_every_kind_has_a_list_and_an_object_page(self):
        page = self.open("/resources")
        links = page.locator(".kind-index a")
        expect(links.first).to_be_visible()
        for url in links.evaluate_all("links => links.map(link => link.pathname)"):
            with self.subTest(url):
                page.get_by_role("link", name="Resources", exact=True).click()
                page.locator(f'main a[href="{url}"]').click()
                expect(page.locator(".list-row, .list .state h3").first).to_be_visible()
                self.assertEqual(page.locator("main [role=alert]").all_inner_texts(), [])
                # The objects of earlier tests are being deleted.
                lasting = page.locator(".list-row").filter(has_not_text=re.compile("test-|Terminating"))
                if lasting.count():
                    lasting.first.locator(".object-link").click()
                    expect(page.get_by_role("region", name="Metadata")).to_be_visible()
