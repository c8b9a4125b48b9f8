// Reads what clients do on each node: their load, and their slow requests.

import { json } from "./http.js";

/**
 * A report is `null` if its node did not respond.
 * @template Report
 * @typedef {{nodes: {name: string, report: Report | null}[]}} Reports
 */

/** @typedef {Record<"principal" | "address" | "collection" | "op", string | null>} Labels */
/** @typedef {Record<"duration_ms" | "rows" | "bytes_in" | "bytes_out", number>} Cost */
/** @typedef {Labels & Cost & {requests: number, errors: number}} Usage */
/** @typedef {{collection: string, key: string, encoding: string, requests: number}} HotKey */
/** @typedef {{window_ms: number, usage: Usage[], keys: HotKey[]}} TopReport */

/**
 * `end` is `null` for one key, and empty for a range without an end.
 * @typedef {Record<"key" | "end" | "encoding", string | null>} KeyRange
 */

/** @typedef {{id: number, at_ms: number, api: string, code: string, group: number | null}} Call */
/** @typedef {Call & Labels & KeyRange & Cost} SlowRequest */
/** @typedef {{requests: SlowRequest[]}} SlowReport */

/**
 * @param {AbortSignal} signal
 * @returns {Promise<[Reports<TopReport>, Reports<SlowReport>]>}
 */
export function readActivity(signal) {
  return Promise.all([json({ path: "/v1/top", signal }), json({ path: "/v1/slow", signal })]);
}
