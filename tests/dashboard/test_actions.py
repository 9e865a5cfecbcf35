"""The buttons of an object, and their effects in the cluster."""

from harness import DashboardTest, slow
from manifests import RBAC, container, definition, manifest, rule, workload
from playwright.sync_api import expect


class ActionTest(DashboardTest):
    def begin(self, action, one, **options):
        self.open(self.url(one), **options)
        self.button(action).click()
        expect(self.dialog).to_be_visible()

    def lose_the_response(self, action):
        def lose(route):
            if route.request.method == "GET":
                return route.continue_()
            route.fetch()
            return route.abort()

        self.page.route("**/deployments/*", lose)
        self.button(action, self.dialog).click()
        expect(self.dialog).to_contain_text("may or may not have been made")
        self.page.unroute("**/deployments/*")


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

    @slow
    def test_scaling_up_does_not_turn_into_scaling_down(self):
        web = self.create(workload("web", nodeSelector={"no": "node"}))
        self.begin("Scale", web)
        expect(self.dialog).to_contain_text("Currently 1 replica")
        self.dialog.get_by_label("Replicas").fill("2")
        self.patch(web, {"spec": {"replicas": 4}})
        self.button("Scale", self.dialog).click()
        expect(self.dialog).to_contain_text("scaled to 4 meanwhile")
        self.assertEqual(self.get(web)["spec"]["replicas"], 4)
        self.confirm("Scale")
        self.assertEqual(self.get(web)["spec"]["replicas"], 2)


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

    @slow
    def test_another_attempt_after_a_lost_response_starts_no_second_rollout(self):
        web = self.create(workload("web", replicas=0))
        for action in ["Restart", "Roll back"]:
            before = self.until_ready(web)["spec"]
            self.begin(action, web)
            self.lose_the_response(action)
            after = self.get(web)["spec"]
            self.assertNotEqual(after, before)
            self.confirm(action)
            self.assertEqual(self.get(web)["spec"], after)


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
    def test_a_stateful_set_that_deletes_its_claims_needs_its_name_typed(self):
        database = workload("db", kind="StatefulSet", replicas=0)
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        database["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
        database["spec"]["persistentVolumeClaimRetentionPolicy"] = {"whenDeleted": "Delete"}
        self.begin("Delete", self.create(database))
        expect(self.dialog).to_contain_text("PersistentVolumeClaims are deleted too")
        expect(self.button("Delete", self.dialog)).to_be_disabled()
        self.page.keyboard.type("db\n")
        self.until("it is gone", lambda: not self.get(database))

    @slow
    def test_a_custom_kind_is_not_taken_for_the_built_in_of_its_name(self):
        group = f"{self.namespace}.test"
        kind = {**definition(group), "metadata": {"name": f"deployments.{group}"}}
        kind["spec"]["names"] = {"kind": "Deployment", "plural": "deployments"}
        built_in = self.create(workload("web", replicas=0))
        custom = self.create(kind, manifest(f"{group}/v1", "Deployment", "web"))
        self.begin("Delete", custom)
        expect(self.dialog).to_contain_text(f"Delete Deployment.{group} web")
        self.screenshot("delete-custom")
        self.confirm("Delete")
        self.assertEqual([bool(self.get(one)) for one in (custom, built_in)], [False, True])

    @slow
    def test_a_name_with_the_characters_of_a_url_means_only_its_object(self):
        name = "a?b#c:d, e=ü+&"
        self.create(*(manifest(f"{RBAC}/v1", "Role", one) for one in ("a", name)))
        page = self.open(f"/resources/roles?namespace={self.namespace}")
        page.get_by_role("link", name=name).click()
        page.get_by_role("tab", name="History").click()
        page.reload()
        expect(page.locator(".history-text")).to_contain_text(name)
        self.button("Delete").click()
        self.confirm("Delete")
        self.assertEqual(self.kubectl("get", "roles", "--output=name").strip(), f"role.{RBAC}/a")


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

    def test_the_second_half_of_a_double_click_confirms_nothing(self):
        web = self.create(workload("web", replicas=0))
        self.begin("Restart", web)
        self.button("Restart", self.dialog).hover()
        self.page.mouse.down(click_count=2)
        self.page.mouse.up(click_count=2)
        self.confirm("Cancel")
        self.assertEqual(self.get(web)["spec"], web["spec"])

    def test_buttons_follow_rbac(self):
        web = self.create(workload("web", replicas=0))
        self.begin("Scale", web, user=self.limited_user(rule(), rule("patch", "deployments/scale")))
        self.dialog.get_by_label("Replicas").fill("1")
        self.confirm("Scale")
        self.assertEqual(self.get(web)["spec"]["replicas"], 1)
        for action, verb in {"Restart": "patch", "Roll back": "patch", "Edit": "update", "Delete": "delete"}.items():
            expect(self.button(action)).to_have_attribute("title", f"You may not {verb} deployments")
            expect(self.button(action)).to_be_disabled()
