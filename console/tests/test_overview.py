"""The overview's disk chart and notices."""

from browser import ConsoleTest
from cluster import until

MIB, GIB = 2**20, 2**30

MOCK_DISKS = """
    const nodes = arguments[0].map(([used_bytes, free_bytes], name) =>
        ({ name, stats: { used_bytes, free_bytes } }));
    const stats = { nodes, latency_bounds_ms: [] };
    const real = (window.realFetch ??= fetch);
    window.fetch = async (path, options) =>
        path === "/v1/stats" ? Response.json(stats) : real(path, options);
"""

HEIGHT = """
    const line = document.querySelector("#chart-disk .line");
    return Math.round(100 - line.getPointAtLength(line.getTotalLength()).y);
"""


class Overview(ConsoleTest):
    CLUSTER = (1,)

    def test_the_disk_chart_shows_the_largest_share_on_a_fixed_scale(self):
        self.visit("overview")
        self.page.see("#chart-disk .top", "100% = data + free")
        for disks, reading, height in [
            ([(5 * MIB, 100 * GIB)], "<0.1%", 0),
            ([(10 * GIB, 90 * GIB), (GIB, 3 * GIB), (0, 0)], "25%", 25),
            ([(5 * MIB, 0)], "100%", 100),
        ]:
            self.page.run(MOCK_DISKS, disks)
            self.page.see_all("#chart-disk .reading", [reading])
            self.assertEqual(self.page.run(HEIGHT), height)
        self.page.run(MOCK_DISKS, [(0, 0)])
        self.page.see_all("#chart-disk .reading", ["\N{EN DASH}"])


class Notices(ConsoleTest):
    CLUSTER = (4, "--set=cluster.replicas=3", "--groups=1")

    def test_notices_about_the_configuration_are_listed(self):
        config = self.cluster.data / "node-0.toml"
        original = config.read_text()
        for change in ["drain", "remove"]:
            self.cluster.rdbctl("node", change, "rdb_replica_3")
        until("`rdb dev` to update the seeds", lambda: config.read_text() != original)
        config.write_text(original + '[storage]\ndisk_reserve = "256MiB"\n')

        self.visit("overview")
        self.page.see("#problems .info", "the seeds name the removed node rdb_replica_3")
        self.page.see("#problems .info", "rdb_replica_0: storage.disk_reserve changed")
        config.write_text("invalid")
        self.page.see("#problems .info code", "rdb config check")
