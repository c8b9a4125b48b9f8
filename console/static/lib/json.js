// Parses and indents JSON without altering its numbers, which may exceed JavaScript's 53 bits.

/**
 * A 64-bit integer. It is a string of digits if a number would round it.
 * @typedef {number | string} Integer
 */

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

/** Deeper levels are not indented further, because the text would grow quadratically. */
const DEPTH_MAX = 32;

/**
 * Like `JSON.parse`, but returns an integer that a number would round as a string.
 * @param {string} text
 * @returns {unknown}
 */
export function parse(text) {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  /** @param {string} token */
  const isUnsafe = (token) => /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
  return JSON.parse(text.replace(TOKEN, (token) => (isUnsafe(token) ? `"${token}"` : token)));
}

/**
 * Returns why the text is not JSON, or `null` if it is.
 * @param {string} text
 */
export function syntaxError(text) {
  try {
    JSON.parse(text);
    return null;
  } catch (error) {
    return String(Object(error).message);
  }
}

/**
 * Yields the tokens of valid JSON as they are written, with new white space between them.
 * @param {string} text
 * @returns {Generator<{text: string, kind?: "name" | "string" | "literal"}>}
 */
export function* indent(text) {
  const colon = /\s*:/y;
  let depth = 0;
  let previous = "";
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    const opened = previous === "{" || previous === "[";
    const closes = token === "}" || token === "]";
    depth += Number(opened) - Number(closes);
    if (opened !== closes || previous === ",") {
      yield { text: `\n${"  ".repeat(Math.min(depth, DEPTH_MAX))}` };
    }
    if (token.startsWith('"')) {
      colon.lastIndex = index + token.length;
      yield { text: token, kind: colon.test(text) ? "name" : "string" };
    } else if ("{}[],:".includes(token)) {
      yield { text: token === ":" ? ": " : token };
    } else {
      yield { text: token, kind: "literal" };
    }
    previous = token;
  }
}
