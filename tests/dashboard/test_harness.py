"""The checks that the harness adds to every test can fail."""

from harness import DashboardTest, slow


@slow
class Faults(DashboardTest):
    def expect_fault(self, text):
        self.until(text, lambda: self.page.title() and any(text in fault for fault in self.faults))
        self.page.close()
        self.faults.clear()

    def test_an_unhandled_rejection_is_a_fault(self):
        self.open("/create").evaluate("setTimeout(() => Promise.reject(new Error('unhandled')))")
        self.expect_fault("page error: Error: unhandled")

    def test_an_inline_style_is_a_fault(self):
        self.open("/create").evaluate("document.body.setAttribute('style', 'color: red')")
        self.expect_fault("CSP violation: style-src")

    def test_a_request_to_another_origin_is_a_fault(self):
        own, other = self.start_gateway(), self.start_gateway()
        self.new_page(own.origin).goto(other.origin)
        self.expect_fault(f"request to another origin: {other.origin}")
