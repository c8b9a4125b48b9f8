// Shows the clients and the keys with the most load, as rates summed over the nodes.

import { emptyState } from "../../components/messages.js";
import { keyName, optionalName } from "../../components/name.js";
import { card, pageOf, table } from "../../components/page.js";
import { fromJson } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { NONE, number, size } from "../../lib/format.js";

/** @import { HotKey, Labels, Reports, TopReport, Usage } from "../../api/activity.js" */

/** Both tables are short, so that the slow requests below them stay within reach. */
const PAGE_CLIENTS = 10;
const KEYS_MAX = 5;

/** @type {Exclude<keyof Usage, keyof Labels>[]} */
const TOTALS = ["duration_ms", "requests", "errors", "rows", "bytes_in", "bytes_out"];

/** @param {Usage} usage */
const clientId = ({ principal, address, collection, op }) =>
  JSON.stringify([principal, address, collection, op]);

/** @param {HotKey & { rank?: number }} hot */
const keyId = (hot) => JSON.stringify([hot.collection, hot.key, hot.encoding, hot.rank]);

/** @param {Reports<TopReport>} top */
export function clientCard(top) {
  const hint = h("small", {}, "Time is in request seconds per second");
  const head = { id: "clients", title: "Top clients", actions: hint };
  const clients = sumRates(top, (report) => report.usage, clientId, TOTALS);
  if (clients.length === 0) return card(head, emptyState("No recent requests"));

  clients.sort((left, right) => right.duration_ms - left.duration_ms);
  const { items, footer } = pageOf(clients, "row", "clients", PAGE_CLIENTS);
  const rows = table(items, clientId, [
    { title: "Principal", class: "label", cell: principalCell },
    { title: "Address", class: "label", cell: (rate) => optionalName(rate.address) },
    { title: "Collection", class: "label", cell: (rate) => optionalName(rate.collection) },
    { title: "Operation", cell: (rate) => rate.op ?? NONE },
    { title: "Time", class: "number", cell: (rate) => (rate.duration_ms / 1000).toFixed(3) },
    { title: "Requests/s", class: "number", cell: (rate) => rounded(rate.requests) },
    { title: "Errors/s", class: "number", cell: (rate) => rounded(rate.errors) },
    { title: "Rows/s", class: "number", cell: (rate) => rounded(rate.rows) },
    { title: "In/s", class: "number", cell: (rate) => size(Math.ceil(rate.bytes_in)) },
    { title: "Out/s", class: "number", cell: (rate) => size(Math.ceil(rate.bytes_out)) },
  ]);
  return card(head, rows, clients.length > PAGE_CLIENTS && footer);
}

/** @param {Reports<TopReport>} top */
export function hotKeyCard(top) {
  const keys = sumRates(top, rankedKeys, keyId, ["requests"]);
  if (keys.length === 0) return null;

  keys.sort((left, right) => right.requests - left.requests);
  const rows = table(keys.slice(0, KEYS_MAX), keyId, [
    { title: "Collection", class: "label", cell: (hot) => optionalName(hot.collection) },
    { title: "Key", cell: (hot) => keyName(fromJson(hot.key, hot.encoding)) },
    { title: "Requests/s", class: "number", cell: (hot) => rounded(hot.requests) },
  ]);
  const hint = h("small", {}, "Estimated from a sample");
  return card({ id: "hot-keys", title: "Hottest keys", actions: hint }, rows);
}

/**
 * Long keys may look the same once they are cut, and must not add up to one hot key.
 * @param {TopReport} report
 */
function rankedKeys({ keys }) {
  return keys.map((hot, index) => {
    const namesakes = keys.slice(0, index).filter((other) => keyId(other) === keyId(hot));
    return { ...hot, rank: namesakes.length };
  });
}

/**
 * Merges the entries that share an id, and turns their `fields` into rates per second.
 * Each node's totals are divided by its own window, because the windows differ in length.
 * @template {string} Field
 * @template {Record<Field, number>} Entry
 * @param {Reports<TopReport>} top
 * @param {(report: TopReport) => Entry[]} entriesOf
 * @param {(entry: Entry) => string} idOf
 * @param {Field[]} fields
 */
function sumRates(top, entriesOf, idOf, fields) {
  /** @type {Map<string, Entry>} */
  const sums = new Map();
  for (const { report } of top.nodes) {
    if (report === null || report.window_ms === 0) continue;

    const seconds = report.window_ms / 1000;
    for (const entry of entriesOf(report)) {
      const sum = sums.get(idOf(entry));
      const rates = fields.map((field) => [field, (sum?.[field] ?? 0) + entry[field] / seconds]);
      sums.set(idOf(entry), { ...entry, ...Object.fromEntries(rates) });
    }
  }
  return [...sums.values()];
}

/** @param {Labels} labels */
function principalCell({ principal, address, collection, op }) {
  const isRest = [principal, address, collection, op].every((label) => label === null);
  return isRest ? h("em", {}, "All other clients") : optionalName(principal);
}

/** @param {number} rate Two decimals still show a single request in the longest window. */
function rounded(rate) {
  return number(Math.round(rate * 100) / 100);
}
