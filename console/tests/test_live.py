"""What changes while the user looks at it: watches, locks and leases."""

import re

from browser import ConsoleTest
from proxy import proxy

# Lets a test end a watch's connection, and choose the cursor of the next one.
TAP_WATCHES = """
    const real = fetch;
    window.watches = [];
    window.fetch = (url, options) => {
        if (!url.includes("/v1/watch/")) return real(url, options);
        const connection = new AbortController();
        watches.push({ url, cut: () => connection.abort() });
        const sent = window.cursor ? url.replace(/cursor=[^&]*/, `cursor=${cursor}`) : url;
        const signal = AbortSignal.any([options.signal, connection.signal]);
        return real(sent, { ...options, signal });
    };
"""


class Live(ConsoleTest):
    def history(self, collection):
        return self.cluster.json("GET", f"/v1/collections/{collection}")["history"]

    def test_the_live_switch_asks_before_it_turns_history_on(self):
        self.cluster.put("hashed", "a", "first")
        self.visit("data", "hashed", key="a", live=1)
        self.page.see("dialog", "Turn on history?")
        self.page.click("Cancel")
        self.page.gone("[name=live]:checked")
        self.assertIsNone(self.history("hashed"))

        self.page.find("[name=live]").click()
        self.page.click("Turn on history")
        self.page.see(".connected")
        self.assertIsNotNone(self.history("hashed"))
        self.cluster.put("hashed", "a", "second")
        self.page.see("#row pre", "second")
        self.cluster.put("hashed", "b", "")
        self.page.see_all(".entry", ["a", "b"])

        # The watch ends, and a new one must not be started without asking.
        self.cluster.json("PATCH", "/v1/collections/hashed", {"history": None})
        self.page.see("dialog", "Turn on history?")

    def test_a_watch_resumes_and_survives_compaction(self):
        self.expect_failed_requests(410)
        self.cluster.create("resumed", "ordered")
        first = self.cluster.put("resumed", "a", "")
        self.visit("data", "resumed")
        self.page.run(TAP_WATCHES)
        self.page.find("[name=live]").click()
        self.page.see(".connected")
        self.page.run("watches[0].cut()")
        self.page.wait("a second watch", lambda: self.page.run("return watches.length") == 2)
        self.assertIn(f"cursor={first}", self.page.run("return watches[1].url"))
        self.cluster.put("resumed", "b", "")
        self.page.see_all(".entry", ["a", "b"])

        revision = int(self.cluster.put("resumed", "c", ""))
        self.cluster.json("POST", "/v1/collections/resumed/compact", {"revision": revision})
        self.page.run("window.cursor = arguments[0]; watches[1].cut()", first)
        self.page.wait("a new watch", lambda: self.page.run("return watches.length") == 4)
        self.assertNotIn("cursor", self.page.run("return watches[3].url"))
        self.cluster.put("resumed", "d", "")
        self.page.see_all(".entry", ["a", "b", "c", "d"])

    def test_locks_show_their_holder_and_queue_and_leases_their_keys(self):
        self.cluster.create("jobs", "ordered")
        self.visit("locks", "jobs")
        self.page.see("#locks", "No lock is held")
        held = self.cluster.json("POST", "/v1/locks/jobs/nightly", {"pid": 7}, ttl_ms=600_000)
        waiters = [self.cluster.contend("jobs", "nightly", value) for value in [b"web\xff", ""]]
        self.page.see("#locks tbody", f'nightly\t{{"pid": 7}}\t{held["lease"]}\t{held["token"]}')
        self.page.see_all(".queue li", [r"web\xff", waiters[1]])
        self.page.see("#leases tbody", re.compile(rf"{held['lease']}\s+\d+ min"))
        self.page.click(held["lease"])
        self.page.see_all("#lease td", [held["key"]])

        self.expect_failed_requests(404)
        self.cluster.json("DELETE", f"/v1/leases/jobs/{held['lease']}")
        self.page.see("#locks tbody", f"nightly\tweb\\xff\t{waiters[0]}")
        self.page.see("#lease", "There is no such lease")

    def test_revoking_the_lease_of_a_holder_passes_its_lock_on(self):
        self.cluster.create("stuck", "ordered")
        holder = self.cluster.contend("stuck", "report", "first")
        self.cluster.contend("stuck", "report", "second")
        self.cluster.put("stuck", "progress", "", lease=holder)
        self.visit("locks", "stuck")
        self.page.click(f"Revoke lease {holder}")
        self.page.see_all("dialog li", ["progress", f"report/{holder}"])
        self.assertEqual(self.cluster.get("stuck", "progress"), b"")
        self.page.click("Revoke")
        self.page.see("#locks tbody", "report\tsecond")
        self.assertIsNone(self.cluster.get("stuck", "progress"))

    def test_the_console_works_through_the_proxy(self):
        self.cluster.create("proxied", "ordered")
        self.cluster.put("proxied", "..", "first")
        with proxy(self.cluster) as url:
            self.page.visit(url, "overview")
            self.page.see("#health", "3 of 3")
            self.page.see("#chart-requests .reading", "/s")
            self.page.visit(url, "data", "proxied", key="..", live=1)
            self.page.see(".connected")
            self.cluster.put("proxied", "..", "second")
            self.page.see("#row pre", "second")
            self.page.click("Edit")
            self.page.fill("value", "third")
            self.page.click("Save")
            self.page.see("#row pre", "third")
            self.visit("operations")
