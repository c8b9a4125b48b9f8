// Links from the locks view to a lease and to a row.

import { folderOf } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { current, link, linkWith } from "../../lib/route.js";

/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Child } from "../../lib/dom.js" */

/** @param {string} lease */
export function leaseLink(lease) {
  const selected = lease === current().parameters.lease && "true";
  return h("a", { class: "name id", href: linkWith({ lease }), "aria-current": selected }, lease);
}

/**
 * @param {string} collection
 * @param {Bytes} key
 * @param {Child} text
 */
export function rowLink(collection, key, text) {
  return h("a", { href: link("data", collection, { prefix: folderOf(key), key }) }, text);
}
