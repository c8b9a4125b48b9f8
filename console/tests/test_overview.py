"""The overview's disk chart and notices."""

from browser import ConsoleTest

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
