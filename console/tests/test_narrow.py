"""Tables in a phone's window, with names as long as those of a real cluster."""

from browser import NARROW, ConsoleTest

NAME = "billing_reconciliation_worker_production"

# `rdb dev` chooses the nodes' names, and a move ends too soon to be looked at.
LONG_NODE_NAMES_AND_A_MOVE = """
    const size = { rows: 1234567, bytes: 123456789 };
    const move = { from: 1, to: 2, shards: "0-127,300-427", stage: "copying", size, copied: size };
    const moves = [{ ...move, waits_for: "the leader of group 2" }];
    const real = fetch;
    window.fetch = async (path, options) => {
        if (path === "/v1/moves") return Response.json({ moves, seconds_left: null });
        const response = await real(path, options);
        const text = (await response.text())
            .replaceAll("rdb_replica_", "db.prod.example.com-")
            .replace('"transfers":[]', `"transfers":${JSON.stringify(moves)}`);
        return new Response(text || null, response);
    };
"""

LONG_VERSION = """
    document.querySelector("#history .version a").textContent = "12345678";
    document.querySelector("#history td.written").textContent = "2027-01-05 03:32:00";
"""

# The grid of replicas has a column for each node, so it has to scroll.
CUT_OFF = """
    return [...document.querySelectorAll("html, .card, .card:not(#replicas) .table")]
        .filter((it) => it.scrollWidth > it.clientWidth)
        .map((it) => it.closest(".card")?.id ?? "page");
"""


class Narrow(ConsoleTest):
    CLUSTER = (3, "--zones=germanywestcentral,northeurope,westeurope")

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster.create(NAME, "ordered")
        cls.cluster.put(NAME, NAME, NAME, ttl_ms=7_200_000)
        cls.lease = cls.cluster.contend(NAME, NAME, NAME)
        cls.cluster.contend(NAME, NAME, NAME)
        cls.cluster.enable_auth()
        rule = {"collection": NAME, "prefix": NAME, "allow": ["read", "write"]}
        cls.cluster.json("PUT", f"/v1/auth/roles/{NAME}", {"rules": [rule]})
        cls.cluster.json("POST", "/v1/auth/tokens", {"role": NAME, "name": NAME})
        cls.cluster.json("PUT", "/v1/log", {"slow_request_ms": 1})

    def test_no_table_hides_a_column_beyond_the_edge(self):
        self.expect_failed_requests(401, 404)
        self.page.resize(NARROW)
        self.visit("access")
        self.page.fill("token", self.cluster.token)
        self.page.click("Sign in")
        self.page.run(LONG_NODE_NAMES_AND_A_MOVE)
        for _ in range(3):
            self.cluster.put(NAME, "large", "v" * 500_000)

        for view, collection, parameters, cards in [
            ("activity", "", {}, "#clients #slow"),
            ("overview", "", {}, "#zones"),
            ("shards", "", {}, "#owners #moves"),
            ("data", "", {}, "#collections"),
            ("data", NAME, {}, "#keys"),
            ("data", NAME, {"key": NAME, "history": 1}, "#history"),
            ("locks", NAME, {"lease": self.lease}, "#locks #leases #lease"),
            ("operations", "", {}, "#nodes #groups #audit"),
            ("access", "", {}, "#roles #tokens"),
        ]:
            with self.subTest(cards):
                self.visit(view, collection, **parameters)
                for card in cards.split():
                    self.page.see(f"{card} td")
                if cards == "#history":
                    self.page.run(LONG_VERSION)
                self.assertEqual(self.page.run(CUT_OFF), [])
