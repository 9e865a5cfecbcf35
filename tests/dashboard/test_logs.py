"""Logs of Pods and workloads."""

import re

from harness import DashboardTest, slow
from manifests import IDLE, container, pod, rule, workload
from playwright.sync_api import expect

MARKUP = '<img src=x onerror="alert(1)"><b>bold</b> &amp; <script>alert(2)</script>'
AWAIT_SIGNAL = "until [ -e /go ]; do sleep 0.1; done"


class Logs(DashboardTest):
    def show(self, one, **options):
        self.lines = self.open(self.url(self.create(one), "logs"), **options).locator(".logs-line")
        self.summary = self.page.locator(".logs-summary")

    def signal(self):
        # A container that exits on the signal may take `touch` with it, so the exit code says nothing.
        self.cluster.run("kubectl", "exec", f"--namespace={self.namespace}", "app", "--", "touch", "/go")

    def download(self, choice):
        self.button("Download").click()
        with self.page.expect_download() as download:
            self.page.get_by_role("menuitem", name=choice).click()
        return download.value.path().read_text()

    def test_new_lines_follow_and_markup_stays_text(self):
        self.show(pod("app", f"printf '\\033[31mred\\033[0m\\n'; {AWAIT_SIGNAL}; echo '{MARKUP}'; {IDLE}"))
        expect(self.lines).to_have_text(["red"])
        self.signal()
        expect(self.lines).to_have_text(["red", MARKUP])
        self.page.get_by_label("Search the log").fill('ALERT(1)"><b>')
        expect(self.lines).to_have_text([MARKUP])
        expect(self.lines.locator("*")).to_have_text(['alert(1)"><b>'])

    @slow
    def test_a_restart_is_followed_and_the_previous_log_can_be_read(self):
        script = f"[ -e /d/ran ] || {{ touch /d/ran; echo first; {AWAIT_SIGNAL}; exit 1; }}; echo second; {IDLE}"
        main = container(script=script, volumeMounts=[{"name": "d", "mountPath": "/d"}])
        self.show(pod("app", containers=[main], volumes=[{"name": "d", "emptyDir": {}}]))
        expect(self.lines).to_have_text(["first"])
        self.signal()
        expect(self.lines).to_have_text(["first", "second"])
        self.page.get_by_label("Previous").check()
        expect(self.lines).to_have_text(["first"])
        expect(self.summary).to_contain_text("Ended")

    @slow
    def test_one_container_or_all_are_shown(self):
        self.show(pod("app", f"echo serving; {IDLE}", initContainers=[container("setup", "echo prepared")]))
        for label, lines in {"main": ["serving"], "setup (init)": ["prepared"],
                             "All containers": ["setup prepared", "main serving"]}.items():
            self.page.get_by_label("Container", exact=True).select_option(label=label)
            expect(self.lines).to_have_text(lines)

    @slow
    def test_the_pods_of_a_workload_are_merged_as_they_come(self):
        script = "trap 'echo bye; exit' TERM; echo hello; sleep 3600 & wait"
        web = workload("web", script, kind="StatefulSet", terminationGracePeriodSeconds=30)
        self.show(web)
        expect(self.lines).to_have_text(["web-0 hello"])
        self.patch(web, {"spec": {"replicas": 2}})
        expect(self.lines).to_have_text(["web-0 hello", "web-1 hello"])
        self.patch(web, {"spec": {"replicas": 1}})
        expect(self.lines).to_have_text(["web-0 hello", "web-1 hello", "web-1 bye"])
        self.page.get_by_label("Timestamps").check()
        expect(self.lines.first).to_have_text(re.compile(r"\d:\d\d:\d\d.* web-0 hello"))
        self.screenshot("logs")

    @slow
    def test_a_flood_keeps_its_last_lines_and_the_download_has_all(self):
        self.show(pod("app", f"echo 0; {AWAIT_SIGNAL}; seq 60000; {IDLE}"))
        expect(self.lines).to_have_text(["0"])
        self.signal()
        expect(self.lines.last).to_have_text("60000")
        expect(self.lines.last).to_be_in_viewport()
        expect(self.lines).to_have_count(500)
        self.page.get_by_role("button", name="Show more").click()
        expect(self.lines.first).to_have_text("59001")
        for choice, first in [("Loaded lines", 40001), ("Whole log", 0)]:
            self.assertTrue(self.download(choice) == "".join(f"{n}\n" for n in range(first, 60001)), choice)

    @slow
    def test_scrolling_up_holds_the_lines_still(self):
        self.show(pod("app", f"seq 100; {AWAIT_SIGNAL}; echo late; {IDLE}"))
        expect(self.lines).to_have_count(100)
        self.page.get_by_role("log").hover()
        self.page.mouse.wheel(0, -300)
        expect(self.lines.last).not_to_be_in_viewport()
        self.signal()
        expect(self.summary).to_contain_text("101 lines")
        expect(self.lines).to_have_count(100)
        self.button("Follow").click()
        expect(self.lines.get_by_text("late")).to_be_in_viewport()

    @slow
    def test_long_lines_wrap_unless_switched_off(self):
        self.show(pod("app", f"seq -s - 500; {IDLE}"))
        overflows = "log => log.scrollWidth > log.clientWidth"
        self.assertFalse(self.page.get_by_role("log").evaluate(overflows))
        self.page.get_by_label("Wrap").uncheck()
        self.assertTrue(self.page.get_by_role("log").evaluate(overflows))

    @slow
    def test_a_user_without_the_right_is_told(self):
        self.show(pod("app"), user=self.limited_user(rule(resources="pods")))
        expect(self.page.get_by_role("alert")).to_contain_text('cannot get resource "pods/log"')
