"""The page of an object: summary, charts, Secrets, and its states."""

import base64
import json
import re

from harness import DashboardTest, slow
from manifests import container, manifest, pod, rule, workload
from playwright.sync_api import expect

MARKUP = '<img src=x onerror="document.title=1"><script>document.title=1</script><b>bold</b>'
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


def card(page, title):
    return page.get_by_role("region", name=title, exact=True)


class ObjectPage(DashboardTest):
    def test_a_deployment_leads_to_its_pod_and_back(self):
        page = self.open(self.url(self.create(workload("web"))))
        expect(page.locator(".page-header")).to_contain_text("1/1 ready")
        expect(card(page, "ReplicaSets").locator(".object-link")).to_have_count(1)
        card(page, "Pods").locator(".object-link").click()
        expect(card(page, "Details")).to_contain_text(self.pods()[0]["status"]["podIP"])
        expect(card(page, "Containers")).to_contain_text("mainRunning")
        expect(card(page, "Conditions")).to_contain_text("PodScheduledTrue")
        expect(card(page, "Events")).to_contain_text("Successfully assigned")
        card(page, "Metadata").get_by_role("link", name="web", exact=True).click()
        expect(page.locator("h1")).to_have_text("web")

    def test_markup_in_annotations_and_data_stays_text(self):
        notes = self.create(
            manifest("v1", "ConfigMap", "notes", metadata={"annotations": {"a": MARKUP}}, data={"b": MARKUP})
        )
        page = self.open(self.url(notes))
        expect(card(page, "Annotations").locator("pre")).to_have_text(MARKUP)
        expect(card(page, "Data").locator("pre")).to_have_text(MARKUP)
        expect(page.locator("main :is(img, script, b)")).to_have_count(0)

    def test_a_secret_is_hidden_until_asked_for(self):
        values = {"password": "sésame-ouvre", "other": "stays-hidden"}
        applied = {LAST_APPLIED: json.dumps({"stringData": values}, ensure_ascii=False)}
        page = self.open(
            self.url(
                self.create(manifest("v1", "Secret", "login", stringData=values, metadata={"annotations": applied}))
            )
        )
        expect(card(page, "Annotations")).to_contain_text(LAST_APPLIED)
        for value in values.values():
            self.assertNotIn(value, page.content())
            self.assertNotIn(base64.b64encode(value.encode()).decode(), page.content())
        page.get_by_role("button", name="Reveal password").click()
        expect(card(page, "Data")).to_contain_text(values["password"])
        self.assertNotIn(values["other"], page.content())

    @slow
    def test_charts_show_usage_beside_requests_and_limits(self):
        resources = {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"memory": "64Mi"}}
        web = self.until_ready(self.create(workload("web", replicas=2, containers=[container(resources=resources)])))
        one = {**self.pods()[0], "apiVersion": "v1", "kind": "Pod"}
        for url, cpu, memory in [
            (self.url(web), "Requests 20m", "Limits 128 MiB"),
            (self.url(one), "Requests 10m", "Limits 64 MiB"),
            (f"/resources/nodes/{one['spec']['nodeName']}", "Requests", "Allocatable"),
        ]:
            page = self.open(url)
            expect(card(page, "CPU")).to_contain_text(cpu)
            expect(card(page, "Memory")).to_contain_text(memory)
            chart = page.get_by_role("img", name=re.compile(r"Memory usage: [\d.]+ [KMG]iB"))
            expect(chart.locator("canvas")).to_be_visible()

    @slow
    def test_the_page_follows_an_object_from_absent_to_deleted(self):
        # A name that needs escaping in a URL and in a field selector, of a kind without namespaces.
        role = manifest(
            "rbac.authorization.k8s.io/v1", "ClusterRole", f"{self.namespace}:a=b,c", rules=[rule("get", "pods")]
        )
        page = self.open(self.url(role))
        expect(page.get_by_role("heading", name="Not found")).to_be_visible()
        self.create(role)
        expect(card(page, "Rules")).to_contain_text("pods")
        self.delete(role)
        expect(page.get_by_text("This ClusterRole was deleted")).to_be_visible()
        expect(page.locator(".page-header button")).to_have_count(0)

    @slow
    def test_a_user_with_only_get_sees_the_object_change(self):
        notes = self.create(manifest("v1", "ConfigMap", "notes", data={"key": "first"}))
        page = self.open(self.url(notes), user=self.limited_user(rule("get", "configmaps")))
        expect(card(page, "Data")).to_contain_text("first")
        expect(card(page, "Events")).to_contain_text("forbidden")
        self.patch(notes, {"data": {"key": "second"}})
        expect(card(page, "Data")).to_contain_text("second")

    @slow
    def test_a_failed_init_container_shows_kubectls_status_and_its_exit_code(self):
        page = self.open(
            self.url(self.create(pod("web", restartPolicy="Never", initContainers=[container("setup", "exit 3")])))
        )
        expect(page.locator(".page-header .tone-bad")).to_have_text("Init:Error")
        self.assertIn("Init:Error", self.kubectl("get", "pod", "web"))
        expect(card(page, "Containers")).to_contain_text("Error, code 3")
