// The shards view: which group owns each shard, and the moves in progress.

import { getCluster, getMap, getMoves } from "../../api/cluster.js";
import { groupLabel, groupState } from "../../components/cluster-labels.js";
import { emptyState } from "../../components/messages.js";
import { collectionName } from "../../components/name.js";
import { card, pageTitle, table } from "../../components/page.js";
import { resource } from "../../components/resource.js";
import { h } from "../../lib/dom.js";
import { NONE, number } from "../../lib/format.js";
import { current, link, onParameters } from "../../lib/route.js";
import { shardMap } from "./map.js";
import { moveList } from "./moves.js";
import { locateOrdered } from "./ordered.js";

/** @import { Cluster, Moves, ShardMap } from "../../api/cluster.js" */
/** @import { Context } from "../../lib/route.js" */
/** @import { Ordered } from "./ordered.js" */

const POLL_MS = 2000;
const POLL_WHILE_MOVING_MS = 1000;

/** @param {Context} context */
export function openShards({ signal }) {
  const content = h("div");
  /** @type {ShardMap | undefined} */
  let map;
  let moving = false;
  /** @type {Ordered} */
  let ordered = { shards: new Map(), incomplete: false };

  async function load() {
    const cluster = await getCluster(signal);
    moving = cluster.transfers.length > 0;
    // A map never changes, and one that is requested by number needs no quorum.
    if (map?.number !== cluster.config) map = await getMap(cluster.config, signal);
    return { cluster, map, moves: moving ? await getMoves(signal) : null };
  }

  const pause = () => (moving ? POLL_WHILE_MOVING_MS : POLL_MS);
  const { redraw } = resource(content, {
    signal,
    load,
    pause,
    render: (state) => cards(state, ordered),
  });
  locateOrdered(signal, (located) => {
    ordered = located;
    redraw();
  });
  onParameters(signal, redraw);
  return [pageTitle("Shards"), content];
}

/**
 * @param {{cluster: Cluster, map: ShardMap, moves: Moves | null}} state
 * @param {Ordered} ordered
 */
function cards({ cluster, map, moves }, ordered) {
  const actions =
    ordered.incomplete && h("small", {}, "Some ordered collections may not be marked.");
  const selected = Number(current().parameters.shard ?? Number.NaN);
  return [
    card(
      { id: "map", title: "Shard map", actions },
      shardMap(map, moves?.moves ?? [], ordered, selected),
    ),
    card({ id: "moves", title: "Moves" }, moveList(moves)),
    card({ id: "owners", title: "Groups" }, groupTable(cluster, map, ordered)),
  ];
}

/**
 * @param {Cluster} cluster
 * @param {ShardMap} map
 * @param {Ordered} ordered
 */
function groupTable(cluster, map, ordered) {
  const groups = cluster.groups
    .filter((group) => group.gid !== 0)
    .map((group) => ({ ...group, placed: map.groups.find((it) => it.gid === group.gid) }));
  if (groups.length === 0) {
    const add = h("a", { href: link("operations") }, "Add a group");
    return emptyState("There is no data group", add, " to accept writes.");
  }
  /** @param {string | undefined} text */
  const ranges = (text) => text?.replaceAll(",", ", ") || NONE;
  /** @param {{gid: number}} group */
  const collections = ({ gid }) => {
    const links = [...ordered.shards]
      .filter(([, shard]) => shard !== null && map.shards[shard] === gid)
      .map(([name], at) => [
        at > 0 && ", ",
        h("a", { href: link("data", name) }, collectionName(name)),
      ]);
    return links.length > 0 ? links : NONE;
  };
  return table(groups, (group) => group.gid, [
    { title: "Group", cell: (group) => groupLabel(group.gid) },
    { title: "State", cell: (group) => groupState(group.state) },
    { title: "Leader", class: "wide", cell: (group) => group.leader ?? NONE },
    { title: "Shards", class: "number", cell: (group) => number(group.shards) },
    { title: "Ranges", cell: (group) => ranges(group.placed?.shards) },
    { title: "Pinned", class: "wide", cell: (group) => ranges(group.placed?.pinned) },
    { title: "Ordered collections", class: "wide", cell: collections },
  ]);
}
