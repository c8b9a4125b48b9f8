// Lists the locks that are held, each with its holder and its queue.

import { listLocks } from "../../api/coordination.js";
import { ApiError } from "../../api/http.js";
import { getValues } from "../../api/rows.js";
import { pager } from "../../components/controls.js";
import { emptyState, prose } from "../../components/messages.js";
import { keyName, valuePreview } from "../../components/name.js";
import { card, table } from "../../components/page.js";
import { resource, sparingly } from "../../components/resource.js";
import { fromJson } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { count, NONE, number } from "../../lib/format.js";
import { current, linkWith, onParameters } from "../../lib/route.js";
import { onWrite } from "../../lib/writes.js";
import { leaseLink, rowLink } from "./links.js";
import { revokeButton } from "./revoke.js";

/** @import { Contender, Lock } from "../../api/coordination.js" */
/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Context } from "../../lib/route.js" */

/** The waiters that are shown for one lock. */
const QUEUE_SHOWN = 10;

/** @param {Context} context */
export function lockCard({ collection, signal }) {
  const content = h("div");
  let { cursor } = current().parameters;
  const list = resource(content, {
    signal,
    pause: sparingly,
    load: async () => {
      const page = await listLocks(collection, cursor, signal);
      return { ...page, values: await contenderValues(collection, page.locks, signal) };
    },
    render: ({ locks, cursor: next, values }) => {
      if (locks.length === 0 && !cursor && !next) {
        return emptyState("No lock is held", prose("`rdbctl lock` takes one."));
      }
      const footer = pager([count(locks.length, "lock"), (cursor || next) && " on this page"], {
        First: cursor && linkWith({ cursor: false }),
        Next: next && linkWith({ cursor: next }),
      });
      return [lockTable(collection, locks, values), footer];
    },
  });
  onParameters(signal, (parameters) => {
    if (parameters.cursor === cursor) return list.redraw();
    cursor = parameters.cursor;
    list.refresh();
  });
  onWrite(signal, list.refresh);
  return card({ id: "locks", title: "Locks" }, content);
}

/** @param {Contender} contender */
function keyOf({ key, encoding }) {
  return fromJson(key, encoding);
}

/**
 * Reads the values with which the visible contenders identify themselves. If that fails, the locks
 * are still worth showing, and each contender links to its row instead.
 * @param {string} collection
 * @param {Lock[]} locks
 * @param {AbortSignal} signal
 * @returns {Promise<Map<Bytes, Bytes>>}
 */
async function contenderValues(collection, locks, signal) {
  const visible = locks.flatMap((lock) => [lock.holder, ...lock.queue.slice(0, QUEUE_SHOWN)]);
  try {
    return await getValues(collection, visible.map(keyOf), signal);
  } catch (error) {
    if (error instanceof ApiError) return new Map();
    throw error;
  }
}

/**
 * @param {string} collection
 * @param {Lock[]} locks
 * @param {Map<Bytes, Bytes>} values
 */
function lockTable(collection, locks, values) {
  /** @param {Lock} lock */
  const nameOf = (lock) => fromJson(lock.name, lock.encoding);
  /** @param {Contender} contender */
  const identity = (contender) => {
    const key = keyOf(contender);
    const value = values.get(key);
    if (value === undefined) return rowLink(collection, key, "Show value");
    return rowLink(collection, key, value === "" ? "unnamed" : valuePreview(value));
  };
  /** @param {Contender} contender */
  const waiter = (contender) => {
    const isNamed = Boolean(values.get(keyOf(contender)));
    return h(
      "li",
      {},
      isNamed || !contender.lease ? identity(contender) : leaseLink(contender.lease),
    );
  };
  /** @param {Lock} lock */
  const queue = ({ queue: first, waiting }) => {
    if (waiting === 0) return h("span", "muted", "Nobody is waiting");
    const shown = first.slice(0, QUEUE_SHOWN).map(waiter);
    const rest = waiting - shown.length;
    return [h("ol", "queue", shown), rest > 0 && h("small", {}, `and ${number(rest)} more`)];
  };
  /** @param {Lock} lock */
  const lease = ({ holder }) => (holder.lease ? leaseLink(holder.lease) : NONE);
  /** @param {Lock} lock */
  const revoke = ({ holder }) => holder.lease && revokeButton(collection, holder.lease);
  return table(locks, nameOf, [
    { title: "Name", class: "lock-name", cell: (lock) => keyName(nameOf(lock)) },
    { title: "Holder", cell: (lock) => identity(lock.holder) },
    { title: "Holder's lease", class: "wide", cell: lease },
    { title: "Fencing token", class: "number wide", cell: (lock) => lock.holder.created },
    { title: "Queue", cell: queue },
    { title: "Actions", class: "buttons wide", cell: revoke },
  ]);
}
