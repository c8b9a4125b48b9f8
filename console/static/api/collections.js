// Lists, describes, locates, creates and configures collections.

import { failedWith, json, once, pathOf, send } from "./http.js";

/** @import { Integer } from "../lib/json.js" */

/** @typedef {{name: string, layout: "hashed" | "ordered"}} Collection */

/**
 * @typedef {object} Description
 * @property {Collection["layout"]} layout
 * @property {object | null} history The retention, or `null` without history.
 * @property {number} rows
 * @property {number} bytes
 * @property {number} history_bytes
 * @property {{max_bytes: number, used_bytes: number, exceeded: boolean}} [quota]
 * @property {Integer} [revision]
 * @property {Integer} [oldest_revision]
 */

/** @param {AbortSignal} signal */
export async function listCollections(signal) {
  /** @type {{collections: Collection[]}} */
  const { collections } = await json({ path: "/v1/collections", signal });
  return collections;
}

/**
 * Returns `null` if the user may not read the whole collection.
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<Description | null>}
 */
export async function describe(name, signal) {
  try {
    return await json({ path: pathOf("collections", name), signal });
  } catch (error) {
    if (failedWith(error, "forbidden", "unauthenticated")) return null;
    throw error;
  }
}

/**
 * Returns the one shard of an ordered collection, or `null` if the console cannot read it.
 * @param {string} name
 * @param {AbortSignal} signal
 */
export async function shardOfOrdered(name, signal) {
  // A read of any key names the shard, whether or not the row exists.
  const query = { key: "-", consistency: "stale" };
  try {
    const { headers } = await send({ path: pathOf("kv", name), query, signal, tolerated: 404 });
    const shard = headers.get("Rdb-Shard");
    return shard === null ? null : Number(shard);
  } catch (error) {
    if (failedWith(error, "forbidden", "unauthenticated", "loading", "bad_request")) return null;
    throw error;
  }
}

/**
 * Prepares the creation of a collection. Its response is 201, or 200 if the collection exists.
 * @param {string} name
 * @param {string} layout
 */
export function createCollection(name, layout) {
  const body = JSON.stringify({ layout });
  return once({ method: "PUT", path: pathOf("collections", name), body });
}

/**
 * Prepares turning on a collection's history, with the default retention.
 * @param {string} name
 */
export function enableHistory(name) {
  const body = JSON.stringify({ history: {} });
  return once({ method: "PATCH", path: pathOf("collections", name), body });
}
