// Reads the state of the cluster. None of these routes needs a quorum.

import { json } from "./http.js";

/**
 * @typedef {object} Replica
 * @property {string} node
 * @property {"leader" | "follower" | "candidate" | "learner" | "unknown"} state
 * @property {"voter" | "learner" | "waiting" | "copying"} role
 * @property {boolean} up
 * @property {number | null} lag In log entries.
 */

/**
 * @typedef {object} GroupHealth
 * @property {number} gid
 * @property {string | null} state
 * @property {string | null} leader
 * @property {number} shards
 * @property {number | null} state_bytes
 * @property {number | null} spare How many more voters it may lose; `null` without a majority.
 * @property {Replica[]} replicas
 * @property {boolean} [dedicated]
 */

/**
 * @typedef {object} NodeHealth
 * @property {string} name
 * @property {number} node_id
 * @property {string | null} state
 * @property {boolean} reachable
 * @property {boolean | null} ready
 * @property {{free_bytes: number} | null} storage
 * @property {string | null} release Unknown if the node is down.
 * @property {string | null} [zone]
 */

/**
 * @typedef {object} ZoneHealth
 * @property {string} name
 * @property {number} nodes
 * @property {number} leaders
 * @property {boolean} survives_loss
 * @property {number[]} groups_at_risk
 */

/**
 * @typedef {object} NodeBackups
 * @property {string} to
 * @property {number} every_ms
 * @property {boolean} overdue
 * @property {{taken_ms: number, rows: number, file_bytes: number, encrypted: boolean} | null} last
 * @property {{recovery_point_ms: number | null, behind: boolean}} [continuous]
 */

/**
 * @typedef {object} Health
 * @property {string} node The node that responded.
 * @property {string} cluster_id
 * @property {string} summary
 * @property {number | null} spare
 * @property {string[]} bring_back
 * @property {{what: string, hint: string}[]} problems
 * @property {{message: string}[]} notices
 * @property {NodeHealth[]} nodes
 * @property {GroupHealth[]} groups
 * @property {ZoneHealth[]} [zones] Absent if no node has a zone.
 * @property {{leader_zone?: string | null} | null} settings
 * @property {{nodes: NodeBackups[]}} [backups] Absent if no reachable node takes backups.
 */

/**
 * A node's counters since it started.
 * @typedef {object} Counters
 * @property {number} started_ms
 * @property {number} uptime_ms
 * @property {number} requests
 * @property {number} errors
 * @property {number[]} latency_buckets
 * @property {number} used_bytes
 * @property {number} free_bytes
 */

/**
 * @typedef {object} Stats
 * @property {number[]} latency_bounds_ms
 * @property {{name: string, stats: Counters | null}[]} nodes
 */

/**
 * @typedef {object} Member
 * @property {string} name
 * @property {number} node_id
 * @property {string} address
 * @property {string} state
 * @property {boolean} reachable
 * @property {{gid: number}[]} replicas
 */

/** @typedef {{gid: number, leader: string | null, shards: number, state: string}} Group */
/** @typedef {{gid: number, node: string, action: string}} Step */
/** @typedef {{from: number, to: number, shards: string, stage: string}} Transfer */

/**
 * @typedef {object} Cluster
 * @property {number} config The number of the latest shard map.
 * @property {Member[]} nodes
 * @property {Group[]} groups
 * @property {Step[]} steps
 * @property {Transfer[]} transfers
 * @property {{node_zones: Record<string, string>, dedicated_groups: number[]}} placement
 */

/**
 * @typedef {object} ShardMap
 * @property {number} number
 * @property {{gid: number, nodes: string[], shards: string, pinned?: string}[]} groups
 * @property {(number | null)[]} shards The group of each shard.
 */

/** @typedef {{rows: number, bytes: number}} Amount */
/** @typedef {Transfer & {waits_for: string, size: Amount | null, copied: Amount | null}} Move */

/**
 * @typedef {object} Moves
 * @property {Move[]} moves
 * @property {Amount | null} moved
 * @property {Amount | null} left
 * @property {Amount | null} per_second
 * @property {number | null} seconds_left
 */

/** These routes respond in about a second. A hung node must not keep looking healthy for long. */
const timeoutMs = 10_000;

/** @type {(signal: AbortSignal) => Promise<Health>} */
export const getHealth = (signal) => json({ path: "/v1/health", signal, timeoutMs });

/** @type {(signal: AbortSignal) => Promise<Stats>} */
export const getStats = (signal) => json({ path: "/v1/stats", signal, timeoutMs });

/** @type {(signal: AbortSignal) => Promise<Cluster>} */
export const getCluster = (signal) => json({ path: "/v1/cluster", signal, timeoutMs });

/** @type {(signal: AbortSignal) => Promise<Moves>} */
export const getMoves = (signal) => json({ path: "/v1/moves", signal, timeoutMs });

/** @type {(number: number, signal: AbortSignal) => Promise<ShardMap>} */
export const getMap = (number, signal) =>
  json({ path: "/v1/map", query: { number }, signal, timeoutMs });

/**
 * Expands a list of shards such as `17,40-63`.
 * @param {string} [ranges]
 */
export function shardsOf(ranges = "") {
  return [...ranges.matchAll(/(\d+)(?:-(\d+))?/g)].flatMap(([, first, last = first]) =>
    Array.from({ length: Number(last) - Number(first) + 1 }, (_, at) => Number(first) + at),
  );
}
