// Shows how two versions of a row differ, line by line.

import { toHex, toText } from "../../lib/bytes.js";
import { diff } from "../../lib/diff.js";
import { h } from "../../lib/dom.js";
import { indent, syntaxError } from "../../lib/json.js";

/** @import { Row } from "../../api/rows.js" */
/** @import { Line } from "../../lib/diff.js" */

/** How many unchanged lines are shown around a change. */
const CONTEXT_LINES = 3;

/** Laying out much more would block the page. */
const LINES_MAX = 2000;

/**
 * @param {Row} from
 * @param {Row} to
 */
export function difference(from, to) {
  const title = `From version ${from.version} to ${to.version}`;
  const lines = shown(diff(linesOf(from), linesOf(to)));
  const same = from.value === to.value ? "The values are equal." : "Only white space differs.";
  const content =
    lines.length === 0
      ? h("p", "muted", same)
      : h("pre", { tabindex: 0, role: "region", "aria-label": title }, lines.slice(0, LINES_MAX));
  const isCut = lines.length > LINES_MAX;
  const note = isCut && h("p", "muted", "More lines differ. Download both values to compare them.");
  return h("div", "value difference", h("h3", {}, title), content, note);
}

/**
 * JSON is indented first, and what is not text becomes hex.
 * @param {Row} row
 */
function linesOf({ value }) {
  const text = toText(value);
  if (text === null) return (value.match(/.{1,16}/gs) ?? []).map((line) => toHex(line));
  if (syntaxError(text) !== null) return text.split("\n");
  const tokens = Array.from(indent(text), (token) => token.text);
  return tokens.join("").split("\n");
}

/**
 * Returns the changed lines with their context, and an ellipsis for each gap between them.
 * @param {Line[]} lines
 */
function shown(lines) {
  const elements = [];
  let last = -1;
  for (const [at, { sign, text }] of lines.entries()) {
    const near = lines.slice(Math.max(at - CONTEXT_LINES, 0), at + CONTEXT_LINES + 1);
    if (near.every((line) => line.sign === " ")) continue;
    if (elements.length > LINES_MAX) break;

    if (at > last + 1) elements.push(h("span", "muted", "…"));
    const tag = sign === "-" ? "del" : sign === "+" ? "ins" : "span";
    elements.push(h(tag, {}, `${sign} ${text}`));
    last = at;
  }
  return elements;
}
