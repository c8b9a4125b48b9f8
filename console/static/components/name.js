// Shows a key, a name or the start of a value so that every byte of it is visible.

import { fromText, toHex, toPlainText, toText } from "../lib/bytes.js";
import { h } from "../lib/dom.js";
import { NONE } from "../lib/format.js";

/** @import { Bytes } from "../lib/bytes.js" */

/** Control characters, and invisible ones such as those that reverse the text. */
const INVISIBLE = /([\p{Cc}\p{Cf}\p{Zl}\p{Zp}]+)/u;

const PREVIEW_BYTES = 120;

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

/** @param {string | null} name */
export function optionalName(name) {
  return name === null ? NONE : keyName(fromText(name));
}

/**
 * Shows the start of a value, with a space for each line break and its indentation.
 * @param {Bytes} value
 * @param {number} [bytes] How long that start is.
 */
export function valuePreview(value, bytes = PREVIEW_BYTES) {
  if (value === "") return h("span", "muted", "empty");
  // A cut inside a UTF-8 character would make the text look binary.
  const continuation = /^[\x80-\xbf]{0,3}/.exec(value.slice(bytes))?.[0] ?? "";
  const start = value.slice(0, bytes) + continuation;
  const line = toPlainText(start) === null ? start : start.replace(/\r?\n[ \t]*/g, " ");
  return [keyName(line), start.length < value.length && "…"];
}
