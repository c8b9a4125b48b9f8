// Shows a key or a name so that every byte of it is visible.

import { fromText, toHex, toText } from "../lib/bytes.js";
import { h } from "../lib/dom.js";

/** @import { Bytes } from "../lib/bytes.js" */

/** Control characters, and invisible ones such as those that reverse the text. */
const INVISIBLE = /([\p{Cc}\p{Cf}\p{Zl}\p{Zp}]+)/u;

/**
 * Shows what is not printable UTF-8 as `\xNN`, in a style that no printable text has.
 * @param {Bytes} bytes
 */
export function keyName(bytes) {
  const text = toText(bytes);
  const parts = text === null ? bytes.split(/([^ -~]+)/) : text.split(INVISIBLE);
  /** @param {string} part */
  const escaped = (part) =>
    h("span", "escape", `\\x${toHex(text === null ? part : fromText(part), "\\x")}`);
  return h("bdi", "name", ...parts.map((part, at) => (at % 2 ? escaped(part) : part)));
}

/** @param {string} name */
export function collectionName(name) {
  return keyName(fromText(name));
}
