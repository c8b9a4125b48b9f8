// Shows the audit log, newest first.

import { mayHaveAuth, readAudit } from "../../api/auth.js";
import { button, pager } from "../../components/controls.js";
import { emptyState, prose } from "../../components/messages.js";
import { card, table } from "../../components/page.js";
import { resource } from "../../components/resource.js";
import { h } from "../../lib/dom.js";
import { count } from "../../lib/format.js";
import { current, linkWith, onParameters } from "../../lib/route.js";

/** @import { AuditRecord } from "../../api/auth.js" */
/** @import { Context } from "../../lib/route.js" */

/** @param {Context} context */
export function auditCard({ signal }) {
  const content = h("div");
  let { before } = current().parameters;
  const { refresh } = resource(content, {
    signal,
    load: async () => (await mayHaveAuth()) && readAudit(Number(before) || Infinity, signal),
    render: (page) => {
      if (page) return recordTable(page, Boolean(before));
      const advice = "It starts when you enable access control with `rdbctl auth enable`.";
      return emptyState("There is no audit log", prose(advice));
    },
  });
  onParameters(signal, (parameters) => {
    if (parameters.before === before) return;
    before = parameters.before;
    refresh();
  });
  const actions = button("Refresh", refresh, { icon: "refresh" });
  return { element: card({ id: "audit", title: "Audit log", actions }, content), refresh };
}

/**
 * @param {{records: AuditRecord[], hasOlder: boolean}} page
 * @param {boolean} hasNewer
 */
function recordTable({ records, hasOlder }, hasNewer) {
  return [
    table(records, (it) => it.number, [
      { title: "No.", class: "number wide", cell: (it) => it.number },
      { title: "Time (UTC)", class: "time", cell: (it) => it.time.slice(0, 19).replace("T", " ") },
      { title: "Principal", class: "principal", cell: (it) => it.principal },
      { title: "From", class: "wide", cell: (it) => it.address },
      { title: "Action", cell: (it) => it.action.replaceAll("_", " ") },
      { title: "Details", class: "details", cell: (it) => h("span", "name", details(it)) },
    ]),
    pager(count(records.length, "record"), {
      Newest: hasNewer && linkWith({ before: false }),
      Older: hasOlder && linkWith({ before: records.at(-1)?.number }),
    }),
  ];
}

/** @param {AuditRecord} record */
function details({ detail }) {
  const given = Object.entries(detail ?? {}).filter(([, value]) => value !== null);
  return given.map(([name, value]) => `${name}=${JSON.stringify(value)}`).join(" ");
}
