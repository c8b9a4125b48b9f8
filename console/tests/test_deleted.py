"""Bringing a deleted row back."""

from browser import ConsoleTest


class DeletedRows(ConsoleTest):
    CLUSTER = (1,)

    def setUp(self):
        super().setUp()
        self.expect_failed_requests(404)

    def put_and_delete(self, collection, *values):
        for value in values:
            self.cluster.put(collection, "a/key", value)
            self.cluster.row("DELETE", collection, "a/key")

    def search(self, collection):
        self.visit("data", collection, key="a/key")
        self.page.click("Find the last value")

    def test_a_row_of_a_hashed_collection_is_created_again(self):
        self.put_and_delete("hashed", "old")
        self.search("hashed")
        self.page.see("dialog", "rdbctl collections restore")
        self.page.click("Close")
        self.page.click("Create this row")
        self.page.fill("value", "new")
        self.page.click("Create")
        self.page.see_all("#row pre", ["new"])
        self.assertEqual(self.cluster.get("hashed", "a/key"), b"new")

    def test_the_last_value_is_restored_exactly_and_without_its_lease(self):
        # The revisions have more than 53 bits.
        for step in [{"begin": {"revision": 2**54}}, {"finish": {"rows": 0, "leases": 0}}]:
            self.cluster.json("POST", "/v1/collections/exact/load", step)
        self.put_and_delete("exact", "earlier")
        self.cluster.put("exact", "a/key", b"\xff\r\n", lease=self.cluster.grant("exact"))
        self.visit("data", "exact", key="a/key")
        self.page.click("Delete")
        self.page.click("Delete")
        self.page.see("#row", "There is no such row")
        self.cluster.put("exact", "other", "")
        self.page.click("Find the last value")
        self.page.see("#row pre", "ff 0d 0a")
        self.page.click("Restore")
        self.page.see("dialog", "This row had a lease")
        self.page.click("Restore")
        self.page.see("#row header", "Edit")
        self.assertEqual(self.page.fact("#row", "Lease"), "none")
        self.assertEqual(self.cluster.get("exact", "a/key"), b"\xff\r\n")

    def test_an_expired_row_has_a_last_value(self):
        self.cluster.create("expired", "ordered")
        version = int(self.cluster.put("expired", "a/key", "old", ttl_ms=1))
        self.page.wait(
            "the deletion",
            lambda: self.cluster.json("GET", "/v1/collections/expired")["revision"] > version,
        )
        self.search("expired")
        self.page.see_all("#row pre", ["old"])

    def test_restoring_never_overwrites_a_row(self):
        self.expect_failed_requests(412)
        self.cluster.create("raced", "ordered")
        self.put_and_delete("raced", "old")
        self.search("raced")
        self.page.click("Restore")
        self.cluster.put("raced", "a/key", "theirs")
        self.page.click("Restore")
        self.page.see("dialog", "Not restored: the row exists")
        self.page.gone("#row .deleted")
        self.assertEqual(self.cluster.get("raced", "a/key"), b"theirs")

    def test_a_compacted_deletion_leads_to_the_commands(self):
        self.cluster.create("compacted", "ordered")
        self.put_and_delete("compacted", "old")
        revision = self.cluster.json("GET", "/v1/collections/compacted")["revision"]
        self.cluster.json("POST", "/v1/collections/compacted/compact", {"revision": revision})
        self.search("compacted")
        self.page.see("dialog", "rdbctl collections restore")

    def test_a_search_that_gives_up_offers_no_earlier_value(self):
        self.cluster.create("busy", "ordered")
        self.put_and_delete("busy", *["v" * 2**20] * 33)
        self.search("busy")
        self.page.see("dialog", "rdbctl undo")
