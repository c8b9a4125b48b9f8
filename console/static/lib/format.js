// Formats numbers, sizes, durations and names for people.

const WHOLE = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const ROUNDED = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });

/** What a table shows for a value that is absent or unknown. */
export const NONE = "–";

/**
 * Keeps three digits, or all digits before the decimal point.
 * @param {number} value
 */
export function number(value) {
  return (value >= 100 ? WHOLE : ROUNDED).format(value);
}

/**
 * @param {number} amount
 * @param {string} noun
 */
export function count(amount, noun) {
  return `${number(amount)} ${noun}${amount === 1 ? "" : "s"}`;
}

/** @param {number} bytes */
export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  return `${number(bytes / 1024 ** power)} ${units[power]}`;
}

/** @type {[name: string, seconds: number][]} */
const TIME_UNITS = [
  ["d", 86_400],
  ["h", 3600],
  ["min", 60],
  ["s", 1],
];

/**
 * Formats a duration in its two largest units, such as `2 h 5 min`.
 * @param {number} ms
 */
export function duration(ms) {
  if (ms < 1000) return `${number(ms)} ms`;
  let rest = Math.round(ms / 1000);
  const parts = TIME_UNITS.filter(([, seconds]) => seconds <= rest).map(([name, seconds]) => {
    const amount = Math.floor(rest / seconds);
    rest %= seconds;
    return amount > 0 && `${number(amount)} ${name}`;
  });
  return parts.slice(0, 2).filter(Boolean).join(" ");
}

/** @param {number} ms A time since 1970. */
export function clock(ms) {
  return new Date(ms).toLocaleTimeString("en-GB");
}

/** @param {number} ms A time since 1970. */
export function utcMinute(ms) {
  return utcSecond(ms).slice(0, -3);
}

/** @param {number} ms A time since 1970. */
export function utcSecond(ms) {
  return new Date(ms).toISOString().slice(0, 19).replace("T", " ");
}

/**
 * @param {string[]} items
 * @param {"conjunction" | "disjunction"} [type]
 */
export function list(items, type = "conjunction") {
  return new Intl.ListFormat("en-GB", { type }).format(items);
}

/**
 * Turns a message of the server into a sentence. A first word that may be a name keeps its case.
 * @param {string} message
 */
export function sentence(message) {
  const text = message.replace(/^[a-z](?=[a-z]*[ ;,])/, (first) => first.toUpperCase());
  return /[.?!]$/.test(text) ? text : `${text}.`;
}

/** @param {number} gid */
export function groupName(gid) {
  return gid === 0 ? "Meta group" : `Group ${gid}`;
}
