"""The versions of an object."""

import base64
import re
from pathlib import Path

from harness import DashboardTest, slow
from manifests import manifest, rule
from playwright.sync_api import expect
from requests_to_gateway import sign_in

MARKUP = "<img src=x onerror=alert(1)>"


class History(DashboardTest):
    def write(self, one, manager, changes):
        path = f"{self.path(one)}?fieldManager={manager}"
        return self.api.request("PATCH", path, changes, "application/merge-patch+json")

    def test_versions_have_writers_and_differences(self):
        settings = self.create(manifest("v1", "ConfigMap", "settings", data={"color": "crimson", "size": "large"}))
        revision = self.write(settings, "painter", {"data": {"color": MARKUP}})["metadata"]["resourceVersion"]
        page = self.open(self.url(settings, "history"), user=self.limited_user())
        expect(page.locator(".history-item")).to_contain_text(["painter", "created"])
        for text in ("crimson", MARKUP):
            expect(page.get_by_role("region", name=f"Revision {revision}")).to_contain_text(text)
        self.screenshot("history")

    @slow
    def test_a_new_version_appears_without_a_reload(self):
        settings = self.create(manifest("v1", "ConfigMap", "settings"))
        page = self.open(self.url(settings, "history"))
        expect(page.locator(".history-item")).to_have_count(1)
        self.write(settings, "painter", {"data": {"color": "blue"}})
        expect(page.locator(".history-item").first).to_contain_text("data.color")

    @slow
    def test_a_large_history_is_not_held_in_memory(self):
        count, size = 200, 500_000
        large = self.create(manifest("v1", "ConfigMap", "large", data={"text": "x" * size}))
        for number in range(1, count):
            self.write(large, "counter", {"data": {"number": str(number)}})
        gateway = self.start_gateway()
        call, status = sign_in(gateway), Path(f"/proc/{gateway.process.pid}/status")

        def peak_bytes():
            return int(re.search(r"VmHWM:\s*(\d+)", status.read_text())[1]) << 10

        before = peak_bytes()
        history = call(f"GET /gateway/history?version=v1&plural=configmaps&namespace={self.namespace}&name=large").json
        self.assertEqual(history["omitted"] + len(history["versions"]), count)
        self.assertEqual(history["versions"][0]["differences"][0]["new"], str(count - 1))
        self.assertLess(peak_bytes() - before, count * size)

    @slow
    def test_old_values_of_a_secret_are_sent_only_on_request(self):
        old = base64.b64encode(b"first password").decode()
        secret = self.create(manifest("v1", "Secret", "login", data={"password": old}))
        self.write(secret, "rotation", {"stringData": {"password": "second"}})
        page = self.open(self.url(secret))
        with page.expect_response("**/gateway/history*") as response:
            page.get_by_role("tab", name="History").click()
        expect(page.get_by_role("table", name="Changed fields")).to_contain_text("data.password")
        self.assertNotIn(old, response.value.text())
        page.get_by_role("button", name="Show values").click()
        expect(page.locator("main")).to_contain_text(old)

    @slow
    def test_history_needs_the_permission_to_watch(self):
        settings = self.create(manifest("v1", "ConfigMap", "settings"))
        page = self.open(self.url(settings, "history"), user=self.limited_user(rule("get list")))
        expect(page.get_by_role("alert").filter(has_text="Forbidden")).to_contain_text("cannot watch")
