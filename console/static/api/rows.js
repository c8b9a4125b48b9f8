// Lists, reads and writes rows. Every write is conditional.
//
// A key always goes in the query, because a browser would remove `.` and `..` from a path.

import { fromArray, fromJson, prefixEnd, toArray } from "../lib/bytes.js";
import { connected, failedWith, json, once, pathOf, send } from "./http.js";

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Integer } from "../lib/json.js" */

/**
 * A row of a list or, with `folder`, the common prefix of some rows.
 * @typedef {{key: Bytes, folder?: boolean, version?: Integer} & Lifetime} Entry
 */

/**
 * @typedef {object} Page
 * @property {(Entry & {encoding: string})[]} rows
 * @property {{prefix: string, encoding: string}[]} [prefixes]
 * @property {string} [cursor]
 */

/**
 * @typedef {object} Row
 * @property {string} collection
 * @property {Bytes} key
 * @property {Bytes} value
 * @property {string} version
 * @property {string | null} created The revision that created it, in an ordered collection.
 * @property {string | null} writes The number of its writes, in an ordered collection.
 * @property {number | null} expiresAt When its TTL passes, by this computer's clock.
 * @property {string | null} lease
 * @property {string | null} shard
 * @property {string | null} group
 */

/** @typedef {{ttl_ms?: number, lease?: string}} Lifetime */
/** @typedef {{signal: AbortSignal, stale?: boolean, revision?: string}} ReadOptions */

const PAGE_ENTRIES = 100;
const KEY_BYTES_MAX = 1536;

/**
 * Reads a page of keys, and returns the `start` of the next one, if there is one.
 *
 * Pages are addressed by key, because a cursor would keep an ordered collection at one revision.
 * @param {string} collection
 * @param {{prefix: Bytes, start: Bytes, flat: boolean, stale: boolean}} range
 * @param {AbortSignal} signal
 */
export async function listKeys(collection, { prefix, start, flat, stale }, signal) {
  const path = pathOf("kv", collection);
  const query = { prefix, start, delimiter: !flat && "/", consistency: stale && "stale" };
  /** @type {Entry[]} */
  let entries;
  /** @type {string | undefined} */
  let cursor;
  do {
    const paging = { keys_only: true, limit: PAGE_ENTRIES, cursor };
    /** @type {Page} */
    const page = await json({ path, query: { ...query, ...paging }, signal });
    entries = entriesOf(page);
    cursor = page.cursor;
  } while (cursor && entries.length === 0);
  const last = entries.at(-1);
  return { entries, next: cursor && last ? after(last) : null };
}

/** @param {Page} page */
function entriesOf({ rows, prefixes = [] }) {
  return [
    ...prefixes.map((it) => ({ key: fromJson(it.prefix, it.encoding), folder: true })),
    ...rows.map((it) => ({ ...it, key: fromJson(it.key, it.encoding) })),
  ].sort((a, b) => (a.key < b.key ? -1 : 1));
}

/** @param {Entry} entry */
function after({ key, folder }) {
  return folder || key.length === KEY_BYTES_MAX ? prefixEnd(key) : `${key}\0`;
}

/**
 * Returns `null` if there is no such row.
 * @param {string} collection
 * @param {Bytes} key
 * @param {ReadOptions} options
 * @returns {Promise<Row | null>}
 */
export async function getRow(collection, key, { signal, stale, revision }) {
  try {
    const query = { key, revision, consistency: stale && "stale" };
    const response = await send({ path: pathOf("kv", collection), query, signal });
    const { headers } = response;
    const ttl = headers.get("Rdb-Ttl-Ms");
    return {
      collection,
      key,
      version: headers.get("Rdb-Version") ?? "",
      created: headers.get("Rdb-Created"),
      writes: headers.get("Rdb-Writes"),
      expiresAt: ttl === null ? null : Date.now() + Number(ttl),
      lease: headers.get("Rdb-Lease"),
      shard: headers.get("Rdb-Shard"),
      group: headers.get("Rdb-Group"),
      value: fromArray(new Uint8Array(await connected(response.arrayBuffer()))),
    };
  } catch (error) {
    if (failedWith(error, "not_found")) return null;
    throw error;
  }
}

/**
 * Reads up to 1,000 rows of an ordered collection in one request, and returns their values by key.
 * It leaves out missing rows, and all rows if they are too large for one response.
 * @param {string} collection
 * @param {Bytes[]} keys
 * @param {AbortSignal} signal
 * @returns {Promise<Map<Bytes, Bytes>>}
 */
export async function getValues(collection, keys, signal) {
  if (keys.length === 0) return new Map();
  const gets = keys.map((key) => ({ get: { key: btoa(key), encoding: "base64" } }));
  // biome-ignore lint/suspicious/noThenProperty: This is the name of a transaction's branch.
  const body = JSON.stringify({ then: gets });
  /** @type {{results?: {row: {key: string, value: string, encoding: string} | null}[]}} */
  const { results = [] } = await json({
    method: "POST",
    path: pathOf("txn", collection),
    body,
    signal,
  });
  const rows = results.flatMap(({ row }) => row ?? []);
  return new Map(
    rows.map((row) => [fromJson(row.key, row.encoding), fromJson(row.value, row.encoding)]),
  );
}

/**
 * Prepares a write that replaces this version of a row or, without a version, creates the row.
 * @param {{collection: string, key: Bytes, value: Bytes, version?: string | undefined}} row
 * @param {Lifetime} lifetime
 */
export function putRow({ collection, key, value, version }, lifetime) {
  return once({
    method: "PUT",
    path: pathOf("kv", collection),
    query: { key, ...lifetime },
    headers: version === undefined ? { "If-None-Match": "*" } : { "If-Match": `"${version}"` },
    body: toArray(value),
  });
}

/**
 * Prepares the deletion of this version of a row.
 * @param {Row} row
 */
export function deleteRow({ collection, key, version }) {
  const headers = { "If-Match": `"${version}"` };
  return once({ method: "DELETE", path: pathOf("kv", collection), query: { key }, headers });
}
