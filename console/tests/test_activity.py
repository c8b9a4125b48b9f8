"""The activity view: top clients, hottest keys and slow requests."""

import re
import signal

from browser import NARROW, WIDE, ConsoleTest

MOCK_ROUTES = """
    const [bodies] = arguments;
    const real = fetch;
    window.fetch = async (path, options) =>
        path in bodies ? Response.json(bodies[path]) : real(path, options);
"""

LABELS = {"principal": "token:web", "address": "10.0.0.1", "collection": "app", "op": "get"}
COST = {"duration_ms": 1000, "rows": 20, "bytes_in": 0, "bytes_out": 200}


def reports(**nodes):
    return {"nodes": [{"name": name, "report": report} for name, report in nodes.items()]}


class Activity(ConsoleTest):
    def visit_with_responses(self, top, slow):
        """Opens the view on exact numbers, which a real cluster cannot be made to report."""
        self.visit("access")
        self.page.run(MOCK_ROUTES, {"/v1/top": top, "/v1/slow": slow})
        self.page.click("Activity")

    def test_requests_appear_with_their_names_and_keys_as_text(self):
        self.cluster.json("PUT", "/v1/log", {"slow_request_ms": 1})
        self.visit("activity")

        for key, shown in [
            ("<i>a</i>\n\u202eb", r"<i>a</i>\x0a\xe2\x80\xaeb"),
            (b"\xff" + b"k" * 100, r"\xff" + "k" * 100),
        ]:
            for _ in range(3):
                # The large value makes the write take more than a millisecond.
                self.cluster.put("<b>app", key, "v" * 500_000)
            self.page.see("#hot-keys", f"<b>app\t{shown}")
            self.page.see("#slow tbody tr:first-child", f"<b>app\n{shown}")
        self.page.see("#clients", "127.0.0.1\t<b>app\tput")

        overflow = "return arguments[0].scrollWidth - arguments[0].clientWidth"
        for size, selector in [(WIDE, "#slow .table"), (NARROW, "html"), (NARROW, ".bar")]:
            self.page.resize(size)
            self.assertEqual(self.page.run(overflow, self.page.find(selector)), 0, size)

    def test_rates_use_each_nodes_window_and_are_sorted_by_time(self):
        web = LABELS | COST | {"requests": 100, "errors": 10}
        others = web | dict.fromkeys(LABELS) | {"duration_ms": 40_000}
        keys = [{"collection": "app", "key": "a", "encoding": "text", "requests": 40}]
        top = reports(
            db1={"window_ms": 10_000, "usage": [web], "keys": keys},
            db2={"window_ms": 20_000, "usage": [others, web], "keys": keys},
            db3={"window_ms": 0, "usage": [web], "keys": keys},
        )
        self.visit_with_responses(top, reports())

        self.page.see("#clients tr:first-child", re.compile(r"All other clients\t.*\t2.000\t5\t"))
        self.page.see("#clients tr:last-child", "get\t0.150\t15\t1.5\t3\t0 B\t30 B")
        self.page.see_all("#hot-keys td", ["app", "a", "6"])

    def test_slow_requests_of_all_nodes_are_paged_newest_first(self):
        def slow(at, key, end):
            call = {"id": at, "at_ms": at, "api": "rest", "code": "ok", "group": None}
            return LABELS | COST | call | {"key": key, "end": end, "encoding": "text"}

        newest = [slow(at, None, None) for at in range(29, 4, -1)]
        db1 = {"requests": [slow(4, "a", None), slow(2, "a", "")]}
        db2 = {"requests": [*newest, slow(3, "a", "b"), slow(1, "", "b")]}
        self.visit_with_responses(reports(), reports(db1=db1, db2=db2))

        self.page.click("Next", "#slow")
        self.page.see_all("#slow .range div", ["a", "a to b", "a to the end", "the start to b"])


class ActivityWithoutQuorum(ConsoleTest):
    def test_nodes_without_a_report_are_named(self):
        for node in [1, 2]:
            self.cluster.signal(node, signal.SIGKILL)
        self.visit("activity")

        names = " and ".join(node["name"] for node in self.cluster.nodes[1:])
        self.page.see_all(".notice strong", [f"No report from {names}"])
        self.page.see("#slow")
