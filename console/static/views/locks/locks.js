// Lists the locks that are held, each with its holder and its queue.

import { listLocks } from "../../api/coordination.js";
import { pager } from "../../components/controls.js";
import { emptyState, prose } from "../../components/messages.js";
import { keyName } from "../../components/name.js";
import { card, table } from "../../components/page.js";
import { resource, sparingly } from "../../components/resource.js";
import { fromJson } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { count, number } from "../../lib/format.js";
import { current, linkWith, onParameters } from "../../lib/route.js";
import { leaseLink, rowLink } from "./links.js";

/** @import { Contender, Lock } from "../../api/coordination.js" */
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
    load: () => listLocks(collection, cursor, signal),
    render: ({ locks, cursor: next }) => {
      if (locks.length === 0 && !cursor && !next) {
        return emptyState("No lock is held", prose("`rdbctl lock` takes one."));
      }
      const footer = pager([count(locks.length, "lock"), (cursor || next) && " on this page"], {
        First: cursor && linkWith({ cursor: false }),
        Next: next && linkWith({ cursor: next }),
      });
      return [lockTable(collection, locks), footer];
    },
  });
  onParameters(signal, (parameters) => {
    if (parameters.cursor === cursor) return list.redraw();
    cursor = parameters.cursor;
    list.refresh();
  });
  return card({ id: "locks", title: "Locks" }, content);
}

/**
 * @param {string} collection
 * @param {Lock[]} locks
 */
function lockTable(collection, locks) {
  /** @param {Lock} lock */
  const nameOf = (lock) => fromJson(lock.name, lock.encoding);
  /** @type {(contender: Contender, text: string) => HTMLElement} */
  const row = ({ key, encoding }, text) => rowLink(collection, fromJson(key, encoding), text);
  /** @param {Contender} contender */
  const who = (contender) =>
    contender.lease ? leaseLink(contender.lease) : row(contender, "a row without a lease");
  /** @param {Lock} lock */
  const queue = ({ queue: first, waiting }) => {
    if (waiting === 0) return h("span", "muted", "Nobody is waiting");
    const shown = first.slice(0, QUEUE_SHOWN).map((it) => h("li", {}, who(it)));
    const rest = waiting - shown.length;
    return [h("ol", "queue", shown), rest > 0 && h("small", {}, `and ${number(rest)} more`)];
  };
  return table(locks, nameOf, [
    { title: "Name", class: "lock-name", cell: (lock) => keyName(nameOf(lock)) },
    { title: "Holder's lease", cell: (lock) => who(lock.holder) },
    { title: "Fencing token", class: "number wide", cell: (lock) => lock.holder.created },
    { title: "Queue", cell: queue },
    { title: "Holder's value", class: "wide", cell: (lock) => row(lock.holder, "Show") },
  ]);
}
