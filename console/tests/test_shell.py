"""What all views share: keyboard, themes, narrow windows, polling and arithmetic."""

from selenium.webdriver.common.keys import Keys

from browser import NARROW, ConsoleTest

POLLING = """
    const { poll } = await import("./lib/poll.js");
    const turn = () => new Promise((resolve) => setTimeout(resolve));
    const setHidden = (value) => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
    };
    const [runs, counts, stop] = [[], [], new AbortController()];
    const refresh = poll(() => new Promise((resolve) => runs.push(resolve)), stop.signal);
    for (const step of [
        () => [refresh(), refresh()],
        () => runs[0](Infinity),
        () => [setHidden(true), runs[1](0)],
        () => setHidden(false),
        () => [stop.abort(), runs[2](0)],
    ]) {
        step();
        await turn();
        await turn();
        counts.push(runs.length);
    }
    return counts;
"""

MEASURE = """
    const { measure } = await import("./views/overview/samples.js");
    return measure(arguments[0], { nodes: arguments[1], latency_bounds_ms: [1, 11] });
"""


class Shell(ConsoleTest):
    CLUSTER = (1, "--groups=64")

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster.create("app", "ordered")
        cls.cluster.put("app", "a" * 200, "b" * 2000)
        cls.cluster.contend("app", "lock")

    def test_the_keyboard_reaches_views_rows_and_dialogs(self):
        self.visit("overview")
        self.page.see("#health")
        self.page.press("g", "d")
        self.page.see("#collections a")
        self.assertEqual(self.page.focused(), "Data")
        self.page.press("/", Keys.TAB, Keys.ENTER)
        self.page.see(".entry")
        self.page.press("/", Keys.TAB * 3, Keys.DOWN)
        self.assertEqual(self.page.focused(), "lock/")
        self.page.press(Keys.UP, Keys.ENTER)
        self.page.see("#row pre")
        self.assertEqual(self.page.focused(), "a" * 200)

        self.page.press("?")
        self.page.see("dialog", "Keyboard shortcuts")
        self.page.press(Keys.ESCAPE)
        self.page.gone("dialog")
        self.assertEqual(self.page.focused(), "a" * 200)

        self.page.click("Edit")
        self.page.press("draft", Keys.ESCAPE)
        self.assertEqual(self.page.focused(), "Cancel")

    def test_the_theme_follows_the_system_until_it_is_chosen(self):
        def is_dark():
            return (
                self.page.run("return getComputedStyle(document.body).color")
                == "rgb(230, 233, 240)"
            )

        self.visit("locks")
        for scheme in ["light", "dark"]:
            self.page.prefer(scheme)
            self.assertEqual(is_dark(), scheme == "dark")
        self.page.click("Theme: system")
        self.page.driver.refresh()
        self.assertFalse(is_dark())
        self.page.prefer("light")
        self.page.click("Theme: light")
        self.assertTrue(is_dark())

    def test_every_view_fits_a_narrow_window_with_64_groups(self):
        self.expect_failed_requests(404)
        self.page.resize(NARROW)
        for view, collection, parameters, selector, text in [
            ("overview", "", {}, "#replicas", "Group 64"),
            ("shards", "", {}, "#owners", "1008-1023"),
            ("data", "", {}, "#collections", "ordered"),
            ("data", "app", {}, "#keys", "lock/"),
            ("data", "app", {"key": "a" * 200}, "#row", "bbb"),
            ("locks", "", {}, "#locks", "Nobody is waiting"),
            ("operations", "", {}, "#groups", "Group 64"),
            ("access", "", {}, "main", "Access control is off"),
        ]:
            self.visit(view, collection, **parameters)
            self.page.see(selector, text)
            overflow = "const it = document.documentElement; return it.scrollWidth - it.clientWidth"
            self.assertEqual(self.page.run(overflow), 0, view)

    def test_polling_never_overlaps_and_pauses_in_a_hidden_tab(self):
        self.visit("data")
        self.assertEqual(self.page.run(POLLING), [1, 2, 2, 3, 3])

    def test_rates_leave_out_nodes_that_restarted_or_are_missing(self):
        def node(name, started, uptime, requests, errors, fast):
            times = {"started_ms": started, "uptime_ms": uptime}
            disk = {"used_bytes": requests, "free_bytes": 5000}
            counts = {"requests": requests, "errors": errors, "latency_buckets": [fast, requests]}
            return {"name": name, "stats": times | disk | counts}

        before = [node("a", 1, 1000, 50, 1, 50), node("b", 1, 1000, 900, 9, 0)]
        before.append(node("c", 1, 1000, 70, 0, 0))
        after = [node("a", 1, 3000, 150, 5, 140), node("b", 2, 2000, 3, 0, 0)]
        after += [{"name": "c", "stats": None}, node("d", 1, 1000, 5000, 0, 0)]
        self.visit("data")
        sample = self.page.run(MEASURE, before, after)
        self.assertEqual(sample, {"requests": 50, "errors": 2, "p99": 10, "disk": 50})
