// A form field for when a row expires. A put clears a TTL or a lease unless it repeats it.

import { field, select } from "../../components/controls.js";
import { h } from "../../lib/dom.js";

/** @import { Lifetime, Row } from "../../api/rows.js" */

/** @param {Row | null} row The row that is edited. */
export function lifetimeField(row) {
  const { lease = null, expiresAt = null } = row ?? {};
  const choice = select("lifetime", {
    ...(lease !== null && { keep: `Keep the lease ${lease}` }),
    ...(expiresAt !== null && { keep: "Keep the time left" }),
    never: "Never",
    ttl: "After a TTL",
  });
  const seconds = h("input", {
    type: "number",
    name: "ttl",
    min: 0.001,
    step: "any",
    required: true,
  });
  const ttl = field("TTL in seconds", seconds);

  function show() {
    seconds.disabled = choice.value !== "ttl";
    ttl.hidden = seconds.disabled;
  }

  /** @returns {Lifetime} */
  function read() {
    if (choice.value === "ttl") return { ttl_ms: Math.round(seconds.valueAsNumber * 1000) };
    if (choice.value === "never") return {};
    return lease === null ? { ttl_ms: Math.max((expiresAt ?? 0) - Date.now(), 1) } : { lease };
  }

  choice.addEventListener("change", show);
  show();
  return { element: h("div", "field-row", field("Expires", choice), ttl), read };
}
