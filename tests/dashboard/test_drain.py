"""Cordoning and draining a node."""

from harness import DashboardTest, disruptive, slow
from manifests import manifest, pod, workload
from playwright.sync_api import expect

NODE = manifest("v1", "Node", "node-2")
ON_NODE = {"nodeSelector": {"kubernetes.io/hostname": "node-2"}}


@disruptive
class Drain(DashboardTest):
    def setUp(self):
        self.addCleanup(self.patch, NODE, {"spec": {"unschedulable": None}})

    def is_cordoned(self):
        return self.get(NODE)["spec"].get("unschedulable", False)

    def running(self):
        placed = [one["metadata"] for one in self.pods() if one["spec"].get("nodeName")]
        return sorted(one["labels"]["app"] for one in placed if "deletionTimestamp" not in one)

    def plan(self, *objects):
        self.create(*objects)
        self.open(self.url(NODE))
        for one in objects:
            self.until_ready(one)
        self.until("the Pods of earlier tests are gone", lambda: not self.leftovers())
        self.button("Drain").click()
        expect(self.dialog.get_by_role("meter")).to_be_visible()

    def leftovers(self):
        pods = self.api.request("GET", "/api/v1/pods?fieldSelector=spec.nodeName=node-2")["items"]
        namespaces = {one["metadata"]["namespace"] for one in pods} - {self.namespace}
        return [name for name in namespaces if name.startswith("test-")]

    def drain_against_a_budget(self):
        spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": "db"}}}
        budget = self.create(manifest("policy/v1", "PodDisruptionBudget", "quorum", spec=spec))
        self.plan(workload("db", kind="StatefulSet", **ON_NODE))
        self.button("Drain", self.dialog).click()
        expect(self.dialog.get_by_role("row", name="db-0")).to_contain_text("disruption budget quorum")
        self.assertEqual(self.running(), ["db"])
        return budget

    def test_a_node_is_cordoned_and_uncordoned(self):
        self.open(self.url(NODE))
        for action, cordoned in [("Cordon", True), ("Uncordon", False)]:
            self.button(action).click()
            self.confirm(action)
            self.assertEqual(self.is_cordoned(), cordoned)

    def test_daemons_stay_and_losses_need_consent(self):
        cache = workload("cache", volumes=[{"name": "data", "emptyDir": {}}], **ON_NODE)
        self.plan(cache, workload("agent", kind="DaemonSet", **ON_NODE), pod("bare", **ON_NODE))
        self.screenshot("drain")
        for flag in ["--force", "--delete-emptydir-data"]:
            expect(self.button("Drain", self.dialog)).to_be_disabled()
            self.dialog.get_by_label(flag).check()
        self.assertFalse(self.is_cordoned())
        [agent] = self.pods("app=agent")
        self.button("Drain", self.dialog).click()
        expect(self.dialog).to_contain_text("The node is drained")
        self.assertTrue(self.is_cordoned())
        placed = [one["metadata"]["uid"] for one in self.pods() if one["spec"].get("nodeName")]
        self.assertEqual(placed, [agent["metadata"]["uid"]])

    @slow
    def test_a_drain_waits_for_a_budget_and_outlasts_the_leading_master(self):
        budget = self.drain_against_a_budget()
        self.screenshot("drain-budget")
        leader = next(member["name"] for member in self.cluster.members() if member["role"] == "leader")
        self.cluster.host("kill", leader)
        self.cluster.host("start", leader)
        self.until(f"{leader} serves again", lambda: self.cluster.serves(leader))
        self.delete(budget)
        expect(self.dialog).to_contain_text("The node is drained")
        self.assertEqual(self.running(), [])

    @slow
    def test_a_stopped_drain_leaves_the_rest_and_can_be_repeated(self):
        budget = self.drain_against_a_budget()
        self.button("Stop", self.dialog).click()
        self.delete(budget)
        expect(self.dialog).to_contain_text("The drain was stopped")
        self.assertEqual((self.running(), self.is_cordoned()), (["db"], True))
        self.button("Drain", self.dialog).click()
        expect(self.dialog).to_contain_text("The node is drained")
        self.assertEqual(self.running(), [])

    @slow
    def test_uncordoning_ends_a_drain(self):
        self.drain_against_a_budget()
        self.patch(NODE, {"spec": {"unschedulable": None}})
        expect(self.dialog).to_contain_text("was uncordoned meanwhile")

    @slow
    def test_a_pod_that_arrives_after_the_plan_needs_consent_too(self):
        self.plan(pod("web", **ON_NODE))
        self.dialog.get_by_label("--force").check()
        self.until_ready(self.create(pod("late", **ON_NODE)))
        self.button("Drain", self.dialog).click()
        expect(self.dialog).to_contain_text("A new Pod needs your consent")
        self.assertEqual(self.running(), ["late", "web"])
        self.button("Drain", self.dialog).click()
        expect(self.dialog).to_contain_text("The node is drained")
