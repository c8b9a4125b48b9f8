// Reads the locks and leases of an ordered collection, and revokes leases.

import { failedWith, json, once, pathOf } from "./http.js";

/** @import { Integer } from "../lib/json.js" */

/** @typedef {{key: string, encoding: string, lease: string | null, created: Integer}} Contender */

/**
 * @typedef {object} Lock
 * @property {string} name
 * @property {string} encoding
 * @property {Contender} holder
 * @property {Contender[]} queue The first waiters.
 * @property {number} waiting The number of all waiters.
 */

/** @typedef {{lease: string, ttl_ms: number, remaining_ms: number, rows: number}} Lease */
/** @typedef {Lease & {keys: string[], encoding: string}} LeaseWithKeys */

const PAGE_LOCKS = 50;

/**
 * @param {string} collection
 * @param {string | undefined} cursor
 * @param {AbortSignal} signal
 * @returns {Promise<{locks: Lock[], cursor?: string}>}
 */
export function listLocks(collection, cursor, signal) {
  return json({ path: pathOf("locks", collection), query: { limit: PAGE_LOCKS, cursor }, signal });
}

/**
 * @param {string} collection
 * @param {AbortSignal} signal
 */
export async function listLeases(collection, signal) {
  /** @type {{leases: Lease[]}} */
  const { leases } = await json({ path: pathOf("leases", collection), signal });
  return leases;
}

/**
 * Returns `null` if the lease has ended.
 * @param {string} collection
 * @param {string} id
 * @param {AbortSignal} signal
 * @returns {Promise<LeaseWithKeys | null>}
 */
export async function getLease(collection, id, signal) {
  // The id may come from a link, and must not lead to another route.
  if (!/^[0-9a-f]{1,16}$/i.test(id)) return null;
  try {
    return await json({ path: `${pathOf("leases", collection)}/${id}`, signal });
  } catch (error) {
    if (failedWith(error, "no_such_lease")) return null;
    throw error;
  }
}

/**
 * Prepares the revocation of a lease, which deletes its rows.
 * @param {string} collection
 * @param {string} id As a node returned it.
 */
export function revokeLease(collection, id) {
  return once({ method: "DELETE", path: `${pathOf("leases", collection)}/${id}` });
}
