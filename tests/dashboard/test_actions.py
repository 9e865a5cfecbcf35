"""The buttons of an object, and their effects in the cluster."""

from harness import DashboardTest, slow
from manifests import container, definition, manifest, rule, workload
from playwright.sync_api import expect


class ActionTest(DashboardTest):
    def begin(self, action, one, **options):
        self.open(self.url(one), **options)
        self.button(action).click()
        expect(self.dialog).to_be_visible()


class Scale(ActionTest):
    def test_a_deployment_gets_its_pods(self):
        self.begin("Scale", self.create(workload("web", replicas=0)))
        self.dialog.get_by_label("Replicas").fill("-1")
        expect(self.button("Scale", self.dialog)).to_be_disabled()
        self.dialog.get_by_label("Replicas").fill("2")
        self.screenshot("scale")
        self.confirm("Scale")
        self.until("two Pods exist", lambda: len(self.pods()) == 2)

    @slow
    def test_a_custom_kind_is_scaled_by_keyboard(self):
        group, paths = f"{self.namespace}.test", {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.n"}
        widget = self.create(definition(group, scale=paths), manifest(f"{group}/v1", "Widget", "w", spec={"size": 3}))
        self.begin("Scale", widget)
        expect(self.dialog.get_by_label("Replicas")).to_have_value("3")
        self.page.keyboard.type("7\n")
        self.until("the size is 7", lambda: self.get(widget)["spec"]["size"] == 7)

    @slow
    def test_an_autoscaler_is_named(self):
        spec = {"maxReplicas": 3, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}}
        self.create(manifest("autoscaling/v2", "HorizontalPodAutoscaler", "auto", spec=spec))
        self.begin("Scale", self.create(workload("web", replicas=0)))
        expect(self.dialog).to_contain_text("HorizontalPodAutoscaler auto manages")


class Rollout(ActionTest):
    def test_a_restart_starts_a_new_pod(self):
        self.begin("Restart", self.create(workload("web")))
        self.confirm("Restart")
        mark = "kubectl.kubernetes.io/restartedAt"
        self.until("a new Pod exists", lambda: any(mark in p["metadata"].get("annotations", {}) for p in self.pods()))

    @slow
    def test_a_paused_deployment_is_not_restarted(self):
        self.begin("Restart", self.patch(self.create(workload("web", replicas=0)), {"spec": {"paused": True}}))
        expect(self.dialog).to_contain_text("is paused")
        expect(self.button("Restart", self.dialog)).to_be_disabled()

    def release(self, web, version):
        spec = {"template": {"spec": {"containers": [container(env=[{"name": "VERSION", "value": version}])]}}}
        metadata = {"annotations": {"kubernetes.io/change-cause": f"release {version}"}}
        return self.until_ready(self.patch(web, {"metadata": metadata, "spec": spec}))

    def roll_back(self, kind):
        web = self.until_ready(self.create(workload("web", kind=kind, replicas=0, nodeSelector={"no": "node"})))
        second, *_ = [self.release(web, version) for version in ["two", "three", "four"]]
        self.begin("Roll back", web)
        expect(self.dialog.locator("ins").last).to_have_text("value: three")
        self.dialog.get_by_role("combobox").select_option(index=1)
        expect(self.dialog.locator("ins").last).to_have_text("value: two")
        expect(self.dialog.locator("del").last).to_have_text("value: four")
        self.screenshot(f"rollback-{kind}")
        self.confirm("Roll back")
        self.assertEqual(self.get(web)["spec"], second["spec"])
        return self.get(web)

    def test_a_deployment_returns_to_the_chosen_revision(self):
        annotations = self.roll_back("Deployment")["metadata"]["annotations"]
        self.assertEqual(annotations["kubernetes.io/change-cause"], "release two")

    @slow
    def test_a_stateful_set_returns_to_the_chosen_revision(self):
        self.roll_back("StatefulSet")

    @slow
    def test_a_daemon_set_returns_to_the_chosen_revision(self):
        self.roll_back("DaemonSet")

    @slow
    def test_a_release_after_the_diff_is_not_rolled_back(self):
        web = self.release(self.until_ready(self.create(workload("web", replicas=0))), "two")
        self.begin("Roll back", web)
        expect(self.dialog.locator("del").last).to_be_visible()
        third = self.release(web, "three")
        self.button("Roll back", self.dialog).click()
        expect(self.dialog).to_contain_text("has changed meanwhile")
        self.assertEqual(self.get(web)["spec"], third["spec"])


class Delete(ActionTest):
    def test_the_dependents_are_named_and_go_only_after_confirmation(self):
        web = self.create(workload("web", replicas=2, nodeSelector={"no": "node"}))
        self.until("two Pods exist", lambda: len(self.pods()) == 2)
        self.begin("Delete", web)
        expect(self.dialog).to_contain_text("1 ReplicaSet, 2 Pods")
        self.screenshot("delete")
        self.page.keyboard.press("Enter")
        expect(self.dialog).to_have_count(0)
        self.assertIsNotNone(self.get(web))
        self.button("Delete").click()
        self.confirm("Delete")
        self.until("all is gone", lambda: not self.get(web) and not self.pods())

    @slow
    def test_dependents_can_be_kept(self):
        web = self.until_ready(self.create(workload("web", kind="ReplicaSet")))
        self.begin("Delete", web)
        self.dialog.get_by_label("Keep its dependents").check()
        self.confirm("Delete")
        self.until("the owner is gone", lambda: not self.get(web))
        [kept] = self.pods()
        self.assertFalse({"ownerReferences", "deletionTimestamp"} & set(kept["metadata"]))

    @slow
    def test_a_namespace_needs_its_name_typed(self):
        self.create(workload("web", replicas=0))
        namespace = manifest("v1", "Namespace", self.namespace)
        self.begin("Delete", namespace)
        expect(self.dialog).to_contain_text("1 Deployment")
        expect(self.button("Delete", self.dialog)).to_be_disabled()
        self.page.keyboard.type(f"{self.namespace}\n")
        self.until("the namespace is gone", lambda: not self.get(namespace))


@slow
class Guards(ActionTest):
    def test_no_action_hits_a_successor_of_the_same_name(self):
        for action in ["Scale", "Restart", "Delete"]:
            with self.subTest(action):
                old = self.create(workload(action.lower(), replicas=0))
                self.begin(action, old)
                expect(self.button(action, self.dialog)).to_be_enabled()
                self.delete(old)
                new = self.create(workload(action.lower(), nodeSelector={"no": "node"}))
                self.button(action, self.dialog).click()
                expect(self.dialog).to_contain_text("was deleted and created again")
                self.assertEqual(self.get(new)["spec"], new["spec"])

    def test_buttons_follow_rbac(self):
        web = self.create(workload("web", replicas=0))
        self.begin("Scale", web, user=self.limited_user(rule(), rule("patch", "deployments/scale")))
        self.dialog.get_by_label("Replicas").fill("1")
        self.confirm("Scale")
        self.assertEqual(self.get(web)["spec"]["replicas"], 1)
        for action, verb in {"Restart": "patch", "Roll back": "patch", "Edit": "update", "Delete": "delete"}.items():
            expect(self.button(action)).to_have_attribute("title", f"You may not {verb} deployments")
            expect(self.button(action)).to_be_disabled()
