// Shows how much of its quota a collection uses.

import { badge } from "../../components/messages.js";
import { size } from "../../lib/format.js";

/** @import { Description } from "../../api/collections.js" */

/** The share of a quota from which the cluster's health has a notice too. */
const WARNING_SHARE = 0.8;

/**
 * Marks a quota that is used up, or nearly so.
 * @param {Description["quota"]} quota
 */
export function quotaWarning(quota) {
  if (!quota) return null;
  if (quota.exceeded) return badge("quota used up", "error");
  const share = quota.used_bytes / Number(quota.max_bytes);
  return share >= WARNING_SHARE && badge(`${Math.floor(100 * share)}% of quota`, "warning");
}

/** @param {NonNullable<Description["quota"]>} quota */
export function quotaUsage(quota) {
  const max = Number(quota.max_bytes);
  const share = quota.used_bytes / max;
  const text = `${Math.floor(100 * share)}% of ${size(max)}`;
  if (quota.exceeded) return badge(`${text}, rejects writes`, "error");
  return share >= WARNING_SHARE ? badge(text, "warning") : text;
}
