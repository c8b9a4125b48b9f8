// Shows the newest scheduled backup and the recovery point. Failures are among the cluster's problems.

import { card, facts } from "../../components/page.js";
import { h } from "../../lib/dom.js";
import { duration, number, size, utcMinute, utcSecond } from "../../lib/format.js";

/** @import { Health, NodeBackups } from "../../api/cluster.js" */

/** @param {Health} health */
export function newestBackup({ backups }) {
  if (!backups) return null;
  /** @param {NodeBackups} node */
  const takenMs = (node) => node.last?.taken_ms ?? 0;
  const node = backups.nodes.reduce((best, next) => (takenMs(next) > takenMs(best) ? next : best));
  const { last } = node;
  const taken = last ? `${utcMinute(last.taken_ms)} UTC` : "None yet";
  return card(
    { id: "backups", title: "Newest backup" },
    facts({
      Taken: node.overdue ? `${taken} (overdue)` : taken,
      Rows: last && number(last.rows),
      Size: last && size(last.file_bytes),
      Encrypted: last && (last.encrypted ? "Yes" : "No"),
      Every: duration(node.every_ms),
      "Recovery point": recoveryPoint(backups.nodes),
      Destination: h("span", "name", node.to),
    }),
  );
}

/**
 * Returns the time before which the continuous backup has all writes, or null if there is none.
 * @param {NodeBackups[]} nodes
 */
function recoveryPoint(nodes) {
  const reports = nodes.flatMap((node) => node.continuous ?? []);
  reports.sort((a, b) => (b.recovery_point_ms ?? 0) - (a.recovery_point_ms ?? 0));
  const [latest] = reports;
  if (!latest) return null;
  const time = latest.recovery_point_ms ? `${utcSecond(latest.recovery_point_ms)} UTC` : "None yet";
  return latest.behind ? `${time} (behind)` : time;
}
