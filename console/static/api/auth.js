// Asks whether access control is on and who the user is, checks a token, and reads roles, principals
// and the audit log.

import { parse } from "../lib/json.js";
import { connected, failedWith, json, send } from "./http.js";
import { token } from "./session.js";

/**
 * @typedef {object} AuditRecord
 * @property {number} number
 * @property {string} time
 * @property {string} principal
 * @property {string} address
 * @property {string} action
 * @property {Record<string, unknown> | null} detail
 */

/** @typedef {{collection: string, prefix?: string, allow: string[]}} Rule */
/** @typedef {"requests_per_second" | "bytes_per_second" | "queue_percent"} Limit */
/** @typedef {{name: string, rules: Rule[], limits: {[limit in Limit]?: number | null}}} Role */

/**
 * @typedef {object} Token
 * @property {string} id
 * @property {string} name
 * @property {string} role
 * @property {number} created_ms
 * @property {number | null} expires_ms
 * @property {number | null} last_used_ms
 */

/** @typedef {{name: string, role: string, password_set_ms: number}} User */
/** @typedef {{name: string, role: string, since_ms: number}} Certificate */
/** @typedef {{principal: string, role: string, rules: Rule[]}} Caller */
/** @typedef {{roles: Role[], tokens: Token[], users: User[], certs: Certificate[]}} Access */

const PAGE_RECORDS = 25;

/** Returns `true` also if the node does not tell. */
export async function mayHaveAuth() {
  try {
    /** @type {{auth?: {enabled: boolean}}} */
    const status = await json({ path: "/v1/status" });
    return status.auth?.enabled ?? false;
  } catch {
    return true;
  }
}

/**
 * Returns who the user is, or `null` if auth is disabled or the node does not tell.
 * @returns {Promise<Caller | null>}
 */
export async function whoami() {
  if (token() === null && !(await mayHaveAuth())) return null;
  return json({ path: "/v1/auth/whoami" }).catch(() => null);
}

/**
 * Whether the caller has rules, but none that shows the cluster.
 * @param {Caller} caller
 */
export function isTenant({ rules }) {
  /** @param {Rule} rule */
  const monitors = ({ collection, prefix, allow }) =>
    collection === "*" && !prefix && allow.some((it) => it !== "read" && it !== "write");
  return rules.length > 0 && !rules.some(monitors);
}

/**
 * Throws unless the token is valid. It needs no quorum.
 * @param {string} secret
 */
export async function checkToken(secret) {
  if (!/^[!-~]+$/.test(secret)) throw new Error("a token has only visible ASCII characters");
  try {
    await send({ path: "/v1/limits", headers: { Authorization: `Bearer ${secret}` } });
  } catch (error) {
    if (!failedWith(error, "forbidden")) throw error;
  }
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<Access>}
 */
export async function readAccess(signal) {
  /** @param {string} list Its response has one field, with the same name. */
  const read = (list) => json({ path: `/v1/auth/${list}`, signal });
  const lists = await Promise.all(["roles", "tokens", "users", "certs"].map(read));
  return Object.assign({}, ...lists);
}

/**
 * Returns a page of the audit log, newest first, and whether it has older records.
 * @param {number} before The number after the page's newest record, or `Infinity`.
 * @param {AbortSignal} signal
 */
export async function readAudit(before, signal) {
  const after = Math.max(before - PAGE_RECORDS - 1, 0);
  const query = before === Infinity ? { last: PAGE_RECORDS } : { after };
  const response = await send({ path: "/v1/auth/audit", query, signal });
  const lines = (await connected(response.text())).split("\n").filter(Boolean);
  const records = lines
    .map((line) => /** @type {AuditRecord} */ (parse(line)))
    .filter((record) => record.number < before);
  const hasOlder = records.length === PAGE_RECORDS && records[0]?.number !== 1;
  return { records: records.reverse(), hasOlder };
}
