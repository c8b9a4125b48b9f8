// Reads the earlier versions of a row of an ordered collection.
//
// A row's version is the revision of its last write, so a read at the revision before it finds the
// previous version. That takes one request for each version, however long the history is.

import { failedWith } from "./http.js";
import { getRow } from "./rows.js";
import { changesUntil, nextChanges } from "./watch.js";

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Description } from "./collections.js" */
/** @import { ReadOptions, Row } from "./rows.js" */

/**
 * @typedef {object} Versions
 * @property {Row[]} rows The newest first.
 * @property {string} [next] The revision at which the next page starts.
 * @property {boolean} [compacted] Whether there were earlier versions, which are gone.
 */

/** @typedef {{time_ms?: number, author?: string}} Origin */

const PAGE_VERSIONS = 15;

/** A page is shown without the times and authors that have not arrived by then. */
const TIMES_TIMEOUT_MS = 5000;

/** A page ends early once its values have this size. */
const PAGE_BYTES = 4 * 1024 * 1024;

/** A search for a deletion makes the node read this many revisions at most. */
const SEARCH_REVISIONS = 100_000n;

/** It gives up once the browser has received this much of the key's changes. */
const SEARCH_BYTES = 32 * 1024 * 1024;

/**
 * Returns the revision just before a key's last deletion, or `null` if the search finds none.
 * @param {string} collection
 * @param {Bytes} key
 * @param {Description} description
 * @param {AbortSignal} signal
 */
export async function beforeDeletion(collection, key, description, signal) {
  const oldest = BigInt(description.oldest_revision ?? 0);
  const end = BigInt(description.revision ?? 0);
  const cursor = String(end - oldest > SEARCH_REVISIONS ? end - SEARCH_REVISIONS : oldest);
  let found = null;
  let bytes = 0;
  for await (const change of changesUntil(collection, { key, cursor }, end, signal)) {
    bytes += change.key.length + (change.value?.length ?? 0);
    if (bytes > SEARCH_BYTES) return null;
    if (change.type === "delete") found = String(BigInt(change.version) - 1n);
  }
  return found;
}

/**
 * Reads a page of versions, from the one that `options` selects back toward the row's creation.
 * @param {string} collection
 * @param {Bytes} key
 * @param {ReadOptions} options
 * @returns {Promise<Versions>}
 */
export async function listVersions(collection, key, options) {
  /** @type {Row[]} */
  const rows = [];
  let revision = options.revision ?? "";
  let bytes = 0;
  try {
    while (rows.length < PAGE_VERSIONS && bytes < PAGE_BYTES) {
      const row = await getRow(collection, key, { ...options, revision });
      if (row === null || row.created === null) return { rows };
      rows.push(row);
      if (row.version === row.created) return { rows };
      bytes += row.value.length;
      revision = String(BigInt(row.version) - 1n);
    }
    return { rows, next: revision };
  } catch (error) {
    if (failedWith(error, "compacted")) return { rows, compacted: true };
    throw error;
  }
}

/**
 * Returns when and by whom each version was written. Only a watch tells that, within the history.
 * @param {string} collection
 * @param {Bytes} key
 * @param {Row[]} rows The newest first.
 * @param {AbortSignal} signal
 * @returns {Promise<Map<string, Origin>>}
 */
export async function versionOrigins(collection, key, rows, signal) {
  const limited = AbortSignal.any([signal, AbortSignal.timeout(TIMES_TIMEOUT_MS)]);
  const origins = new Map();
  for (const { version } of [...rows].reverse()) {
    if (origins.has(version)) continue;
    const cursor = String(BigInt(version) - 1n);
    try {
      const changes = await nextChanges(collection, { key, cursor }, limited);
      for (const { version, time_ms, author } of changes) {
        origins.set(String(version), { time_ms, author });
      }
    } catch (error) {
      if (!failedWith(error, "compacted")) break;
    }
  }
  return origins;
}
