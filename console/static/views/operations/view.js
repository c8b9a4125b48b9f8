// The operations view: changes to nodes and groups, and the audit log.

import * as changes from "../../api/changes.js";
import { getCluster } from "../../api/cluster.js";
import { groupLabel, groupState, nodeState } from "../../components/cluster-labels.js";
import { button } from "../../components/controls.js";
import { badge, emptyState } from "../../components/messages.js";
import { card, pageTitle, table } from "../../components/page.js";
import { resource } from "../../components/resource.js";
import { h } from "../../lib/dom.js";
import { NONE, number } from "../../lib/format.js";
import { auditCard } from "./audit.js";
import { confirmChange } from "./confirm.js";
import { stepList } from "./steps.js";

/** @import { Cluster, Group, Member } from "../../api/cluster.js" */
/** @import { Context } from "../../lib/route.js" */
/** @import { Change } from "./confirm.js" */

/** @typedef {(change: Change) => HTMLElement} Offer Makes the button for a change. */

const POLL_MS = 2000;

/** @param {Context} context */
export function openOperations(context) {
  const { signal } = context;
  const content = h("div");
  const audit = auditCard(context);

  /** @type {Offer} */
  function offer(change) {
    const onclick = () =>
      confirmChange(change, () => {
        cluster.refresh();
        audit.refresh();
      });
    const label = `${change.verb} ${change.subject}`;
    return button(change.text ?? change.verb, onclick, {
      label,
      ...(change.danger && { kind: "danger" }),
    });
  }

  const cluster = resource(content, {
    signal,
    pause: () => POLL_MS,
    load: () => getCluster(signal),
    render: (state) => cards(state, offer),
  });
  return [pageTitle("Operations"), content, audit.element];
}

/**
 * @param {Cluster} cluster
 * @param {Offer} offer
 */
function cards(cluster, offer) {
  const add = offer({
    verb: "Add",
    subject: "a group",
    text: "Add a group",
    effect: "Shards move to the new group until all groups have equal shares.",
    request: changes.addGroup(),
  });
  const pending = stepList(cluster);
  return [
    pending && card({ id: "pending", title: "In progress" }, pending),
    card({ id: "nodes", title: "Nodes" }, nodeTable(cluster, offer)),
    card({ id: "groups", title: "Data groups", actions: add }, groupTable(cluster, offer)),
  ];
}

/**
 * @param {Cluster} cluster
 * @param {Offer} offer
 */
function nodeTable({ nodes, placement }, offer) {
  const zones = new Map(Object.entries(placement.node_zones));
  /** @param {Member} node */
  const zone = (node) => zones.get(node.name) ?? NONE;
  return table(nodes, (node) => node.node_id, [
    { title: "Node", cell: (node) => h("strong", {}, node.name) },
    { title: "State", cell: nodeState },
    ...(zones.size > 0 ? [{ title: "Zone", cell: zone }] : []),
    { title: "Address", class: "wide", cell: (node) => h("span", "name", node.address) },
    { title: "Replicas", class: "number wide", cell: (node) => node.replicas.length },
    { title: "Actions", class: "buttons", cell: (node) => nodeChanges(node).map(offer) },
  ]);
}

/**
 * @param {Member} node
 * @returns {Change[]}
 */
function nodeChanges({ name: subject, state }) {
  if (state === "leaving") return [];
  const drain = {
    verb: "Drain",
    effect: "The node gives its leaders and replicas to other nodes, and keeps serving requests.",
    request: changes.drainNode(subject),
  };
  const undrain = {
    verb: "Undrain",
    effect: "The node may hold replicas again.",
    request: changes.undrainNode(subject),
  };
  const remove = {
    verb: "Remove",
    effect:
      "The node leaves the cluster for good. It can return only with an empty data directory. " +
      "Unless it returns, delete it afterwards from peer.seeds on every node and from every " +
      "gateway's list of nodes.",
    request: changes.removeNode(subject),
    danger: true,
  };
  const isDraining = state === "draining" || state === "drained";
  return [isDraining ? undrain : drain, remove].map((change) => ({ ...change, subject }));
}

/**
 * @param {Cluster} cluster
 * @param {Offer} offer
 */
function groupTable(cluster, offer) {
  const groups = cluster.groups.filter((group) => group.gid !== 0);
  const dedicated = new Set(cluster.placement.dedicated_groups);
  if (groups.length === 0) return emptyState("There is no data group", "Add one to accept writes.");
  return table(groups, (group) => group.gid, [
    { title: "Group", cell: (group) => groupLabel(group.gid) },
    {
      title: "State",
      cell: ({ gid, state }) =>
        h("div", {}, groupState(state), " ", dedicated.has(gid) && badge("dedicated")),
    },
    { title: "Leader", class: "wide", cell: (group) => group.leader ?? NONE },
    { title: "Shards", class: "number", cell: (group) => number(group.shards) },
    { title: "Actions", class: "buttons", cell: (group) => groupChanges(group).map(offer) },
  ]);
}

/**
 * @param {Group} group
 * @returns {Change[]}
 */
function groupChanges({ gid, state }) {
  const subject = `group ${gid}`;
  if (state === "closing") return [];
  if (state === "leaving") {
    const effect = "The group's removal is cancelled, and it takes its share of the shards again.";
    return [{ verb: "Keep", subject, effect, request: changes.keepGroup(gid) }];
  }
  const effect = "The group's shards move to the other groups, and then it is removed.";
  return [{ verb: "Remove", subject, effect, request: changes.removeGroup(gid), danger: true }];
}
