// Shows the slow requests of all nodes, newest first.

import { badge, emptyState, prose } from "../../components/messages.js";
import { keyName, optionalName } from "../../components/name.js";
import { card, pageOf, table } from "../../components/page.js";
import { fromJson } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { count, groupName, number, size, utcSecond } from "../../lib/format.js";

/** @import { KeyRange, Reports, SlowReport } from "../../api/activity.js" */
/** @import { Child } from "../../lib/dom.js" */

/** @param {Reports<SlowReport>} reports */
export function slowCard({ nodes }) {
  const head = { id: "slow", title: "Slow requests" };
  const requests = nodes
    .flatMap(({ name, report }) => report?.requests.map((slow) => ({ ...slow, node: name })) ?? [])
    .sort((left, right) => right.at_ms - left.at_ms);
  if (requests.length === 0) {
    const advice = "`rdbctl log-level --slow 50ms` lowers the threshold for ten minutes.";
    return card(head, emptyState("No slow requests", prose(advice)));
  }

  const { items, footer } = pageOf(requests, "request", "slow");
  const rows = table(items, (slow) => `${slow.node} ${slow.id}`, [
    { title: "Ended (UTC)", class: "time", cell: (slow) => timeAndDate(slow.at_ms) },
    { title: "Duration", class: "number", cell: (slow) => `${number(slow.duration_ms)} ms` },
    {
      title: "Node",
      cell: (slow) => [slow.node, slow.group !== null && below(groupName(slow.group))],
    },
    {
      title: "Client",
      class: "label",
      cell: (slow) => [optionalName(slow.principal), below(slow.address)],
    },
    { title: "Operation", cell: (slow) => [slow.op, below(slow.api)] },
    {
      title: "Collection and keys",
      class: "range",
      cell: (slow) => [optionalName(slow.collection), h("div", {}, keyRange(slow))],
    },
    { title: "Result", cell: (slow) => resultBadge(slow.code) },
    {
      title: "Size",
      class: "number",
      cell: (slow) => [count(slow.rows, "row"), below(size(slow.bytes_in + slow.bytes_out))],
    },
  ]);
  return card(head, rows, footer);
}

/** @param {KeyRange} range */
function keyRange({ key, end, encoding }) {
  if (key === null) return null;

  /** @param {string} field */
  const shown = (field) => keyName(fromJson(field, encoding ?? "text"));
  if (end === null) return shown(key);
  if (key === "" && end === "") return h("small", {}, "all keys");

  const first = key === "" ? h("small", {}, "the start") : shown(key);
  const last = end === "" ? h("small", {}, "the end") : shown(end);
  return [first, h("small", {}, " to "), last];
}

/** @param {string} code */
function resultBadge(code) {
  return badge(code, code === "ok" || code === "mismatch" ? undefined : "error");
}

/** @param {number} ms A time since 1970. */
function timeAndDate(ms) {
  const [date, time] = utcSecond(ms).split(" ");
  return [time, below(date)];
}

/** @param {Child} detail The second line of a cell. */
function below(detail) {
  return h("div", {}, h("small", {}, detail));
}
