// Finds the shard of each ordered collection.
//
// This needs a quorum and the permission to read, and the map needs neither. So it runs beside the
// map's requests, and a failure only leaves marks out.

import { listCollections, shardOfOrdered } from "../../api/collections.js";
import { ApiError } from "../../api/http.js";
import { poll } from "../../lib/poll.js";

/**
 * @typedef {object} Ordered
 * @property {Map<string, number | null>} shards By name; `null` if the user may not read it.
 * @property {boolean} incomplete Whether some collections could not be located.
 */

/** Each collection takes one request. Its shard never changes, so that is not repeated. */
const LOCATED_MAX = 256;
const RETRY_MS = 10_000;

/**
 * @param {AbortSignal} signal
 * @param {(ordered: Ordered) => void} report
 */
export function locateOrdered(signal, report) {
  /** @type {Ordered["shards"]} */
  const shards = new Map();
  poll(async () => {
    try {
      const all = await listCollections(signal);
      const ordered = all.filter(({ layout }) => layout === "ordered");
      for (const { name } of ordered.slice(0, LOCATED_MAX)) {
        if (!shards.has(name)) shards.set(name, await shardOfOrdered(name, signal));
      }
      const incomplete = ordered.some(({ name }) => typeof shards.get(name) !== "number");
      report({ shards, incomplete });
      return Infinity;
    } catch (error) {
      if (!(error instanceof ApiError)) reportError(error);
      report({ shards, incomplete: true });
      return error instanceof ApiError && error.retryable ? RETRY_MS : Infinity;
    }
  }, signal);
}
