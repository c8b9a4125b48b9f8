// The overview: health, problems, zones, charts, the newest backup, and the replicas of each node.

import { getHealth, getStats } from "../../api/cluster.js";
import { failedWith } from "../../api/http.js";
import { card, pageTitle } from "../../components/page.js";
import { resource } from "../../components/resource.js";
import { h } from "../../lib/dom.js";
import { link } from "../../lib/route.js";
import { newestBackup } from "./backups.js";
import { charts } from "./charts.js";
import { replicaGrid } from "./grid.js";
import { healthBanner, problemList } from "./health.js";
import { record } from "./samples.js";
import { zoneList } from "./zones.js";

/** @import { Context } from "../../lib/route.js" */

const POLL_MS = 2000;

/** @param {Context} context */
export function openOverview({ signal }) {
  const content = h("div");
  resource(content, {
    signal,
    pause: () => POLL_MS,
    load: async () => {
      const [health, stats] = await Promise.all([getHealth(signal), getStats(signal)]);
      return { health, samples: record(stats) };
    },
    render: ({ health, samples }) => [
      healthBanner(health),
      problemList(health),
      zoneList(health),
      charts(samples),
      newestBackup(health),
      health.groups.length > 0 && card({ id: "replicas", title: "Replicas" }, replicaGrid(health)),
    ],
    offer: (error) =>
      failedWith(error, 403) && h("a", { class: "button", href: link("data") }, "Browse the data"),
  });
  return [pageTitle("Overview"), content];
}
