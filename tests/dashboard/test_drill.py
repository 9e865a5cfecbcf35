"""Drills that are started on the page."""

import re

from harness import DashboardTest, disruptive, slow
from manifests import rule
from playwright.sync_api import expect

ENDLESS = "fault: kill, target: host/master-2, duration: 10m"


class Drill(DashboardTest):
    def button(self, name):
        return self.page.get_by_role("button", name=name, exact=True)

    def plan(self, step):
        page = self.open("/drill")
        page.get_by_label("Time between writes").select_option("200")
        page.get_by_label("Measure Services and DNS").uncheck()
        page.get_by_label("Steps in YAML").fill(f"steps: [{{{step}}}]")
        self.button("Show plan").click()
        return page.get_by_role("region", name="Plan")

    def start(self, step):
        self.addCleanup(self.until_repaired)
        expect(self.plan(step)).to_contain_text("2 of 3 members remain")
        self.screenshot("drill-plan")
        self.button("Start drill").click()
        self.button("Make hosts fail").click()
        expect(self.page.locator(".drill-fault")).to_be_visible()

    def until_repaired(self):
        self.until("all masters serve", lambda: all(map(self.cluster.serves, self.cluster.masters)))

    def namespaces_of_drills(self):
        found = self.api.request("GET", "/api/v1/namespaces?labelSelector=trireme.dev/drill")["items"]
        return [one["metadata"]["name"] for one in found if "deletionTimestamp" not in one["metadata"]]

    def post(self, step):
        """Starts a drill past the page's own guards, and without a confirmed plan."""
        secret = self.page.evaluate("localStorage.getItem('trireme.session')")
        headers = {"Authorization": f"Bearer {secret}", "Origin": self.gateway.origin}
        draft = {"scenario": f"steps: [{{{step}}}]", "intervalMs": 250}
        return self.page.request.post("/gateway/drills", headers=headers, data=draft).json()["message"]

    @slow
    @disruptive
    def test_a_drill_of_one_step_passes_and_has_a_report(self):
        self.start("fault: kill, target: store-leader, duration: 1s")
        page = self.page
        expect(page.locator("main")).to_contain_text("Drill passed")
        expect(page.get_by_role("row", name="No acknowledged write lost")).to_contain_text("Passed")
        expect(page.get_by_role("row", name="Kill store-leader")).to_contain_text(re.compile(r"\d m?s"))
        self.screenshot("drill-result")
        with page.expect_download() as download:
            self.button("Report").click()
        self.assertIn("<title>Drill passed", download.value.path().read_text())

    @slow
    @disruptive
    def test_a_reload_finds_the_only_drill_and_can_stop_it(self):
        self.start(ENDLESS)
        self.page.reload()
        expect(self.page.get_by_role("row", name="Kill master-2")).to_contain_text("Running")
        expect(self.page.locator(".drill-lane rect").first).to_be_attached()
        self.assertEqual(self.post(ENDLESS), "a drill of admin is running")
        self.screenshot("drill-running")
        self.button("Stop drill").click()
        expect(self.page.locator("main")).to_contain_text("Drill inconclusive")
        expect(self.page.locator(".drill-fault")).to_be_visible()
        self.until_repaired()
        self.assertEqual(self.namespaces_of_drills(), [])

    @slow
    @disruptive
    def test_the_exit_of_the_gateway_ends_the_fault_and_cleans_up(self):
        self.start(ENDLESS)
        self.assertEqual(len(self.namespaces_of_drills()), 1)
        self.gateway.process.terminate()
        self.assertEqual(self.gateway.process.wait(self.options.timeout), 0)
        self.until_repaired()
        self.assertEqual(self.namespaces_of_drills(), [])

    @disruptive
    def test_a_drill_that_would_cost_the_quorum_is_refused(self):
        step = "fault: kill, target: masters"
        expect(self.plan(step).get_by_role("alert")).to_contain_text("would cost the quorum")
        expect(self.button("Start drill")).to_be_disabled()
        self.assertIn("would cost the quorum", self.post(step))

    @slow
    @disruptive
    def test_only_a_confirmed_plan_starts(self):
        self.open("/drill")
        self.assertIn("plan again", self.post(ENDLESS))

    @slow
    def test_a_mistake_in_a_scenario_is_named(self):
        expect(self.plan("fault: burn, target: node")).to_contain_text("unknown variant `burn`")

    @slow
    @disruptive
    def test_a_user_without_the_permission_neither_sees_nor_starts_drills(self):
        page = self.open("/drill", user=self.limited_user(rule("*")))
        expect(page.get_by_role("alert")).to_contain_text("faults.drill.trireme.dev")
        self.assertIn("need the permission", self.post(ENDLESS))
