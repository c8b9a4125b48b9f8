// Describes the steps of a plan, or those that the cluster still has to take.

import { shardsOf } from "../../api/cluster.js";
import { h } from "../../lib/dom.js";
import { count, list } from "../../lib/format.js";

/** @import { Plan } from "../../api/changes.js" */

/**
 * The actions, in the order in which a group takes them.
 * @type {Record<string, (groups: string, node: string) => string>}
 */
const ACTIONS = {
  copy: (groups, node) => `Copy ${groups} to ${node}`,
  promote: (groups, node) => `Make ${node} a voter of ${groups}`,
  demote: (groups, node) => `Make ${node} a learner of ${groups}`,
  drop: (groups, node) => `Drop ${groups} from ${node}`,
};

/**
 * Returns `null` if there are no steps.
 * @param {Plan} plan
 */
export function stepList({ steps, transfers = [] }) {
  const order = Object.keys(ACTIONS);
  const sorted = steps.toSorted((a, b) => order.indexOf(a.action) - order.indexOf(b.action));
  const alike = Map.groupBy(sorted, ({ action, node }) => `${action} ${node}`);
  const replicas = [...alike.values()].map((same) => {
    const { action = "", node = "" } = same[0] ?? {};
    const groups = groupNames(same.map((step) => step.gid));
    return ACTIONS[action]?.(groups, node) ?? `${action}: ${groups} on ${node}`;
  });
  const moves = transfers.map(({ from, to, shards }) => [
    `Move ${count(shardsOf(shards).length, "shard")} from group ${from} to group ${to} `,
    h("span", "muted", `(${shards.replaceAll(",", ", ")})`),
  ]);
  const items = [...replicas, ...moves].map((text) => h("li", {}, text));
  return items.length > 0 ? h("ul", "steps", items) : null;
}

/** @param {number[]} gids */
function groupNames(gids) {
  const data = gids.filter((gid) => gid !== 0).map(String);
  const names = [
    ...(gids.includes(0) ? ["the meta group"] : []),
    ...(data.length > 0 ? [`${data.length === 1 ? "group" : "groups"} ${data.join(", ")}`] : []),
  ];
  return list(names);
}
