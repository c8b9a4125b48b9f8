"""Browsing and changing rows."""

import base64
import json
import re

from selenium.webdriver.common.keys import Keys

from browser import ConsoleTest

MARKUP = '<img src=x onerror="alert(1)"><b>&amp;</b>'

# Lets the next write reach the cluster, and loses its response.
LOSE_RESPONSE = """
    const real = fetch;
    window.fetch = async (url, options) => {
        const response = await real(url, options);
        if (!options.method) return response;
        window.fetch = real;
        throw new TypeError("Failed to fetch");
    };
"""


class Browsing(ConsoleTest):
    def test_a_collection_shows_that_it_is_near_its_quota(self):
        self.cluster.put("limited", "key", "v" * 833)
        self.cluster.json("PATCH", "/v1/collections/limited", {"quota_bytes": 1000})
        self.visit("data", "limited")
        self.page.wait("a warning", lambda: "90%" in "".join(self.page.texts("#summary .warning")))

    def test_the_list_marks_a_quota_that_is_used_up_or_nearly_so(self):
        for name, quota in [("quota-free", 9000), ("quota-full", 500), ("quota-near", 1000)]:
            self.cluster.put(name, "key", "v" * 833)
            self.cluster.json("PATCH", f"/v1/collections/{name}", {"quota_bytes": quota})
        self.page.wait(
            "the quota to be measured",
            lambda: self.cluster.json("GET", "/v1/collections/quota-full")["quota"]["exceeded"],
        )
        self.visit("data")
        self.page.fill("filter", "quota-")
        self.page.see_all("[data-key=quota-full] .error", ["quota used up"])
        self.page.see_all("[data-key=quota-near] .warning", ["90% of quota"])
        self.page.see_all("[data-key=quota-free] .badge", ["hashed"])

    def test_collections_show_their_layout_and_size(self):
        self.cluster.create("sized-a", "ordered")
        self.cluster.put("sized-a", "key", "value")
        self.cluster.create("sized-b")
        self.visit("data")
        self.page.fill("filter", "sized")
        rows = ["sized-a\tordered\t1\t8 B", "sized-b\thashed\t0\t0 B"]
        self.page.wait(
            rows, lambda: [it.rsplit("\t", 1)[0] for it in self.page.texts("tbody tr")] == rows
        )
        self.page.click("sized-b")
        self.page.see("#keys", "No rows")

    def test_keys_form_a_tree_and_come_in_pages(self):
        users = [f"{number:03}" for number in range(250)]
        keys = ["top", "a//b", *(f"users/{it}" for it in users)]
        self.cluster.load("tree", [(key, "") for key in keys])
        self.visit("data", "tree")
        self.page.see_all(".entry", ["a/", "top", "users/"])
        self.page.click("users/")
        for control, shown in [
            ("Next", users[:100]),
            ("Next", users[100:200]),
            ("Previous", users[200:]),
        ]:
            self.page.see_all(".entry", shown)
            self.page.click(control)
        self.page.see_all(".entry", users[100:200])
        self.page.fill("filter", "24")
        self.page.see_all(".entry", users[240:])
        self.page.click("All keys")
        self.page.click("a/")
        self.page.click("/")
        self.page.see_all(".entry", ["b"])
        self.page.click("All keys")
        self.page.click("Flat")
        self.page.see_all(".entry", ["a//b", "top", *(f"users/{it}" for it in users[:98])])

    def test_any_key_opens_and_has_a_link(self):
        names = {key.encode(): key for key in [".", "..", "%", "%2F", "?x=1&y#z", "a+b c", "ü"]}
        names |= {b"\xff\x00k": r"\xff\x00k", "\u202eb".encode(): r"\xe2\x80\xaeb"}
        for key in names:
            self.cluster.put("odd", key, f"of {key.hex()}.")
        self.visit("data", "odd")
        self.page.see_all(".entry", [names[key] for key in sorted(names)])
        for key, name in names.items():
            self.page.click(name)
            self.page.see("#row pre", f"of {key.hex()}.")
        self.page.click(r"\xff\x00k")
        self.page.driver.refresh()
        self.page.see("#row pre", "of ff006b.")

    def test_markup_is_shown_as_text(self):
        self.cluster.create(MARKUP, "ordered")
        lease = self.cluster.grant(MARKUP)
        self.cluster.put(MARKUP, f"{MARKUP}/{lease}", MARKUP, lease=lease)
        places = [
            ("data", "", {}, "#collections a"),
            ("data", MARKUP, {"flat": 1}, "h1"),
            ("data", MARKUP, {"flat": 1}, ".entry"),
            ("data", MARKUP, {"key": f"{MARKUP}/{lease}"}, "#row pre"),
            ("data", MARKUP, {"key": f"{MARKUP}/{lease}", "history": 1}, "#history td"),
            ("locks", MARKUP, {}, "#locks td.lock-name"),
            ("locks", MARKUP, {}, "#locks td a"),
            ("locks", MARKUP, {"lease": lease}, "#lease td"),
        ]
        for view, collection, parameters, selector in places:
            self.visit(view, collection, **parameters)
            self.page.see(selector, MARKUP)
            self.assertEqual(self.page.run("return document.querySelector('main img, b')"), None)

    def test_a_value_is_shown_as_json_text_or_hex_without_changes(self):
        value = r'{"id":18446744073709551615,"a":[1.10,{}],"id":"\u00e9\",{"}'
        self.cluster.put("formats", "json", value)
        self.cluster.put("formats", "binary", b"\xff\x00A")
        self.visit("data", "formats", key="json")
        lines = ["{", '  "id": 18446744073709551615,', '  "a": [', "    1.10,", "    {}", "  ],"]
        self.page.see_all("#row pre", ["\n".join([*lines, r'  "id": "\u00e9\",{"', "}"])])
        self.page.click("Text")
        self.page.see_all("#row pre", [value])
        self.page.click("binary")
        self.page.see("#row pre", re.compile(r"^000000  ff 00 41 +\.\.A$"))

    def test_numbers_beyond_53_bits_stay_exact(self):
        big, key = 2**53 + 1, b"lock/ffffffffffffffff"
        row = {"key": base64.b64encode(key).decode(), "value": "", "lease": "f" * 16, "writes": 1}
        for step in [
            {"begin": {"revision": big}},
            {"leases": [{"lease": "f" * 16, "ttl_ms": 600_000}]},
            {"rows": [{**row, "version": big, "created": big}]},
            {"finish": {"rows": 1, "leases": 1}},
        ]:
            self.cluster.json("POST", "/v1/collections/big/load", step)
        self.visit("locks", "big")
        self.page.see("#locks tbody", f"{'f' * 16}\t{big}")
        self.visit("data", "big", flat=1, key=key)
        self.page.see("#keys tbody", str(big))
        self.assertEqual(self.page.fact("#row", "Version"), str(big))
        self.page.click("Edit")
        self.page.fill("value", "new")
        self.page.click("Save")
        self.page.see("#row pre", "new")

    def test_the_history_of_a_row_goes_back_to_its_creation_or_a_compaction(self):
        self.expect_failed_requests(410)
        self.cluster.create("past", "ordered")
        values = [f"value {number}" for number in range(17)]
        versions = [self.cluster.put("past", "key", values[0])]
        self.cluster.put("past", "other", "")
        versions += [self.cluster.put("past", "key", value) for value in values[1:]]
        self.visit("data", "past", key="key")
        self.assertEqual(self.page.fact("#row", "Created"), f"revision {versions[0]}")
        self.assertEqual(self.page.fact("#row", "Writes"), "17")
        self.page.click("History")
        self.page.see_all("td.preview", list(reversed(values[2:])))
        self.page.click("Older")
        self.page.see_all("td.preview", ["value 1", "value 0"])
        self.assertRegex(self.page.find("td.written").text, r"^20\d\d-\d\d-\d\d \d\d:\d\d:\d\d$")
        self.page.click(versions[1])
        self.page.see_all("#row pre", ["value 1"])
        self.page.see_all("#row header .button", ["Show current"])

        self.cluster.json("POST", "/v1/collections/past/compact", {"revision": int(versions[1])})
        self.page.click("Refresh")
        self.page.see("#history", "1 version. Earlier ones are no longer in the history.")
        self.page.click("Back to keys")
        self.page.see_all("#row pre", ["value 16"])

    def test_an_etcd_store_is_marked_on_the_map_and_opens_at_its_shared_path(self):
        self.expect_failed_requests(404)
        self.cluster.create("store", "ordered")
        for key in ["/registry/nodes/a", "/registry/pods/b"]:
            self.cluster.put("store", key, "")
        shard = self.cluster.row("GET", "store", "/registry/pods/b").headers["Rdb-Shard"]
        self.visit("shards", shard=shard)
        self.page.see(".shard-map .selected.ordered")
        self.page.see(".map-key", "with the ordered collection store")
        self.page.click("store")
        self.page.see_all(".entry", ["nodes/", "pods/"])
        self.page.click("All keys")
        self.page.see_all(".entry", ["/"])

    def test_a_large_value_is_shown_in_parts_and_edited_whole(self):
        value = json.dumps([{"number": number} for number in range(55_000)])[:-1]
        value = value.ljust(2**20 - 1) + "]"
        self.cluster.put("large", "json", value)
        for view in ["hex", "text", "json"]:
            self.visit("data", "large", key="json", **{"as": view})
            self.page.see(f"pre.{view}")
            first = len(self.page.texts("pre")[0])
            self.assertLess(first, 100_000)
            self.page.click("Show more")
            self.assertGreater(len(self.page.texts("pre")[0]), first)
        self.page.click("Edit")
        self.page.press(Keys.DELETE, "x")
        self.page.click("Save")
        self.page.click("Save anyway")
        self.page.gone("dialog")
        self.assertTrue(self.cluster.get("large", "json") == f"x{value[1:]}".encode())

    def test_a_link_to_something_missing_says_so(self):
        self.expect_failed_requests(404)
        self.visit("data", "missing", key="row")
        self.page.see("#row", "There is no such row")
        self.visit("data", "..")
        self.page.see("#keys", "use rdbctl instead")
        self.visit("nowhere")
        self.page.see("h1", "Not found")


class Editing(ConsoleTest):
    def edit(self, collection, key, text):
        self.visit("data", collection, key=key)
        self.page.see("#row h2", key)
        self.page.click("Edit")
        self.page.fill("value", text)

    def save(self):
        self.page.click("Save")
        self.page.gone("dialog")

    def test_a_collection_and_a_row_are_created_and_the_row_is_deleted(self):
        self.expect_failed_requests(404)
        self.visit("data")
        self.page.click("New collection")
        self.page.fill("name", "new/one?")
        self.page.choose("layout", "ordered")
        self.page.click("Create")
        self.assertEqual(self.page.fact("#summary", "Layout"), "ordered")
        self.page.click("New row")
        self.page.fill("key", "dir/..")
        self.page.click("hex", within="[aria-label*=Value]")
        self.page.fill("value", "ff 00")
        self.page.choose("lifetime", "ttl")
        self.page.fill("ttl", "7200")
        self.page.click("Create")
        self.page.see_all(".entry", [".."])
        self.assertRegex(self.page.fact("#row", "TTL"), "^(2 h|1 h 5. min) left$")
        self.assertEqual(self.cluster.get("new/one?", "dir/.."), b"\xff\x00")
        self.page.click("Delete")
        self.page.click("Delete")
        self.page.see("#keys", "No key has this prefix")
        self.assertIsNone(self.cluster.get("new/one?", "dir/.."))

    def test_creating_and_deleting_never_destroy_an_unseen_version(self):
        self.expect_failed_requests(412)
        self.cluster.put("guarded", "key", "first")
        self.visit("data", "guarded", key="key")
        self.page.click("New row")
        self.page.fill("key", "key")
        self.page.click("Create")
        self.page.see("dialog", "A row with this key exists")
        self.page.click("Cancel")
        self.page.see("#row pre", "first")
        self.page.click("Delete")
        self.cluster.put("guarded", "key", "second")
        self.page.click("Delete")
        self.page.see("dialog", "The row was not deleted")
        self.assertEqual(self.cluster.get("guarded", "key"), b"second")

    def test_an_edit_that_meets_a_newer_version_is_reported(self):
        self.expect_failed_requests(412, 404)
        self.cluster.put("conflict", "key", "first")
        self.edit("conflict", "key", "mine")
        version = self.cluster.put("conflict", "key", "theirs")
        for _ in range(2):
            self.page.click("Save")
            self.page.see(".outcome", re.compile(f"(?s)Not saved.*Version {version} .*theirs"))
            self.assertEqual(self.cluster.get("conflict", "key"), b"theirs")
        self.page.click("Edit the newer version")
        self.page.see("dialog details", "mine")
        self.page.press(Keys.END, " and mine")
        self.save()
        self.assertEqual(self.cluster.get("conflict", "key"), b"theirs and mine")

        self.page.see("#row pre", "and mine")
        self.page.click("Edit")
        self.cluster.row("DELETE", "conflict", "key")
        self.page.click("Save")
        self.page.see(".outcome", "the row no longer exists")
        self.assertIsNone(self.cluster.get("conflict", "key"))

    def test_an_edit_that_breaks_json_is_saved_only_after_a_warning(self):
        self.cluster.put("json", "object", '{"a": 1}')
        self.edit("json", "object", "")
        for text, cause in [("<b>1</b>", "<b>1</b>"), ('{"a": 1,}', "position 8")]:
            self.page.fill("value", text)
            self.page.click("Save")
            self.page.see(".outcome", re.compile(f"(?s)no longer valid JSON.*{cause}"))
        self.assertEqual(self.cluster.get("json", "object"), b'{"a": 1}')
        self.page.click("Save anyway")
        self.page.see_all("#row pre", ['{"a": 1,}'])

        for key, old, new in [("valid", "[1]", "[2]"), ("number", "1", "x"), ("text", "{", "{{")]:
            self.cluster.put("json", key, old)
            self.edit("json", key, new)
            self.save()

    def test_an_edit_keeps_the_ttl_or_the_lease(self):
        self.cluster.create("kept", "ordered")
        lease = self.cluster.grant("kept")
        self.cluster.put("kept", "leased", "old", lease=lease)
        self.cluster.put("kept", "timed", "old", ttl_ms=3_600_000)
        for key in ["timed", "leased"]:
            self.edit("kept", key, "new")
            self.save()
        self.assertEqual(self.page.fact("#row", "Lease"), lease)
        leased, timed = (self.cluster.row("GET", "kept", key) for key in ["leased", "timed"])
        self.assertEqual((leased.data, timed.data), (b"new", b"new"))
        self.assertEqual(leased.headers["Rdb-Lease"], lease)
        self.assertIn(int(timed.headers["Rdb-Ttl-Ms"]), range(3_000_000, 3_600_000))

    def test_an_edit_changes_no_other_byte(self):
        cases = {
            "crlf": (b"\xef\xbb\xbfa\r\nb\r\n", "x\n", b"x\r\n"),
            "lf": (b"\na\n", "x\n", b"x\n"),
            "mixed": (b"a\r\nb\nc\r", "78", b"x"),
            "binary": (b"\xff\x00", "78", b"x"),
        }
        for key, (value, typed, added) in cases.items():
            self.cluster.put("bytes", key, value)
            self.visit("data", "bytes", key=key)
            self.page.see("#row h2", key)
            self.page.click("Edit")
            self.page.press(typed)
            self.save()
            self.assertEqual(self.cluster.get("bytes", key), added + value)

    def test_a_value_is_replaced_by_a_file(self):
        upload = self.cluster.folder / "upload"
        upload.write_bytes(bytes(range(256)) * 4096)
        self.cluster.put("files", "key", b"\xff" * 100_000)
        self.visit("data", "files", key="key")
        self.page.click("Edit")
        self.page.find("[name=file]").send_keys(str(upload))
        self.save()
        self.assertTrue(self.cluster.get("files", "key") == upload.read_bytes())

    def test_a_write_with_an_unknown_outcome_is_repeated_safely(self):
        self.cluster.put("doubt", "key", "old", ttl_ms=3_600_000)
        self.edit("doubt", "key", "new")
        self.page.run(LOSE_RESPONSE)
        self.page.click("Save")
        self.page.see("dialog", "The outcome is unknown")
        self.assertEqual(self.cluster.get("doubt", "key"), b"new")
        self.cluster.put("doubt", "key", "later")
        self.save()
        self.assertEqual(self.cluster.get("doubt", "key"), b"later")
