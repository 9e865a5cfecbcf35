"""The terminal of a Pod."""

import re

from harness import DashboardTest, slow
from manifests import pod
from playwright.sync_api import expect


class Terminal(DashboardTest):
    def show(self, query="", **options):
        self.pod = self.create(pod("app"))
        self.screen = self.open(self.url(self.pod, "terminal") + query, **options).locator(".xterm-rows")

    def connect(self, button="Connect"):
        self.button(button).click()
        expect(self.page.get_by_text("Connected", exact=True)).to_be_visible()
        expect(self.screen).to_contain_text("#")

    def enter(self, command):
        self.page.keyboard.insert_text(command)
        self.page.keyboard.press("Enter")

    def inside(self, *command):
        self.until_ready(self.pod)
        return self.kubectl("exec", "app", "--", *command)

    def test_a_command_runs_in_the_container_and_colours_pass_the_csp(self):
        self.show()
        self.connect()
        self.enter(r"echo grüße >/proof; printf '\033[38;2;255;200;0m%s\033[32m%s\033[0m\n' $((6*7))a $((6*7))b")
        expect(self.screen.get_by_text("42a")).to_have_css("color", "rgb(255, 200, 0)")
        expect(self.screen.get_by_text("42b")).to_have_css("color", "rgb(78, 154, 6)")
        self.assertEqual(self.inside("cat", "/proof"), "grüße\n")
        self.screenshot("terminal")

    @slow
    def test_a_url_runs_nothing(self):
        self.show("&command=touch+/proof&connect=true")
        sockets = []
        self.page.on("websocket", lambda socket: sockets.append(socket.url))
        self.page.reload()
        expect(self.button("Connect")).to_be_enabled()
        expect(self.page.get_by_label("Command", exact=True)).to_have_value("")
        self.screenshot("terminal-idle")
        self.assertEqual({url.rpartition("/")[2] for url in sockets}, {"stream"})

    @slow
    def test_the_size_follows_the_window(self):
        self.show()
        self.connect()
        self.enter("while sleep 0.1; do echo size $(stty size); done")
        rows = self.screen.locator("> div")
        before = rows.count()
        expect(self.screen).to_contain_text(f"size {before} ")
        self.page.set_viewport_size({"width": 1100, "height": 650})
        expect(rows).not_to_have_count(before)
        expect(self.screen).to_contain_text(f"size {rows.count()} ")

    @slow
    def test_the_end_is_shown_and_a_new_session_can_start(self):
        self.show()
        self.connect()
        self.enter("exit 127")
        expect(self.page.get_by_text("The session ended with exit code 127.")).to_be_visible()
        self.connect("Reconnect")
        self.enter("echo again $((6*7))")
        expect(self.screen).to_contain_text(re.compile("exit 127.*again 42"))

    @slow
    def test_disconnecting_by_keyboard_leaves_no_process(self):
        self.show()
        self.connect()
        self.enter("sleep 4711")
        self.until("the command runs", lambda: "sleep 4711" in self.inside("ps"))
        self.page.keyboard.press("Control+.")
        self.page.keyboard.press("Enter")
        expect(self.page.get_by_text("Disconnected.")).to_be_visible()
        self.until("the command has ended", lambda: "sleep 4711" not in self.inside("ps"))

    @slow
    def test_a_flood_can_be_interrupted(self):
        self.show()
        self.connect()
        self.enter("yes $(seq 40) | head -c 500000000")
        expect(self.screen).to_contain_text("38 39 40")
        self.page.keyboard.press("Control+c")
        self.until("the flood has ended", lambda: "yes" not in self.inside("ps"))
        expect(self.screen).to_contain_text(re.compile(r"#\s*$"))

    @slow
    def test_a_lost_connection_is_shown(self):
        self.show()
        self.connect()
        self.gateway.process.kill()
        expect(self.page.get_by_text("The connection was lost.")).to_be_visible()

    @slow
    def test_another_shell_is_tried_until_none_is_left(self):
        self.show()
        self.inside("rm", "/bin/sh")
        self.connect()
        self.enter("rm /bin/busybox; exit")
        self.button("Reconnect").click()
        expect(self.page.get_by_role("alert")).to_contain_text("No shell could be started")
        self.screenshot("terminal-no-shell")

    @slow
    def test_a_command_runs_in_place_of_the_shell(self):
        self.show()
        self.page.get_by_label("Command", exact=True).fill("printf [%s] 'a b' $HOME")
        self.button("Connect").click()
        expect(self.screen).to_contain_text("[a b][$HOME]")

    @slow
    def test_a_user_without_the_right_is_told(self):
        self.show(user=self.limited_user())
        expect(self.page.get_by_role("alert")).to_contain_text("You may not create pods/exec")
