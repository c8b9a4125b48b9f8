// Shows a value as text, formatted JSON or hex. A large one appears a part at a time.

import { button, segments } from "../../components/controls.js";
import { toast } from "../../components/messages.js";
import { toArray, toHex, toPlainText, toText } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { indent, syntaxError } from "../../lib/json.js";
import { amend, current } from "../../lib/route.js";

/** @import { Row } from "../../api/rows.js" */
/** @import { Bytes } from "../../lib/bytes.js" */

/** @typedef {{text: string, kind?: string}} Piece */
/** @typedef {{text: string | null, json: boolean, best: string}} Formats */

/** The size of a part. Laying out much more at once would block the page. */
const PART_CHARACTERS = 65_536;
const PART_PIECES = 5000;

const HEX_COLUMNS = 16;

/** @type {WeakMap<Row, Formats>} Saves parsing a value again at each redraw. */
const known = new WeakMap();

/** @param {Row} row */
function formatsOf(row) {
  let formats = known.get(row);
  if (!formats) {
    const text = toText(row.value);
    const json = text !== null && syntaxError(text) === null;
    const plain = toPlainText(row.value) === null ? "hex" : "text";
    formats = { text, json, best: json && /^\s*[[{]/.test(text) ? "json" : plain };
    known.set(row, formats);
  }
  return formats;
}

/**
 * Returns why an edit breaks the row's JSON object or array, or `null` if it does not.
 * @param {Row} row
 * @param {Bytes} edited
 */
export function brokenJson(row, edited) {
  if (formatsOf(row).best !== "json") return null;
  const text = toText(edited);
  return text === null ? "It is not UTF-8 text" : syntaxError(text);
}

/** @param {Row} row */
export function valueView(row) {
  const { text, json, best } = formatsOf(row);
  const options = [
    { value: "text", text: "Text", disabled: text === null },
    { value: "json", text: "JSON", disabled: !json },
    { value: "hex", text: "Hex", disabled: false },
  ];
  const asked = options.find((it) => it.value === current().parameters.as && !it.disabled);
  const format = asked?.value ?? best;
  const tools = h(
    "div",
    "actions",
    // Browsers offer the clipboard only to pages from HTTPS or localhost.
    text !== null && isSecureContext && button("Copy", () => copy(text)),
    button("Download", () => download(row)),
  );
  const choice = segments("Show the value as", options, format, (as) => amend({ as }));
  return [h("div", "value-tools", choice, tools), valueText(row, format)];
}

/**
 * @param {Row} row
 * @param {string} [format]
 */
export function valueText(row, format = formatsOf(row).best) {
  const text = formatsOf(row).text ?? "";
  const tokens = format === "json" ? indent(text) : [{ text }];
  const pieces = format === "hex" ? hex(row.value) : shortened(tokens);
  const output = h("pre", { class: format, tabindex: 0, role: "region", "aria-label": "Value" });
  const more = button("Show more", appendPart);
  let next = pieces.next();

  function appendPart() {
    let [characters, left] = [0, PART_PIECES];
    for (; !next.done && characters < PART_CHARACTERS && left-- > 0; next = pieces.next()) {
      const { text: piece, kind } = next.value;
      output.append(kind ? h("span", `token-${kind}`, piece) : piece);
      characters += piece.length;
    }
    more.hidden = Boolean(next.done);
  }

  appendPart();
  const identity = { "data-key": `${row.version} ${format}`, "data-keep": true };
  const content = row.value === "" ? h("p", "muted", "The value is empty.") : [output, more];
  return h("div", { class: "value", ...identity }, content);
}

/**
 * Splits long pieces, so that a part can end inside them.
 * @param {Iterable<Piece>} pieces
 * @returns {Generator<Piece>}
 */
function* shortened(pieces) {
  for (const piece of pieces) {
    for (const [text] of piece.text.matchAll(/.{1,4096}/gsu)) yield { ...piece, text };
  }
}

/**
 * @param {Bytes} bytes
 * @returns {Generator<Piece>}
 */
function* hex(bytes) {
  for (let at = 0; at < bytes.length; at += HEX_COLUMNS) {
    const line = bytes.slice(at, at + HEX_COLUMNS);
    yield { text: at.toString(16).padStart(6, "0"), kind: "offset" };
    yield { text: `  ${toHex(line).padEnd(3 * HEX_COLUMNS)} ${line.replace(/[^ -~]/g, ".")}\n` };
  }
}

/** @param {string} text */
async function copy(text) {
  const copied = await navigator.clipboard.writeText(text).then(
    () => true,
    () => false,
  );
  toast(copied ? "Copied the value." : "The browser did not allow copying.");
}

/** @param {Row} row */
function download({ key, value }) {
  const href = URL.createObjectURL(
    new Blob([toArray(value)], { type: "application/octet-stream" }),
  );
  h("a", { href, download: toText(key)?.split("/").at(-1) || "value" }).click();
  URL.revokeObjectURL(href);
}
