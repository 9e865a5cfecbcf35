"""The first screen, with healthy, dead and frozen masters."""

import os
import re
import signal

from harness import DashboardTest, disruptive, slow
from manifests import RBAC, manifest, pod, rule, workload
from playwright.sync_api import expect


class Overview(DashboardTest):
    def card(self, title):
        return self.page.get_by_role("region", name=title, exact=True)

    def row(self, title, text):
        return self.card(title).get_by_role("row").filter(has_text=text).first

    def stat(self, label):
        return self.page.locator(".stat", has_text=label).locator(".stat-value")

    def leader(self):
        return self.until("a master leads", lambda: [m for m in self.cluster.members() if m["role"] == "leader"])[0]

    def fail_masters(self, names):
        self.addCleanup(self.until, "the masters serve again", lambda: all(map(self.cluster.serves, names)))
        for name in names:
            self.cluster.host("kill", name)
            self.addCleanup(self.cluster.host, "start", name)

    def test_masters_nodes_and_a_failed_pod_are_shown(self):
        page = self.open(f"/?namespace={self.namespace}")
        expect(self.card("Problems")).to_contain_text("No problems found")
        self.create(pod("broken", "exit 3", restartPolicy="Never"))
        expect(self.stat("May fail")).to_have_text("1 master")
        expect(self.row("Leaders", "Scheduler")).to_contain_text("master-")
        expect(self.row("Backups", "master-2")).to_contain_text("Every")
        expect(page.get_by_role("meter", name="Memory of node-1")).to_be_visible()
        self.card("Problems").get_by_role("link", name="broken").click()
        expect(page.locator("h1")).to_have_text("broken")

    @slow
    def test_a_stuck_workload_is_a_problem_until_it_is_deleted(self):
        stuck = self.create(workload("stuck", replicas=3, nodeSelector={"disk": "none"}))
        self.open(f"/?namespace={self.namespace}")
        expect(self.card("Problems")).to_contain_text("0 of 3 Pods ready")
        expect(self.card("Problems")).to_contain_text("nodes are available")
        self.screenshot("overview")
        self.page.get_by_role("button", name="1 more problem").click()
        expect(self.card("Problems").get_by_role("link")).to_have_count(4)
        self.delete(stuck)
        expect(self.card("Problems")).to_contain_text("No problems found")

    @slow
    def test_a_limited_user_sees_only_the_own_namespace(self):
        self.create(pod("own", schedulingGates=[{"name": "example.com/wait"}]))
        page = self.open("/", user=self.limited_user())
        expect(self.stat("Pods")).to_have_text("1")
        for title in ("Masters", "Leaders", "Nodes"):
            expect(self.card(title)).to_contain_text("You need the permission")
        expect(self.card("Problems")).to_contain_text("Not checked: masters, Nodes")
        expect(page.locator("main")).not_to_contain_text("master-1")
        self.screenshot("overview-limited")

    @slow
    def test_leases_tell_the_leaders_without_the_status_route(self):
        user = self.limited_user()
        subject = {"kind": "ServiceAccount", "name": user.name, "namespace": self.namespace}
        self.create(
            manifest(f"{RBAC}/v1", "ClusterRole", user.name, rules=[rule(resources="leases")]),
            manifest(f"{RBAC}/v1", "ClusterRoleBinding", user.name, subjects=[subject],
                     roleRef={"apiGroup": RBAC, "kind": "ClusterRole", "name": user.name}),
        )
        self.open("/", user=user)
        expect(self.card("Masters")).to_contain_text("You need the permission")
        expect(self.row("Leaders", "Controllers")).to_contain_text("master-")

    @disruptive
    def test_a_killed_leader_is_shown_and_its_failover_is_remembered(self):
        page = self.open("/")
        expect(self.stat("Masters working")).to_have_text("3 of 3")
        name = self.leader()["name"]
        self.fail_masters([name])
        expect(self.card("Problems")).to_contain_text(f"master {name} is down")
        expect(self.stat("May fail")).to_have_text("0 masters")
        page.reload()
        expect(self.row("Leaders", "Store")).to_contain_text(re.compile(f"(?!{name})master-"))
        expect(self.card("Recent failovers")).to_contain_text(re.compile(rf"Store\s*{name} → master-"))
        self.screenshot("overview-degraded")

    @slow
    @disruptive
    def test_a_frozen_leader_is_shown(self):
        self.open("/")
        expect(self.stat("Masters working")).to_have_text("3 of 3")
        leader = self.leader()
        self.addCleanup(self.until, "the master serves again", lambda: self.cluster.serves(leader["name"]))
        self.addCleanup(os.kill, leader["pid"], signal.SIGCONT)
        os.kill(leader["pid"], signal.SIGSTOP)
        expect(self.row("Masters", leader["name"])).to_contain_text("Unreachable")
        expect(self.stat("Masters working")).to_have_text("2 of 3")

    @slow
    @disruptive
    def test_a_lost_quorum_is_shown_also_after_a_reload(self):
        page = self.open("/")
        expect(self.stat("Masters working")).to_have_text("3 of 3")
        self.fail_masters(["master-1", "master-2"])
        expect(self.card("Problems")).to_contain_text("1 of 3 masters respond, 2 needed")
        self.screenshot("overview-no-quorum")
        page.reload()
        expect(self.row("Masters", "master-3")).to_contain_text("No quorum")

    @slow
    @disruptive
    def test_no_health_is_claimed_without_any_master(self):
        self.open("/")
        expect(self.stat("Masters working")).to_have_text("3 of 3")
        self.fail_masters(["master-1", "master-2", "master-3"])
        expect(self.card("Problems")).to_contain_text("no master reports its state")
        expect(self.stat("Masters working")).not_to_contain_text("3")
        self.screenshot("overview-unreachable")
