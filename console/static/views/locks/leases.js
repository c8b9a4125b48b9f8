// Lists the leases with their time left, and shows the keys of the selected one.

import { getLease, listLeases } from "../../api/coordination.js";
import { pager } from "../../components/controls.js";
import { emptyState, prose } from "../../components/messages.js";
import { keyName } from "../../components/name.js";
import { card, facts, pageOf, table } from "../../components/page.js";
import { resource, sparingly } from "../../components/resource.js";
import { fromJson } from "../../lib/bytes.js";
import { h, patch } from "../../lib/dom.js";
import { count, duration, number } from "../../lib/format.js";
import { latestOnly } from "../../lib/poll.js";
import { onParameters } from "../../lib/route.js";
import { onWrite } from "../../lib/writes.js";
import { leaseLink, rowLink } from "./links.js";
import { revokeButton } from "./revoke.js";

/** @import { Lease, LeaseWithKeys } from "../../api/coordination.js" */
/** @import { Context } from "../../lib/route.js" */

const KEYS_SHOWN = 200;

/** @param {Context} context */
export function leaseCards(context) {
  const { collection, signal } = context;
  const content = h("div");
  const load = () => listLeases(collection, signal);
  const { refresh, redraw } = resource(content, {
    signal,
    load,
    render: leaseTable,
    pause: sparingly,
  });
  onParameters(signal, redraw);
  onWrite(signal, refresh);
  return h("div", "columns", card({ id: "leases", title: "Leases" }, content), leaseCard(context));
}

/** @param {Lease[]} leases */
function leaseTable(leases) {
  if (leases.length === 0) return emptyState("No leases", prose("`rdbctl lease grant` makes one."));
  const { items, footer } = pageOf(leases, "lease");
  return [
    table(items, (it) => it.lease, [
      { title: "Lease", cell: (it) => leaseLink(it.lease) },
      { title: "Time left", cell: timeLeft },
      { title: "TTL", class: "number wide", cell: (it) => duration(it.ttl_ms) },
      { title: "Keys", class: "number", cell: (it) => number(it.rows) },
    ]),
    footer,
  ];
}

/** @param {Lease} lease */
function timeLeft({ remaining_ms: left, ttl_ms: ttl }) {
  const bar = h("progress", { value: left / ttl, "aria-hidden": "true" });
  return h("div", "meter", bar, duration(left));
}

/** @param {Context} context */
function leaseCard({ collection, signal }) {
  const content = h("div");
  const element = card({ id: "lease", title: "Keys of a lease" }, content);
  const nextLease = latestOnly(signal);
  /** @type {string | null} */
  let shown = null;
  onParameters(signal, ({ lease: id = "" }) => {
    if (id === shown) return;
    shown = id;
    const leaseSignal = nextLease();
    if (id === "") {
      return patch(content, emptyState("No lease is selected", "Choose one to see its keys."));
    }
    resource(content, {
      signal: leaseSignal,
      pause: (tookMs) => (content.querySelector(".facts") ? sparingly(tookMs) : Infinity),
      load: () => getLease(collection, id, leaseSignal),
      render: (lease) =>
        lease
          ? keyList(collection, lease)
          : emptyState("There is no such lease", "It may have expired, or been revoked."),
    });
    element.scrollIntoView({ block: "nearest" });
  });
  return element;
}

/**
 * @param {string} collection
 * @param {LeaseWithKeys} lease
 */
function keyList(collection, { lease, remaining_ms: left, rows, keys, encoding }) {
  const shown = keys.slice(0, KEYS_SHOWN).map((key) => fromJson(key, encoding));
  const summary = shown.length < rows ? `${number(shown.length)} of ` : "";
  return [
    h(
      "div",
      "lease-summary",
      facts({ Lease: h("span", "name", lease), "Time left": duration(left) }),
      revokeButton(collection, lease),
    ),
    shown.length > 0 &&
      table(shown, (key) => key, [
        { title: "Key", cell: (key) => rowLink(collection, key, keyName(key)) },
      ]),
    pager(summary + count(rows, "key"), {}),
  ];
}
