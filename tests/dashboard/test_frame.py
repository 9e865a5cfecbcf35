"""The frame around the views: namespaces, keyboard, narrow windows, themes, and the connection."""

import re
import signal

from harness import NARROW, DashboardTest, disruptive, slow
from manifests import manifest
from playwright.sync_api import expect


class Frame(DashboardTest):
    def open_list(self, *names, **options):
        self.create(*(manifest("v1", "ConfigMap", name) for name in names))
        page = self.open(f"/resources/configmaps?namespace={self.namespace}", **options)
        expect(page.get_by_role("link", name=names[-1], exact=True)).to_be_visible()
        return page

    def test_a_user_limited_to_one_namespace_sees_no_other(self):
        other = self.new_namespace()
        self.create(
            manifest("v1", "ConfigMap", "ours"), manifest("v1", "ConfigMap", "theirs", metadata={"namespace": other})
        )
        page = self.open("/resources/configmaps", user=self.limited_user())
        expect(page.get_by_role("link", name="ours")).to_be_visible()
        page.get_by_role("button", name=f"Namespace: {self.namespace}").click()
        expect(page.get_by_role("option")).to_have_text(["All namespaces", self.namespace])
        page.get_by_role("option", name="All namespaces").click()
        expect(page.get_by_role("alert")).to_contain_text(re.compile("^Forbidden.*cluster scope"))
        self.assertNotIn(other, page.content())
        page.keyboard.press("n")
        page.get_by_role("combobox").fill(other)
        page.keyboard.press("Enter")
        expect(page.get_by_role("alert")).to_contain_text(re.compile(f"^Forbidden.*{other}"))
        self.assertNotIn("theirs", page.content())

    def test_the_keyboard_leads_from_the_palette_to_an_objects_tab(self):
        self.create(manifest("v1", "ServiceAccount", "web-a"), manifest("v1", "ServiceAccount", "web-b"))
        page = self.open_list("notes")
        page.keyboard.press("Control+k")
        page.keyboard.type("sa\n")
        expect(page.get_by_role("link", name="web-b")).to_be_visible()
        page.keyboard.type("/web")
        for key in ["ArrowDown", "ArrowDown", "Enter"]:
            page.keyboard.press(key)
        expect(page.locator("h1")).to_have_text("web-b")
        page.get_by_role("tab", name="Summary").press("ArrowRight")
        page.keyboard.press("Enter")
        expect(page).to_have_url(re.compile(r"/web-b\?tab=yaml$"))
        page.go_back()
        page.go_back()
        expect(page.get_by_role("searchbox")).to_have_value("web")

    @slow
    def test_the_palette_finds_an_object_by_name(self):
        page = self.open("/resources")
        page.keyboard.press("Control+k")
        page.keyboard.type("kubernetes")
        page.get_by_role("option", name="Service in default").click()
        expect(page).to_have_url(re.compile("/resources/services/default/kubernetes$"))

    @slow
    def test_menus_and_dialogs_give_the_focus_back(self):
        page = self.open("/resources")
        account = page.locator(".topbar [aria-haspopup=menu]")
        account.press("Enter")
        expect(page.get_by_role("menuitem", name="Keyboard shortcuts")).to_be_focused()
        page.keyboard.press("Enter")
        expect(page.get_by_role("dialog")).to_contain_text("Pick a namespace")
        page.keyboard.press("Escape")
        expect(account).to_be_focused()

    @slow
    def test_a_narrow_window_has_a_drawer_and_does_not_scroll_sideways(self):
        name = "long" * 40
        page = self.open_list(name, viewport=NARROW)
        page.get_by_role("gridcell", name=name).click()
        expect(page.get_by_role("region", name="Metadata")).to_be_visible()
        for part in ["main", ".topbar"]:
            self.assertEqual(page.locator(part).evaluate("it => it.scrollWidth - it.clientWidth"), 0, part)
        expect(page.get_by_role("link", name="Secrets")).to_be_hidden()
        page.get_by_role("button", name="Navigation").click()
        page.get_by_role("link", name="Secrets").click()
        expect(page.get_by_text(f"There are none in the namespace {self.namespace}")).to_be_visible()
        expect(page.get_by_role("dialog")).to_have_count(0)

    @slow
    def test_the_theme_is_the_systems_until_the_user_chooses(self):
        page = self.open("/resources", color_scheme="dark")
        expect(page.locator("html")).to_have_css("color-scheme", "dark")
        page.get_by_role("button", name="Light theme").click()
        page.reload()
        expect(page.locator("html")).to_have_css("color-scheme", "light")

    @slow
    def test_a_wrong_address_names_its_fault(self):
        for path, message in {
            "/nowhere": "There is no page at /nowhere",
            "/resources/oars": 'resource type "oars"',
            "/resources/pods/web": "/resources/pods/NAMESPACE/NAME",
        }.items():
            expect(self.open(path).get_by_role("alert")).to_contain_text(message)

    @slow
    def test_a_part_whose_download_was_aborted_can_be_loaded_again(self):
        page = self.open_list("notes")
        for file in ["object/object.css", "actions/actions.js", "actions/confirmation.js"]:
            page.route(f"**/static/{file}", lambda route: route.abort(), times=1)
        page.get_by_role("link", name="notes").click()
        self.button("Reload").click()
        expect(page.get_by_role("region", name="Metadata")).to_be_visible()
        self.screenshot("not-loaded")
        self.button("Reload").click()
        self.button("Delete").click()
        with page.expect_event("load"):
            self.button("Reload", self.dialog).click()
        self.button("Delete").click()
        expect(self.dialog).to_contain_text("Delete ConfigMap notes")

    @slow
    def test_a_link_signs_in_although_its_first_request_was_aborted(self):
        gateway = self.start_gateway()
        page = self.new_page(gateway.origin)
        page.route("**/gateway/session", lambda route: route.abort(), times=1)
        page.goto(gateway.url)
        expect(page.get_by_role("navigation", name="Main")).to_be_visible()

    @slow
    def test_a_silent_gateway_marks_the_view_stale_until_it_is_back(self):
        page = self.open_list("before")
        self.gateway.process.send_signal(signal.SIGSTOP)
        expect(page.locator(".connection")).to_contain_text("Disconnected")
        expect(page.locator("main.stale")).to_contain_text("before")
        self.delete(manifest("v1", "ConfigMap", "before"))
        self.create(manifest("v1", "ConfigMap", "after"))
        self.gateway.process.send_signal(signal.SIGCONT)
        expect(page.locator(".object-link")).to_have_text(["after", "kube-root-ca.crt"])
        expect(page.locator(".connection, .stale")).to_have_count(0)

    @slow
    def test_a_restarted_gateway_asks_for_its_new_link_and_keeps_the_view(self):
        page = self.open_list("notes")
        self.gateway.process.kill()
        self.gateway.process.wait()
        restarted = self.start_gateway(port=self.gateway.origin.rpartition(":")[2])
        expect(page.get_by_role("alert")).to_contain_text("Your session has ended")
        page.get_by_label("Token").fill(restarted.url)
        page.keyboard.press("Enter")
        expect(page.get_by_role("link", name="notes")).to_be_visible()

    @slow
    def test_signing_out_ends_the_session_in_every_tab(self):
        page = self.open_list("notes")
        second = page.context.new_page()
        second.goto(page.url)
        second.locator(".topbar [aria-haspopup=menu]").click()
        second.get_by_role("menuitem", name="Sign out").click()
        for tab in (second, page):
            expect(tab.get_by_label("Token")).to_be_visible()
        self.assertIsNone(second.evaluate("localStorage.getItem('trireme.session')"))

    @slow
    @disruptive
    def test_a_list_is_marked_stale_while_all_masters_are_down(self):
        page, masters = self.open_list("before"), self.cluster.masters
        try:
            for name in masters:
                self.cluster.host("kill", name)
            expect(page.locator(".notice")).to_contain_text("last known state")
            expect(page.locator(".list.stale")).to_contain_text("before")
            self.screenshot("stale")
        finally:
            for name in masters:
                self.cluster.host("start", name)
            self.until("the masters serve again", lambda: all(map(self.cluster.serves, masters)))
        expect(page.locator(".notice, .stale")).to_have_count(0)
        self.create(manifest("v1", "ConfigMap", "after"))
        expect(page.get_by_role("link", name="after")).to_be_visible()
