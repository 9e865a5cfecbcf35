"""The reasons for which a Pod is pending."""

from harness import DashboardTest, slow
from manifests import container, pod
from playwright.sync_api import expect


class Why(DashboardTest):
    def explanation(self, user=None):
        greedy = self.create(pod("greedy", containers=[container(resources={"requests": {"cpu": "5000"}})]))
        return self.open(self.url(greedy), user=user).get_by_role("region", name="Why it is pending")

    def test_each_node_has_its_obstacle_and_a_change_is_suggested(self):
        card = self.explanation()
        expect(card).to_contain_text("lower the Pod's CPU request")
        expect(card.get_by_role("row", name="node-2")).to_contain_text("cpu", ignore_case=True)
        self.screenshot("why")

    @slow
    def test_a_user_who_may_not_read_nodes_gets_the_message_of_the_scheduler(self):
        card = self.explanation(self.limited_user())
        expect(card).to_contain_text("Insufficient cpu")
        expect(card).to_contain_text("needs the permission")
        expect(card).not_to_contain_text("node-1")
