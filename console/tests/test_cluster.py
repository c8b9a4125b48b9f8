"""The views of the cluster, while it changes and while it fails."""

import re
import signal

from selenium.webdriver.common.keys import Keys

from browser import ConsoleTest
from cluster import ROOT
from proxy import proxy


def summary(situation):
    """Returns a pattern for the summary in the manual's table of health signals."""
    manual = (ROOT / "docs/operations/monitoring.md").read_text()
    row = next(line for line in manual.splitlines() if line.startswith(f"| {situation} |"))
    return re.compile(re.escape(row.split("|")[5].strip(" `")), re.IGNORECASE)


class Failures(ConsoleTest):
    def test_the_overview_follows_a_cluster_that_loses_its_quorum(self):
        self.cluster.put("rows", "key", "value")
        proxied = self.enterContext(proxy(self.cluster))
        self.visit("overview")
        self.page.see("#health.ok", summary("All is well"))
        self.page.see_all(".replica.leader", ["leader"] * 3)
        self.page.see_all(".replica.follower", ["follower"] * 6)
        self.page.gone("#zones, .zone")
        self.page.see("#chart-disk .reading", "%")
        self.page.see(".node-heading .release", re.compile(r"rdb \d+\.\d+"))

        def charts_show_requests():
            self.cluster.get("rows", "key")
            readings = " ".join(self.page.texts(".reading"))
            return re.match(r"(?!0/s)[\d.,]+/s [\d.]+ m?s 0/s", readings)

        self.page.wait("requests and their latency", charts_show_requests)

        self.cluster.signal(2, signal.SIGKILL)
        self.page.see("#health.warning", summary("Another node is down"))
        self.page.see("#problems li", re.compile(r"rdb_replica_2 .*\n+Check that"))
        self.page.click("2 more problems with this remedy")
        self.page.see("#problems details", "group 2 loses its majority")
        self.page.see_all(".replica.down", ["down"] * 3)

        self.cluster.signal(1, signal.SIGKILL)
        self.page.see("#health.error", summary("The other two are down"))
        for url in [proxied, self.cluster.url()]:
            self.page.visit(url, "overview")
            self.page.see("#bring-back", "Bring back rdb_replica_1 and rdb_replica_2.")
        self.page.see_all(".replica:not(.down)", ["no majority"] * 3)
        self.page.click("Shards")
        self.page.see("#owners", "0-511")

        self.visit("data", "rows", key="key")
        self.page.see("#keys", "The cluster cannot serve this now")
        self.page.click("Read this node's copy")
        self.page.see("#row pre", "value")

        self.expect_failed_requests("net::ERR_")
        self.page.click("Overview")
        self.page.see("#health", "1 of 3")
        self.cluster.signal(0, signal.SIGKILL)
        self.page.see(".failure", "The node does not respond")
        self.page.see(".old #bring-back")


class Shards(ConsoleTest):
    def test_the_map_follows_a_move(self):
        self.cluster.load("rows", [(str(number), "value") for number in range(500)])
        self.cluster.rdbctl("group", "add", "--replicas=1")
        [name] = self.cluster.json("GET", "/v1/map")["groups"][-1]["nodes"]
        target = int(name[-1])
        other = (target + 1) % 3
        self.page.visit(self.cluster.url(other), "shards")
        self.page.see("#moves", "No shard is moving")
        self.assertEqual(len(self.page.texts(".shard-map i")), 1024)

        # The move cannot end while the only node of its target is paused.
        self.cluster.signal(target, signal.SIGSTOP)
        self.cluster.rdbctl("shard", "move", "0-1", "--to=3", "--no-wait", node=other)
        self.page.see("#moves tbody", re.compile(r"0-1\s+Group 1\s+Group 3"))
        self.page.see("#moves .facts", re.compile(r"Rate\n.*\nTime left"))
        self.page.see(".shard-map :is(.moving, .queued).hue-0.pinned:first-child")
        self.page.find(".shard-map").send_keys(Keys.RIGHT)
        self.page.see(".map-key", "Shard 0 is in group 1, moving from group 1 to group 3")

        self.cluster.signal(target, signal.SIGCONT)
        self.page.press(Keys.RIGHT)
        self.page.see(".map-key", "Shard 1 is in group 3, pinned to group 3.")
        self.page.see(".shard-map .hue-2:first-child", "3")


class Operations(ConsoleTest):
    CLUSTER = (4, "--set=cluster.replicas=3", "--groups=1")

    def state(self, kind, field):
        return [it[field] for it in self.cluster.json("GET", "/v1/cluster")[kind]]

    def confirm(self, change, step):
        self.page.click(change)
        self.page.see("dialog .plan .result", step)
        self.page.click(change)
        self.page.gone("dialog")

    def test_a_group_is_added_and_removed_after_a_dry_run(self):
        self.visit("operations")
        self.page.see("#audit", "There is no audit log")
        self.page.click("Add a group")
        self.page.see("dialog", "Move 512 shards from group 1 to group 2")
        self.page.click("Cancel")
        self.assertEqual(self.state("groups", "gid"), [0, 1])
        self.confirm("Add a group", "Move 512 shards")
        self.page.see("#groups", re.compile(r"Group 2\s+active\s+\S+\s+[1-9]"))
        self.confirm("Remove group 2", "from group 2 to group 1")
        self.page.see_all("#groups .group-label", ["Group 1"])

    def test_a_node_is_drained_undrained_and_removed_after_a_dry_run(self):
        nodes = self.cluster.json("GET", "/v1/map")["groups"][0]["nodes"]
        name = max(nodes)
        self.visit("operations")
        self.confirm(f"Drain {name}", re.compile(f"Drop .*group 1 from {name}"))
        self.page.see("#nodes tr", re.compile(rf"{name}\s+drained"))
        self.confirm(f"Undrain {name}", "Dry run")
        self.page.see("#nodes tr", re.compile(rf"{name}\s+(active|spare)"))
        self.confirm(f"Drain {name}", "Dry run")
        self.page.see("#nodes tr", re.compile(rf"{name}\s+drained"))
        self.page.click(f"Remove {name}")
        self.page.see("dialog", re.compile(r"peer\.seeds on every node .* gateway"))
        self.page.click("Cancel")
        self.confirm(f"Remove {name}", "Dry run")
        self.page.wait("three nodes", lambda: len(self.page.texts("#nodes tbody tr")) == 3)
        self.assertNotIn(name, self.state("nodes", "name"))

        self.expect_failed_requests(409)
        self.page.click("Drain rdb_replica_0")
        self.page.see("dialog", "The cluster refuses this change")
        self.assertFalse(self.page.find("dialog [type=submit]").is_enabled())
