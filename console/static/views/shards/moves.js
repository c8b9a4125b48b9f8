// Lists the shard moves with their progress, rate and time left.

import { groupLabel } from "../../components/cluster-labels.js";
import { badge, emptyState, prose } from "../../components/messages.js";
import { facts, table } from "../../components/page.js";
import { h } from "../../lib/dom.js";
import { count, duration, NONE, size } from "../../lib/format.js";

/** @import { Amount, Move, Moves } from "../../api/cluster.js" */

/** @param {Moves | null} progress */
export function moveList(progress) {
  if (!progress?.moves.length) {
    const advice = "Shards move when you add or remove a group, or run `rdbctl shard move`.";
    return emptyState("No shard is moving", prose(advice));
  }
  const { moves, moved, left, per_second: rate, seconds_left: seconds } = progress;
  return [
    facts({
      Moved: amount(moved),
      Left: amount(left),
      Rate: rate ? `${count(rate.rows, "row")}/s, ${size(rate.bytes)}/s` : NONE,
      "Time left": seconds === null ? "unknown" : duration(Math.max(seconds, 1) * 1000),
    }),
    table(moves, (move) => `${move.from} ${move.to} ${move.shards}`, [
      { title: "Shards", cell: (move) => move.shards.replaceAll(",", ", ") },
      { title: "From", cell: (move) => groupLabel(move.from) },
      { title: "To", cell: (move) => groupLabel(move.to) },
      { title: "Stage", cell: (move) => badge(move.stage) },
      { title: "Progress", cell: progressBar },
      { title: "Waiting for", cell: (move) => move.waits_for },
    ]),
  ];
}

/** @param {Amount | null} it */
function amount(it) {
  return it ? `${count(it.rows, "row")}, ${size(it.bytes)}` : NONE;
}

/** @param {Move} move */
function progressBar({ stage, size: total, copied }) {
  const share = stage === "clearing" ? 1 : total?.bytes ? (copied?.bytes ?? 0) / total.bytes : 0;
  const bar = h("progress", { value: Math.min(share, 1), "aria-label": "Copied" });
  return h("div", "meter", bar, h("small", {}, amount(total)));
}
