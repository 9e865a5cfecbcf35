"""Creating and editing objects as YAML."""

import json

from harness import DashboardTest, slow
from manifests import definition, manifest, pod, workload
from playwright.sync_api import expect

SCALARS = """0644 0o17 089 0x1F -0b11 1_000 _1 +12 yes No on y ~ Null tRue 1e3 1.50 .5 1e999 1.2.3 12:30 = "yes" '0644'
2001-12-14 2001-12-14T21:59:43Z 9007199254740993 -9223372036854775808 "1_0" "0O17" "<<" "1e3" 0.0000001""".split()


def config_map(name, **data):
    return manifest("v1", "ConfigMap", name, data=data)


def text_of(kind, name, rest="", api_version="v1"):
    return f"apiVersion: {api_version}\nkind: {kind}\nmetadata:\n  name: {name}\n{rest}"


class EditorTest(DashboardTest):
    @property
    def editor(self):
        return self.page.get_by_role("textbox", name="YAML")

    def replace(self, old, new):
        text = self.editor.input_value()
        self.assertIn(old, text)
        self.editor.fill(text.replace(old, new))

    def review(self):
        self.page.get_by_role("button", name="Review").click()

    def expect_error(self, text):
        expect(self.page.get_by_role("alert")).to_contain_text(text)

    def widget_text(self, name):
        values = "".join(f"  - {value}\n" for value in [*SCALARS, "!!binary aGk=", "&a {on: 1}", "{<<: *a, b: 2}"])
        return text_of("Widget", name, f"spec:\n  note: old\n  values:\n{values}", f"{self.namespace}.test/v1")

    def widget_from_kubectl(self):
        widget = manifest(f"{self.namespace}.test/v1", "Widget", "reference")
        self.create(definition(f"{self.namespace}.test"))
        self.until("kubectl knows the kind", lambda: f"{self.namespace}.test" in self.kubectl("api-resources"))
        self.kubectl("create", "--validate=false", "--filename=-", text=self.widget_text("reference"))
        return self.get(widget)


class Create(EditorTest):
    def setUp(self):
        self.open(f"/create?namespace={self.namespace}")

    def submit(self, *documents):
        self.editor.fill("\n---\n".join(one if isinstance(one, str) else json.dumps(one) for one in documents))
        self.review()

    def upload(self, **contents):
        files = [{"name": name, "mimeType": "text/yaml", "buffer": data} for name, data in contents.items()]
        self.page.locator("input[type=file]").set_input_files(files)

    def test_several_documents_are_created_after_a_dry_run(self):
        listed = {"apiVersion": "v1", "kind": "List", "items": [config_map("b", key="two")]}
        self.submit(text_of("ConfigMap", "a", "data: {key: one}"), "# empty", listed)
        expect(self.dialog).to_contain_text("Create 2 objects")
        self.assertIsNone(self.get(config_map("a")))
        self.screenshot("create-review")
        self.confirm("Create")
        self.assertEqual([self.get(config_map(name))["data"]["key"] for name in "ab"], ["one", "two"])

    @slow
    def test_errors_name_their_line_and_nothing_is_created(self):
        aliases = "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n}, ' * 9}]\n" for n in range(12))
        container = "spec:\n  containers:\n  - name: a\n    image: a\n  - name: b\n    image: b\n"
        cases = {
            text_of("ConfigMap", "a", "data:\n  a: b\n  a: c"): "Line 9: duplicated mapping key",
            text_of("ConfigMap", "a", "data:\n\ta: b"): "Line 8: tab characters",
            text_of("ConfigMap", "a", "data:\n  a: yes"): "cannot unmarshal bool",
            text_of("ConfigMap", "A_"): "Line 6: ConfigMap A_: metadata.name: Invalid value",
            text_of("ConfigMap", "12"): "Line 6: metadata.name must be a string",
            text_of("ConfigMap", "kube-root-ca.crt"): "already exists",
            text_of("Gadget", "a"): 'Line 4: Gadget a: no matches for kind "Gadget" in version "v1"',
            text_of("Secret", "a", "stringData:\n  a.b: (hidden)"): "Line 8: stringData.a.b is the placeholder",
            text_of("ConfigMap", "a", f"a0: &a0 x\n{aliases}"): "limit of 3 MiB",
            text_of("ConfigMap", "a", "data: &a {a: *a}"): "An anchor contains itself",
            "just words": "Line 3: Expected an object",
            "kind: Pod": "Line 3: apiVersion not set",
            text_of("Pod", "a", f"{container}    tyy: true"): 'Line 13: Pod a: unknown field "spec.containers[1].tyy"',
        }
        for text, error in cases.items():
            with self.subTest(error):
                self.submit(config_map("valid"), text)
                self.expect_error(error)
        self.screenshot("create-error")
        self.assertIsNone(self.get(config_map("valid")))

    @slow
    def test_scalars_mean_what_they_mean_to_kubectl(self):
        reference = self.widget_from_kubectl()
        self.submit(self.widget_text("ours"))
        self.confirm("Create")
        self.assertEqual(self.get({**reference, "metadata": {"name": "ours"}})["spec"], reference["spec"])

    @slow
    def test_files_in_any_encoding_are_added_to_the_text(self):
        encodings = ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-be", "cp1252"]
        texts = {name: text_of("ConfigMap", name, "data:\n  key: |\n    Grüße €\n") for name in ["typed", *encodings]}
        self.editor.fill(texts.pop("typed"))
        self.upload(picture=b"\x89PNG\r\n\0\0")
        self.expect_error("picture is not a text file")
        self.upload(**{name: text.replace("\n", "\r\n").encode(name) for name, text in texts.items()})
        self.review()
        self.confirm("Create")
        for name in ["typed", *encodings]:
            self.assertEqual(self.get(config_map(name))["data"], {"key": "Grüße €\n"}, name)

    @slow
    def test_every_template_is_valid(self):
        self.open(f"/create?kind=secrets&namespace={self.namespace}")
        self.assertIn("kind: Secret", self.editor.input_value())
        self.button("Template").click()
        expect(self.page.get_by_role("menuitem").first).to_be_visible()
        for name in self.page.get_by_role("menuitem").all_inner_texts():
            self.page.get_by_role("menuitem", name=name, exact=True).click()
            self.review()
            expect(self.dialog.locator("summary")).to_contain_text(f"{name} example")
            self.confirm("Back to editing")
            self.button("Template").click()

    @slow
    def test_a_namespace_and_a_definition_are_created_with_their_objects(self):
        name, group = f"{self.namespace}-new", f"{self.namespace}.test"
        first = [manifest("v1", "Namespace", name), definition(group)]
        inside = [manifest(version, kind, "a", metadata={"namespace": name})
                  for version, kind in [("v1", "ConfigMap"), (f"{group}/v1", "Widget")]]
        for one in first:
            self.addCleanup(self.delete, one)
        self.submit(*first, *inside)
        self.confirm("Create")
        self.assertTrue(all(self.get(one) for one in inside))

    @slow
    def test_a_second_attempt_skips_what_the_first_created(self):
        self.submit(config_map("first"), config_map("taken", owner="me"))
        expect(self.dialog).to_be_visible()
        other = self.create(config_map("taken", owner="other"))
        self.confirm("Create")
        self.expect_error("already exists")
        self.replace("taken", "free")
        self.review()
        self.confirm("Create")
        expect(self.page.get_by_text("Created 2 objects")).to_be_visible()
        self.assertEqual((self.get(other), self.get(config_map("free"))["data"]), (other, {"owner": "me"}))

    @slow
    def test_warnings_of_the_server_are_shown(self):
        self.submit(pod("old", nodeSelector={"beta.kubernetes.io/os": "linux"}))
        expect(self.dialog).to_contain_text("Warning: spec.nodeSelector[beta.kubernetes.io/os]: deprecated")

    @slow
    def test_the_keyboard_indents_undoes_and_leaves(self):
        self.editor.press_sequentially("a:\n- b: 1\nc: 2")
        self.editor.press("Control+a")
        self.editor.press("Tab")
        expect(self.editor).to_have_value("  a:\n    - b: 1\n      c: 2")
        self.editor.press("Control+z")
        expect(self.editor).to_have_value("a:\n  - b: 1\n    c: 2")
        self.editor.press("Escape")
        self.editor.press("Shift+Tab")
        expect(self.button("Review")).to_be_focused()


class Edit(EditorTest):
    def edit(self, one, old, new):
        self.open(self.url(one, "yaml"))
        self.page.get_by_role("link", name="Edit", exact=True).click()
        self.replace(old, new)
        return one

    def test_the_diff_is_a_dry_run_and_saving_keeps_a_concurrent_change(self):
        web = self.edit(self.create(workload("web", replicas=0)), "terminationGracePeriodSeconds: 1", "")
        self.screenshot("edit")
        self.review()
        expect(self.dialog.locator("ins")).to_have_text(["terminationGracePeriodSeconds: 30"])
        self.screenshot("edit-review")
        self.assertEqual(self.get(web)["spec"], web["spec"])
        self.patch(web, {"spec": {"minReadySeconds": 5}})
        self.confirm("Save")
        spec = self.get(web)["spec"]
        self.assertEqual((spec["template"]["spec"]["terminationGracePeriodSeconds"], spec["minReadySeconds"]), (30, 5))
        self.screenshot("yaml")

    @slow
    def test_status_changes_just_before_a_write_are_no_conflict(self):
        group, counts = f"{self.namespace}.test", [3, 2, 1]
        widget = self.create(definition(group, status={}), manifest(f"{group}/v1", "Widget", "w", spec={"a": "old"}))
        self.edit(widget, "a: old", "a: new")
        self.review()

        def interfere(route):
            if route.request.method == "PUT" and "dryRun" not in route.request.url and counts:
                self.patch(widget, {"status": {"count": counts.pop()}}, "status")
            route.continue_()

        self.page.route("**/widgets/*", interfere)
        self.confirm("Save")
        self.assertEqual([self.get(widget)[part] for part in ["spec", "status"]], [{"a": "new"}, {"count": 3}])

    @slow
    def test_the_user_decides_each_conflict(self):
        config = self.edit(self.create(config_map("c", a="old", b="old")), ": old", ": mine")
        self.review()
        expect(self.dialog).to_be_visible()
        theirs = self.patch(config, {"data": {"a": "theirs", "b": "theirs"}})
        self.button("Save").click()
        for field, choice in [("data.a", "Use mine"), ("data.b", "Keep the cluster's")]:
            expect(self.dialog).to_contain_text(f"{field} was also changed")
            self.screenshot("edit-conflict")
            self.button(choice).click()
        expect(self.dialog.locator("del")).to_have_text(["a: theirs"])
        self.assertEqual(self.get(config), theirs)
        self.confirm("Save")
        self.assertEqual(self.get(config)["data"], {"a": "mine", "b": "theirs"})

    @slow
    def test_hidden_secret_values_are_neither_shown_nor_written(self):
        secret = manifest("v1", "Secret", "s", data={"kept": "aHVudGVyMg==", "changed": "aHVudGVyMw=="})
        self.kubectl("apply", "--filename=-", text=json.dumps(secret))
        before = self.edit(self.get(secret), "kept:", "renamed:")
        self.review()
        self.expect_error("data.renamed is the placeholder")
        self.replace("renamed:", "kept:")
        self.replace("type: Opaque", "type: Opaque\nstringData: {changed: new}")
        self.review()
        expect(self.dialog.locator("ins")).to_have_text(["changed: (hidden, changed)"])
        self.assertNotIn("aHVudGVy", self.page.content() + self.editor.input_value())
        self.confirm("Save")
        self.assertEqual(self.get(secret)["data"], {"kept": "aHVudGVyMg==", "changed": "bmV3"})
        self.assertEqual(self.get(secret)["metadata"]["annotations"], before["metadata"]["annotations"])
        self.assertNotIn("aHVudGVy", self.page.content())
        self.page.get_by_label("Show values").check()
        expect(self.page.get_by_role("region", name="YAML")).to_contain_text("kept: aHVudGVyMg==")

    @slow
    def test_string_data_does_not_replace_a_value_that_changed_meanwhile(self):
        secret = self.create(manifest("v1", "Secret", "s", stringData={"key": "old"}))
        self.edit(secret, "type: Opaque", "type: Opaque\nstringData: {key: €}")
        self.review()
        expect(self.dialog).to_be_visible()
        rotated = self.patch(secret, {"stringData": {"key": "rotated"}})
        self.button("Save").click()
        expect(self.dialog).to_contain_text("data.key was also changed")
        self.assertEqual(self.get(secret), rotated)
        self.button("Use mine").click()
        self.confirm("Save")
        self.assertEqual(self.get(secret)["data"], {"key": "4oKs"})

    @slow
    def test_the_download_of_a_hidden_secret_says_that_it_is_no_backup(self):
        self.open(self.url(self.create(manifest("v1", "Secret", "s", stringData={"a": "b"})), "yaml"))
        self.button("Download").click()
        expect(self.page.locator(".toast")).to_contain_text("lacks the values")

    @slow
    def test_the_text_survives_a_new_sign_in(self):
        config = self.edit(self.create(config_map("c", a="old")), "a: old", "a: mine")
        self.gateway.process.kill()
        self.gateway.process.wait()
        self.review()
        expect(self.page.locator(".editor-problems")).to_contain_text("does not respond")
        restarted = self.start_gateway(port=self.gateway.origin.rpartition(":")[2])
        self.page.get_by_label("Token").fill(restarted.token)
        asks_before_leaving = "!dispatchEvent(new Event('beforeunload', {cancelable: true}))"
        self.assertTrue(self.page.evaluate(asks_before_leaving))
        self.button("Sign in").click()
        self.review()
        self.confirm("Save")
        self.assertEqual(self.get(config)["data"], {"a": "mine"})
        self.assertFalse(self.page.evaluate(asks_before_leaving))

    @slow
    def test_a_long_object_is_edited_at_its_end(self):
        text = "".join(f"line {number} of a long file\n" for number in range(10000))
        config = self.create(config_map("c", text=text))
        self.open(f"{self.url(config, 'yaml')}&edit=true")
        expect(self.editor).to_be_editable()
        self.editor.press("Control+End")
        self.page.keyboard.insert_text("immutable: true")
        self.editor.press("Shift+Home")
        expect(self.page.locator(".editor-line", has_text="immutable")).to_be_in_viewport()
        self.screenshot("edit-long")
        self.editor.press("Control+s")
        expect(self.dialog.locator("ins, del")).to_have_text(["immutable: true"])
        self.confirm("Save")
        self.assertEqual((self.get(config)["immutable"], self.get(config)["data"]), (True, config["data"]))

    @slow
    def test_untouched_values_stay_exact(self):
        texts = ["a\r\nb", " a\n\tb \n\n", "\n", "\x00\x1b\x85\u2028\ufeff", "😀", "---", "a: #b", "", "a\n---\n"]
        odd = {"texts": texts, "keys": {key: 1 for key in ["__proto__", "constructor", "<<", "y", "010", ""]}}
        widget = self.edit(self.patch(self.widget_from_kubectl(), {"spec": odd}), "note: old", "note: new")
        self.review()
        self.confirm("Save")
        self.assertEqual(self.get(widget)["spec"], {**widget["spec"], "note": "new"})
        expect(self.page.get_by_role("region", name="YAML")).to_contain_text("9007199254740993")

    @slow
    def test_the_text_survives_a_stray_click_and_the_replacement_of_the_object(self):
        config = self.edit(self.create(config_map("c", a="old")), "a: old", "a: mine")
        # Playwright answers the question with Cancel.
        self.page.get_by_role("tab", name="Summary").click()
        self.delete(config)
        self.review()
        self.expect_error("not found")
        self.create(config_map("c", a="old", b="new"))
        expect(self.page.get_by_role("alert")).to_have_count(0)
        self.review()
        expect(self.dialog).to_contain_text("deleted and created again")
        self.confirm("Save")
        self.assertEqual(self.get(config)["data"], {"a": "mine", "b": "new"})
