// Turns the nodes' counters into the points of the charts, and keeps the recent ones.

/** @import { Counters, Stats } from "../../api/cluster.js" */

/**
 * The cluster at one time. A rate is `null` if it is unknown.
 * @typedef {object} Sample
 * @property {number} time
 * @property {number | null} requests Per second.
 * @property {number | null} errors Per second.
 * @property {number | null} p99 In milliseconds; `null` without requests.
 * @property {number | null} disk The largest `diskShare` of a responding node.
 */

/** How long samples are kept. */
const KEPT_MS = 300_000;

/** A longer interval, as after the tab was hidden, is a gap in the charts. */
const INTERVAL_MAX_MS = 15_000;

/** @type {Sample[]} */
let samples = [];

/** @type {Stats["nodes"]} */
let previous = [];

/**
 * Adds a sample, and returns all that are kept.
 * @param {Stats} stats
 */
export function record(stats) {
  const time = Date.now();
  samples = samples.filter((it) => it.time > time - KEPT_MS);
  samples.push({ time, ...measure(previous, stats) });
  previous = stats.nodes;
  return samples;
}

/**
 * Compares each node with itself, so a node that is missing or has restarted distorts no rate.
 * @param {Stats["nodes"]} earlier
 * @param {Stats} stats
 */
export function measure(earlier, { nodes, latency_bounds_ms: bounds }) {
  const intervals = nodes.flatMap(({ name, stats: to }) => {
    const from = earlier.find((node) => node.name === name)?.stats;
    if (!from || !to || from.started_ms !== to.started_ms) return [];
    const ms = to.uptime_ms - from.uptime_ms;
    return ms > 0 && ms <= INTERVAL_MAX_MS ? [{ from, to, seconds: ms / 1000 }] : [];
  });
  /** @param {(counters: Counters) => number} of */
  const increase = (of) => sum(intervals.map(({ from, to }) => of(to) - of(from)));
  /** @param {(counters: Counters) => number} of */
  const rate = (of) => sum(intervals.map(({ from, to, seconds }) => (of(to) - of(from)) / seconds));
  const buckets = bounds.map((_, at) => increase((it) => it.latency_buckets[at] ?? 0) ?? 0);
  const shares = nodes.flatMap(({ stats }) => (stats && diskShare(stats)) ?? []);
  return {
    requests: rate((it) => it.requests),
    errors: rate((it) => it.errors),
    p99: percentile99(bounds, buckets, increase((it) => it.requests) ?? 0),
    disk: shares.length > 0 ? Math.max(...shares) : null,
  };
}

/**
 * Returns the data's percentage of the space that it can take, or `null` if that is unknown.
 * Nodes do not report the size of their disk, so other files on it only reduce the free space.
 * @param {Counters} counters
 */
function diskShare({ used_bytes: used, free_bytes: free }) {
  return used + free > 0 ? (100 * used) / (used + free) : null;
}

/** @param {number[]} values */
function sum(values) {
  return values.length > 0 ? values.reduce((a, b) => a + b) : null;
}

/**
 * Interpolates within a bucket, as Prometheus does.
 * @param {number[]} bounds
 * @param {number[]} buckets The number of requests up to each bound.
 * @param {number} total
 */
function percentile99(bounds, buckets, total) {
  if (total <= 0) return null;
  const rank = 0.99 * total;
  const at = buckets.findIndex((requests) => requests >= rank);
  if (at < 0) return bounds.at(-1) ?? null;
  const [low = 0, high = 0] = [bounds[at - 1], bounds[at]];
  const [below = 0, upTo = 0] = [buckets[at - 1], buckets[at]];
  return low + ((high - low) * (rank - below)) / (upTo - below);
}
