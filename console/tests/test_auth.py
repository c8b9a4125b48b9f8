"""The console on a cluster with access control."""

import re

from browser import NARROW, WIDE, ConsoleTest


class Auth(ConsoleTest):
    CLUSTER = (1,)

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster.create("app", "ordered")
        for collection, key in [("app", "public/a"), ("app", "secret/b"), ("other", "c")]:
            cls.cluster.put(collection, key, "old")
        cls.cluster.enable_auth()
        rule = {"collection": "app", "prefix": "public/", "allow": ["read"]}
        cls.cluster.json("PUT", "/v1/auth/roles/reader", {"rules": [rule]})

    def setUp(self):
        super().setUp()
        self.expect_failed_requests(401)

    def sign_in(self, token):
        self.page.fill("token", token)
        self.page.click("Sign in")

    def test_a_token_is_asked_for_and_kept_for_the_tab_only(self):
        self.visit("overview")
        self.sign_in("rdb_wrong")
        self.page.see("dialog", "Not signed in")
        self.sign_in(self.cluster.token)
        self.page.see("#health")
        self.page.driver.refresh()
        self.page.see("#health")
        elsewhere = "return JSON.stringify([localStorage, document.cookie, location.href])"
        self.assertNotIn(self.cluster.token, self.page.run(elsewhere))

        tab = self.page.driver.current_window_handle
        self.page.driver.switch_to.new_window("tab")
        self.visit("overview")
        self.page.see("dialog", "Sign in")
        self.page.driver.close()
        self.page.driver.switch_to.window(tab)

        self.page.click("Sign out")
        self.page.see("main", "Sign in to continue")
        self.page.gone("#health")
        self.assertEqual(self.page.run("return sessionStorage.length"), 0)

    def test_a_restricted_token_sees_its_part_and_is_told_why_not_more(self):
        self.expect_failed_requests(403)
        made = self.cluster.json("POST", "/v1/auth/tokens", {"role": "reader", "name": "web"})
        self.visit("overview")
        self.sign_in(made["token"])
        self.page.see("main", re.compile("(?s)You do not have permission.*monitor"))
        self.page.click("Browse the data")
        self.page.see_all("#collections td a", ["app"])
        self.page.click("app")
        self.page.see_all(".entry", ["public/"])
        self.page.find("[name=live]").click()
        self.page.see("main", "open a prefix that you may read")
        self.page.click("public/")
        self.page.click("a")
        self.page.find("[name=live]").click()
        self.page.see(".connected")
        self.cluster.put("app", "public/a", "new")
        self.page.see("#row pre", "new")
        self.page.click("Edit")
        self.page.click("Save")
        self.page.see("dialog", re.compile("(?s)You do not have permission.*write"))
        self.page.click("Cancel")

        self.cluster.json("DELETE", f"/v1/auth/tokens/{made['id']}")
        self.page.see("main", "Your token is no longer valid")

    def test_a_tenant_starts_at_its_data_and_sees_who_it_is(self):
        self.expect_failed_requests(403)
        made = self.cluster.json("POST", "/v1/auth/tokens", {"role": "reader", "name": "tenant"})
        self.page.driver.get(f"{self.cluster.url()}/console/")
        self.sign_in(made["token"])
        self.page.see_all("#collections td a", ["app"])
        self.page.see("#principal", re.compile(r"token:tenant\s+role reader"))

    def test_the_history_has_authors_whole_values_and_differences(self):
        values = [f"same\n<b>{'long ' * 40}{number}</b>\nlast" for number in range(3)]
        versions = [self.cluster.put("app", "flag", value) for value in values]
        self.visit("data", "app", key="flag", history=1)
        self.sign_in(self.cluster.token)
        self.page.see_all("td.author", ["token:admin"] * 3)
        self.page.see_all("td.preview", [value.replace("\n", " ") for value in reversed(values)])

        changed = [value.split("\n")[1] for value in values]
        self.page.see_all(".difference :is(del, ins)", [f"- {changed[1]}", f"+ {changed[2]}"])
        self.page.find(f"[aria-label='Compare {versions[0]}']").click()
        self.page.see_all(".difference :is(del, ins)", [f"- {changed[0]}", f"+ {changed[2]}"])

    def test_the_activity_view_needs_admin_and_names_principals(self):
        self.expect_failed_requests(403)
        made = self.cluster.json("POST", "/v1/auth/tokens", {"role": "reader", "name": "viewer"})
        self.visit("activity")
        self.sign_in(made["token"])
        self.page.see("main", re.compile(r"(?s)You do not have permission.*\badmin\b"))

        self.page.click("Use another token")
        self.sign_in(self.cluster.token)
        self.cluster.get("other", "c")
        self.page.see("#clients", re.compile("token:.*\tother\tget"))

    def test_roles_and_tokens_are_listed_and_filtered(self):
        made = self.cluster.json("POST", "/v1/auth/tokens", {"role": "reader", "name": "batch"})
        self.visit("access")
        self.sign_in(self.cluster.token)
        self.page.see("#roles", re.compile(r"reader\s+read on app under public/"))
        self.page.see("#tokens", f"batch\treader\t{made['id']}")
        self.page.fill("filter", "batch")
        self.page.see_all("td strong", ["batch"])

    def test_the_audit_log_fits_a_window_of_any_width(self):
        self.cluster.create("long" * 15)
        self.visit("operations")
        self.sign_in(self.cluster.token)
        for size in [NARROW, (800, 800), (1200, 800), WIDE]:
            self.page.resize(size)
            self.page.see("#audit tbody tr", re.compile("(?s)token:.*create coll.*(long){15}"))
            overflow = "return arguments[0].scrollWidth - arguments[0].clientWidth"
            self.assertEqual(self.page.run(overflow, self.page.find("#audit .table")), 0, size)

    def test_the_audit_log_shows_the_newest_changes_first(self):
        for number in range(30):
            self.cluster.create(f"<i>{number}</i>")
        self.visit("operations")
        self.sign_in(self.cluster.token)
        self.page.see("#audit tbody tr:first-child", re.compile("token:.*create coll.*<i>29</i>"))
        self.page.see("#audit tbody tr:last-child", "<i>5</i>")
        self.page.click("Older")
        self.page.see("#audit tbody tr:first-child", "<i>4</i>")
        self.page.see("#audit tbody tr:last-child", "enable")
