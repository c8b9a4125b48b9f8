// Finds the lines in which two texts differ.

/** @typedef {{sign: " " | "-" | "+", text: string}} Line */

/** Beyond this many pairs of lines, the part that differs counts as replaced whole. */
const PAIRS_MAX = 4_000_000;

/**
 * Returns all lines of both texts, each marked as kept, removed or added.
 * @param {string[]} before
 * @param {string[]} after
 * @returns {Line[]}
 */
export function diff(before, after) {
  const shorter = Math.min(before.length, after.length);
  let start = 0;
  while (start < shorter && before[start] === after[start]) start++;
  let end = 0;
  while (start + end < shorter && before.at(-1 - end) === after.at(-1 - end)) end++;

  const removed = before.slice(start, before.length - end);
  const added = after.slice(start, after.length - end);
  const middle =
    removed.length * added.length > PAIRS_MAX
      ? [...marked("-", removed), ...marked("+", added)]
      : align(removed, added);
  const head = marked(" ", before.slice(0, start));
  return [...head, ...middle, ...marked(" ", before.slice(before.length - end))];
}

/**
 * @param {Line["sign"]} sign
 * @param {string[]} lines
 * @returns {Line[]}
 */
function marked(sign, lines) {
  return lines.map((text) => ({ sign, text }));
}

/**
 * Keeps the longest common subsequence.
 * @param {string[]} before
 * @param {string[]} after
 */
function align(before, after) {
  const width = after.length + 1;
  const lengths = new Uint16Array((before.length + 1) * width);
  /** @type {(old: number, now: number) => number} How many lines the two rests have in common. */
  const common = (old, now) => lengths[old * width + now] ?? 0;
  for (let old = before.length - 1; old >= 0; old--) {
    for (let now = after.length - 1; now >= 0; now--) {
      const skipping = Math.max(common(old + 1, now), common(old, now + 1));
      const isSame = before[old] === after[now];
      lengths[old * width + now] = isSame ? common(old + 1, now + 1) + 1 : skipping;
    }
  }

  /** @type {Line[]} */
  const lines = [];
  let old = 0;
  let now = 0;
  while (old < before.length && now < after.length) {
    if (before[old] === after[now]) {
      lines.push({ sign: " ", text: before[old++] ?? "" });
      now++;
    } else if (common(old + 1, now) >= common(old, now + 1)) {
      lines.push({ sign: "-", text: before[old++] ?? "" });
    } else {
      lines.push({ sign: "+", text: after[now++] ?? "" });
    }
  }
  return [...lines, ...marked("-", before.slice(old)), ...marked("+", after.slice(now))];
}
