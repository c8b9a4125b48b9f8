// Changes the cluster's nodes and groups.

import { json, once } from "./http.js";

/** @import { Step, Transfer } from "./cluster.js" */
/** @import { Request } from "./http.js" */

/**
 * @typedef {object} Plan
 * @property {number | null} [group]
 * @property {Step[]} steps
 * @property {Transfer[]} [transfers]
 * @property {string[]} [warnings]
 */

/** @param {string} name */
const node = (name) => `/v1/nodes/${encodeURIComponent(name)}`;

/** @type {(name: string) => Request} */
export const drainNode = (name) => ({ method: "POST", path: `${node(name)}/drain` });

/** @type {(name: string) => Request} */
export const undrainNode = (name) => ({ method: "POST", path: `${node(name)}/undrain` });

/** @type {(name: string) => Request} */
export const removeNode = (name) => ({ method: "DELETE", path: node(name) });

/** @type {() => Request} */
export const addGroup = () => ({ method: "POST", path: "/v1/groups" });

/** @type {(gid: number) => Request} */
export const removeGroup = (gid) => ({ method: "DELETE", path: `/v1/groups/${gid}` });

/** @type {(gid: number) => Request} */
export const keepGroup = (gid) => ({ method: "POST", path: `/v1/groups/${gid}/keep` });

/**
 * Returns the steps that a change would take, and a function that makes it.
 * @param {Request} change
 * @param {AbortSignal} signal
 */
export async function dryRun(change, signal) {
  /** @type {Plan} */
  const plan = await json({ ...change, query: { dry_run: true }, signal });
  return { plan, apply: once(change) };
}
