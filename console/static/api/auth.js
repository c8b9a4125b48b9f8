// Asks whether access control is on, checks a token, and reads the audit log.

import { parse } from "../lib/json.js";
import { connected, failedWith, json, send } from "./http.js";

/**
 * @typedef {object} AuditRecord
 * @property {number} number
 * @property {string} time
 * @property {string} principal
 * @property {string} address
 * @property {string} action
 * @property {Record<string, unknown> | null} detail
 */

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
