// Shows each node's part in each group, as a grid.

import { groupLabel, groupState, nodeState } from "../../components/cluster-labels.js";
import { icon } from "../../components/icon.js";
import { badge } from "../../components/messages.js";
import { table } from "../../components/page.js";
import { h } from "../../lib/dom.js";
import { count, NONE, number, size } from "../../lib/format.js";

/** @import { GroupHealth, Health, NodeHealth } from "../../api/cluster.js" */

/** @param {Health} health */
export function replicaGrid({ nodes, groups }) {
  // A wiped node appears twice while its old id is leaving, but replicas name only the node.
  const named = [...new Map(nodes.map((node) => [node.name, node])).values()];
  named.sort((a, b) => (a.zone ?? "").localeCompare(b.zone ?? ""));
  const nodeColumns = named.map((node) => ({
    title: nodeHeading(node),
    class: "replica-column",
    /** @param {GroupHealth} group */
    cell: (group) => replicaCell(group, node),
  }));
  return table(groups, (group) => group.gid, [
    { title: "Group", cell: groupHeading },
    ...nodeColumns,
  ]);
}

/** @param {NodeHealth} node */
function nodeHeading(node) {
  const free = node.storage && h("small", {}, `${size(node.storage.free_bytes)} free`);
  const release = node.release && h("small", "release", `rdb ${node.release}`);
  const title = h("div", {}, h("strong", {}, node.name), release);
  const zone = node.zone && h("small", "zone", `zone ${node.zone}`);
  return h("div", "node-heading", title, zone, h("div", {}, nodeState(node), free));
}

/** @param {GroupHealth} group */
function groupHeading(group) {
  const contents = [
    group.gid !== 0 && count(group.shards, "shard"),
    group.state_bytes !== null && size(group.state_bytes),
  ];
  return h(
    "div",
    "group-heading",
    groupLabel(group.gid),
    h("small", {}, contents.filter(Boolean).join(" · ")),
    group.dedicated === true && badge("dedicated"),
    group.state !== "active" && groupState(group.state),
    group.spare === null && badge("no majority", "error"),
  );
}

/**
 * @param {GroupHealth} group
 * @param {NodeHealth} node
 */
function replicaCell(group, node) {
  const replica = group.replicas.find((replica) => replica.node === node.name);
  if (!replica) return h("span", { class: "replica absent", title: "No replica" }, NONE);
  const { up, role, state, lag } = replica;
  if (!up) return h("span", "replica down", icon("down"), "down");
  // A leader that has lost its majority may still report that it leads, but it cannot serve.
  if (group.spare === null && role === "voter") {
    return h("span", "replica stranded", icon("warning"), "no majority");
  }
  const kind = state === "leader" ? state : role === "voter" ? "follower" : "learner";
  const text = kind === "learner" ? role : state === "unknown" ? "voter" : state;
  const title = "Log entries behind the leader";
  const behind = lag ? h("small", { title }, `lag ${number(lag)}`) : null;
  return h("span", `replica ${kind}`, icon(kind), text, behind);
}
