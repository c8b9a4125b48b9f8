// Draws all shards as a map of cells, each in the colour of its group.

import { shardsOf } from "../../api/cluster.js";
import { hue } from "../../components/cluster-labels.js";
import { classes, h } from "../../lib/dom.js";
import { list } from "../../lib/format.js";
import { amend } from "../../lib/route.js";

/** @import { Move, ShardMap } from "../../api/cluster.js" */
/** @import { Ordered } from "./ordered.js" */

/**
 * @typedef {object} Shard
 * @property {number | null} gid
 * @property {Move | undefined} move
 * @property {number | undefined} pin
 * @property {string[] | undefined} collections The ordered collections that it holds.
 */

/** A group's number is repeated this often, so that a row of a narrow map starts with it. */
const LABEL_EVERY = 32;

/**
 * @param {ShardMap} map
 * @param {Move[]} moves
 * @param {Ordered} ordered
 * @param {number} selected The shard to describe, or `NaN`.
 */
export function shardMap(map, moves, ordered, selected) {
  const moving = new Map(moves.flatMap((it) => shardsOf(it.shards).map((at) => [at, it])));
  const pins = new Map(map.groups.flatMap((it) => shardsOf(it.pinned).map((at) => [at, it.gid])));
  const names = Map.groupBy(ordered.shards.keys(), (name) => ordered.shards.get(name));
  const shards = map.shards.map((gid, at) => ({
    gid,
    move: moving.get(at),
    pin: pins.get(at),
    collections: names.get(at),
  }));
  const cells = shards.map((shard, at) => {
    const { gid, move, pin } = shard;
    const marks = [move && (move.stage === "waiting" ? "queued" : "moving"), pin ? "pinned" : ""];
    const startsRun = shards[at - 1]?.gid !== gid;
    const states = [at === selected && "selected", startsRun && "first"];
    const attributes = {
      class: classes(gid !== null && hue(gid), ...marks, shard.collections && "ordered", ...states),
      title: describe(at, shard),
      onclick: () => amend({ shard: at }),
    };
    return h("i", attributes, (startsRun || at % LABEL_EVERY === 0) && gid);
  });
  const attributes = {
    class: "shard-map",
    tabindex: 0,
    role: "application",
    "aria-label": "Shard map. The arrow keys select a shard.",
    /** @param {KeyboardEvent} event */
    onkeydown: (event) => step(event, selected),
  };
  const chosen = shards[selected];
  const text = chosen ? describe(selected, chosen) : "Select a shard to see its details.";
  return [
    h("div", attributes, cells),
    h("footer", "map-key", h("span", { "aria-live": "polite" }, text), key()),
  ];
}

/**
 * @param {number} at
 * @param {Shard} shard
 */
function describe(at, { gid, move, pin, collections }) {
  const noun = collections?.length === 1 ? "collection" : "collections";
  const parts = [
    `Shard ${at} is in ${gid === null ? "no group" : `group ${gid}`}`,
    move && `moving from group ${move.from} to group ${move.to} (${move.stage})`,
    pin && `pinned to group ${pin}`,
    collections && `with the ordered ${noun} ${list(collections)}`,
  ];
  return `${parts.filter(Boolean).join(", ")}.`;
}

function key() {
  const marks = {
    moving: "Moving",
    queued: "Waiting to move",
    pinned: "Pinned",
    ordered: "Ordered collection",
  };
  const items = Object.entries(marks).map(([mark, text]) => h("li", {}, h("i", mark), text));
  return h("ul", {}, h("li", {}, h("i", {}, "1"), "Group"), items);
}

/**
 * @param {KeyboardEvent} event
 * @param {number} selected
 */
function step(event, selected) {
  const map = event.currentTarget;
  if (!(map instanceof Element) || event.altKey || event.metaKey) return;
  const columns = getComputedStyle(map).gridTemplateColumns.split(" ").length;
  /** @type {Record<string, number>} */
  const steps = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns };
  const distance = steps[event.key];
  if (distance === undefined) return;
  event.preventDefault();
  const shard = map.children[selected] ? selected + distance : 0;
  if (map.children[shard]) amend({ shard });
}
