// A form field for any bytes, which are entered as text or hex, or come from a file.
//
// A browser changes the line ends in a text field. Bytes are therefore offered as text only if
// they come back unchanged, which includes text whose line ends are all CRLF.

import { segments } from "../../components/controls.js";
import { fromArray, fromHex, fromText, toHex, toPlainText } from "../../lib/bytes.js";
import { h, patch } from "../../lib/dom.js";
import { size } from "../../lib/format.js";

/** @import { Bytes } from "../../lib/bytes.js" */

/** @typedef {"text" | "hex" | "file"} Mode */

/** The most bytes that a text area takes without blocking the page. */
const BYTES_MAX = { text: 1 << 20, hex: 1 << 16 };

/** The largest value that a node can be configured to accept. */
const FILE_BYTES_MAX = 8 << 20;

/**
 * Returns what a text field shows for these bytes, or `null` if it cannot keep them.
 * @param {Bytes} bytes
 * @param {Mode} mode
 * @param {boolean} multiline
 */
function present(bytes, mode, multiline) {
  if (mode === "file") return "";
  if (bytes.length > BYTES_MAX[mode]) return null;
  if (mode === "hex") return toHex(bytes);
  const text = toPlainText(bytes);
  if (text === null || !multiline) return text === null || /[\r\n]/.test(text) ? null : text;
  const lines = text.split(text.includes("\r") ? "\r\n" : "\n");
  return lines.some((line) => /[\r\n]/.test(line)) ? null : lines.join("\n");
}

/**
 * @param {string} label
 * @param {Bytes} initial
 * @param {HTMLInputElement | HTMLTextAreaElement} input
 */
export function bytesField(label, initial, input) {
  const multiline = input instanceof HTMLTextAreaElement;
  /** @type {Mode[]} */
  const modes = multiline ? ["text", "hex", "file"] : ["text", "hex"];
  const file = h("input", { type: "file", name: "file", "aria-label": `${label} from a file` });
  const [head, hint] = [h("div", "field-head"), h("small", { role: "status" })];
  /** The bytes at the last change of mode. */
  let held = initial;
  let mode = modes.find((it) => present(initial, it, multiline) !== null) ?? "hex";

  /** Returns the bytes, or throws an error that explains the mistake. */
  async function read() {
    if (mode === "file") return file.files?.[0] ? await readFile(file.files[0]) : held;
    if (mode === "text") {
      return fromText(held.includes("\r") ? input.value.replaceAll("\n", "\r\n") : input.value);
    }
    const bytes = fromHex(input.value);
    if (bytes === null) throw new Error(`the ${label.toLowerCase()} must be pairs of hex digits`);
    return bytes;
  }

  /** @param {Mode} wanted */
  async function choose(wanted) {
    try {
      const bytes = await read();
      if (present(bytes, wanted, multiline) === null) {
        throw new Error(`these ${size(bytes.length)} cannot be edited as ${wanted}`);
      }
      [held, mode] = [bytes, wanted];
      show();
    } catch (error) {
      patch(hint, `Cannot switch: ${Object(error).message}.`);
    }
  }

  function show() {
    input.value = present(held, mode, multiline) ?? "";
    [input.hidden, file.hidden, file.value] = [mode === "file", mode !== "file", ""];
    const options = modes.map((value) => ({ value, text: value }));
    patch(head, h("span", {}, label), segments(`Enter the ${label} as`, options, mode, choose));
    patch(hint, hintFor(held, mode));
  }

  input.ariaLabel = label;
  input.spellcheck = false;
  show();
  return { element: h("div", "field", head, input, file, hint), read };
}

/** @param {File} file */
async function readFile(file) {
  if (file.size > FILE_BYTES_MAX) throw new Error(`a file of ${size(file.size)} is too large`);
  return fromArray(new Uint8Array(await file.arrayBuffer()));
}

/**
 * @param {Bytes} bytes
 * @param {Mode} mode
 */
function hintFor(bytes, mode) {
  if (mode === "file") return `Without a file, the value keeps its ${size(bytes.length)}.`;
  if (mode === "hex") return "Two hex digits for each byte. Spaces are ignored.";
  return bytes.includes("\r") && "Line ends are saved as CRLF, as in the current value.";
}
