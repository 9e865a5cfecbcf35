"""Two tabs, a list and a log, that must go on while masters fail."""

import json
import re

from manifests import manifest, pod
from playwright.sync_api import expect

COUNT = "trap exit TERM; for i in $(seq 3000); do echo count-$i.; sleep 0.3; done"


class Following:
    def __init__(self, test):
        """Uses the test's page, which is signed in."""
        self.test, self.list, self.loads = test, test.page, []
        self.counter = test.until_ready(test.create(pod("counter", COUNT)))
        expect(self.list.locator("nav[aria-label=Main]")).to_be_visible()
        self.list.goto(f"/resources/configmaps?namespace={test.namespace}")
        # A tab that the page opens inherits the addon's login.
        with self.list.expect_popup() as popup:
            self.list.evaluate("(url) => { open(url) }", test.url(self.counter, "logs"))
        self.log = popup.value
        self.log.set_viewport_size({"width": 900, "height": 4000})
        self.check("before")
        for page in self.list, self.log:
            page.on("request", lambda request: request.is_navigation_request() and self.loads.append(request.url))

    def goes_on_without(self, master, fault="kill", repair="start"):
        cluster = self.test.cluster
        cluster.host(fault, master)
        try:
            self.check(f"without-{master}", next(other for other in cluster.masters if other != master))
        finally:
            cluster.host(repair, master)
            self.test.until(f"{master} serves again", lambda: cluster.serves(master))

    def check(self, name, context="trireme"):
        """A new object is listed, and the log shows new lines, each once."""
        test = self.test

        def kubectl(*arguments, text=None):
            flags = [f"--context={context}", f"--namespace={test.namespace}"]
            code, output = test.cluster.run("kubectl", *flags, *arguments, text=text)
            return code == 0 and output

        text = json.dumps(manifest("v1", "ConfigMap", name))
        test.until("a master takes a write", lambda: kubectl("apply", "--validate=false", "-f-", text=text))
        expect(self.list.locator(".list-row", has_text=name)).to_be_visible()
        written = len(test.until("the Pod has a log", lambda: kubectl("logs", "counter")).splitlines())
        expect(self.log.locator("main")).to_contain_text(f"count-{written + 1}.")
        shown = [int(number) for number in re.findall(r"count-(\d+)\.", self.log.locator("main").text_content())]
        test.assertEqual(shown, list(range(shown[0], shown[-1] + 1)))
        test.assertEqual(self.loads, [])
