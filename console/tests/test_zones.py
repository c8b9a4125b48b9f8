"""Zones and dedicated groups in the overview and in the operations."""

import signal

from browser import ConsoleTest

VERDICTS = "#zones td:nth-child(2)"


class Zones(ConsoleTest):
    # The nodes take the zones in turn, so zone a has two.
    CLUSTER = (4, "--zones=a,b,c")

    def test_the_console_says_which_zones_can_be_lost(self):
        self.visit("overview")
        self.page.see_all(".node-heading .zone", ["zone a", "zone a", "zone b", "zone c"])
        self.cluster.rdbctl("cluster", "set", "leader_zone=b", "--no-wait")
        self.cluster.create("events", "ordered")
        self.cluster.rdbctl("group", "add", "--for=events")
        self.page.see_all(VERDICTS, ["yes"] * 3)
        self.page.see("#zones [data-key=b]", "leader zone")
        self.page.see("#replicas [data-key='3']", "dedicated")

        self.page.click("Operations")
        self.page.see("#groups [data-key='3']", "dedicated")
        self.page.click("Drain rdb_replica_2")
        self.page.see("dialog .notice", "losing zone a would leave groups 0, 1, 2, 3")
        self.page.click("Cancel")

        self.page.click("Overview")
        self.cluster.signal(2, signal.SIGSTOP)
        self.page.see_all(VERDICTS, ["no", "no", "yes"])
        self.page.see("#problems", "zone a would leave")
        self.cluster.signal(2, signal.SIGCONT)
        self.page.see_all(VERDICTS, ["yes"] * 3)
