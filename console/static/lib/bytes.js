// Converts keys and values, which may be any bytes, to and from text, hex and URLs.

/**
 * Bytes, as a string with one character from U+0000 to U+00FF for each. Such strings compare in
 * the order of rdb's keys.
 * @typedef {string} Bytes
 */

// Without `ignoreBOM`, a decoder drops a leading byte order mark.
const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** The number of arguments that a call can safely have. */
const ARGUMENTS_MAX = 8192;

/**
 * @param {Uint8Array} array
 * @returns {Bytes}
 */
export function fromArray(array) {
  let bytes = "";
  for (let at = 0; at < array.length; at += ARGUMENTS_MAX) {
    bytes += Reflect.apply(String.fromCharCode, null, array.subarray(at, at + ARGUMENTS_MAX));
  }
  return bytes;
}

/** @param {Bytes} bytes */
export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at++) array[at] = bytes.charCodeAt(at);
  return array;
}

/** @param {string} text */
export function fromText(text) {
  return fromArray(new TextEncoder().encode(text));
}

/**
 * Returns `null` unless the bytes are UTF-8.
 * @param {Bytes} bytes
 */
export function toText(bytes) {
  try {
    return UTF8.decode(toArray(bytes));
  } catch {
    return null;
  }
}

/**
 * Returns `null` unless the bytes are UTF-8 with no control characters but tabs and line ends.
 * @param {Bytes} bytes
 */
export function toPlainText(bytes) {
  const text = toText(bytes);
  return text === null || /[^\P{Cc}\t\n\r]/u.test(text) ? null : text;
}

/**
 * Decodes a key or a value of a JSON response.
 * @param {string} field
 * @param {string} encoding
 * @returns {Bytes}
 */
export function fromJson(field, encoding) {
  return encoding === "base64" ? atob(field) : fromText(field);
}

/**
 * @param {Bytes} bytes
 * @param {string} [separator]
 */
export function toHex(bytes, separator = " ") {
  return Array.from(bytes, (it) => it.charCodeAt(0).toString(16).padStart(2, "0")).join(separator);
}

/**
 * Returns `null` unless the text is pairs of hex digits, with any white space.
 * @param {string} text
 */
export function fromHex(text) {
  const digits = text.replace(/\s+/g, "");
  if (digits.length % 2 === 1 || /[^0-9a-f]/i.test(digits)) return null;
  return digits.replace(/../g, byteOfHex);
}

/** @param {string} digits */
function byteOfHex(digits) {
  return String.fromCharCode(Number.parseInt(digits, 16));
}

/**
 * Encodes the parameters that are not empty as a query, with its `?`.
 * @param {Record<string, Bytes | number | boolean | undefined>} parameters
 */
export function toQuery(parameters) {
  /** @param {Bytes} bytes */
  const encode = (bytes) => bytes.replace(/[^\w./~-]/g, (it) => `%${toHex(it).toUpperCase()}`);
  const pairs = Object.entries(parameters)
    .filter(([, value]) => value !== undefined && value !== false && value !== "")
    .map(([name, value]) => `${name}=${encode(String(value))}`);
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

/**
 * Decodes a part of a URL. A `%` without two hex digits stands for itself.
 * @param {string} encoded
 * @returns {Bytes}
 */
export function fromUrl(encoded) {
  return fromText(encoded).replace(/%([0-9a-f]{2})/gi, (_, digits) => byteOfHex(digits));
}

/**
 * Returns the first key after all those with this prefix, or `null` if there is none.
 * @param {Bytes} prefix
 */
export function prefixEnd(prefix) {
  const kept = prefix.replace(/\xff+$/, "");
  if (kept === "") return null;
  return kept.slice(0, -1) + String.fromCharCode(kept.charCodeAt(kept.length - 1) + 1);
}

/**
 * Returns a key or a prefix up to and including its last `/`.
 * @param {Bytes} key
 */
export function folderOf(key) {
  return key.slice(0, key.lastIndexOf("/") + 1);
}
