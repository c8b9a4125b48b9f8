// The data view: the list of collections or, with a collection, its keys beside one row.

import { describe } from "../../api/collections.js";
import { button } from "../../components/controls.js";
import { notice } from "../../components/messages.js";
import { collectionName } from "../../components/name.js";
import { facts, pageTitle } from "../../components/page.js";
import { resource } from "../../components/resource.js";
import { folderOf } from "../../lib/bytes.js";
import { h, patch } from "../../lib/dom.js";
import { number, size } from "../../lib/format.js";
import { amend, current, link, onParameters } from "../../lib/route.js";
import { onWrite } from "../../lib/writes.js";
import { openCollections } from "./collections.js";
import { createRow } from "./editor.js";
import { historyPane } from "./history.js";
import { keyPane } from "./keys.js";
import { liveSwitch } from "./live.js";
import { quotaUsage } from "./quota.js";
import { rowPane } from "./row.js";

/** @import { Description } from "../../api/collections.js" */
/** @import { Context } from "../../lib/route.js" */

/** @param {Context} context */
export function openData(context) {
  return context.collection === "" ? openCollections(context) : openCollection(context);
}

/** @param {Context} context */
function openCollection(context) {
  const { collection, signal } = context;
  const summary = h("div", { id: "summary" });
  const description = resource(summary, {
    signal,
    load: () => describe(collection, signal),
    render: summaryOf,
    // The list of keys explains the same error.
    explain: () => [],
  });
  const keys = keyPane(context);
  const history = historyPane(context);
  const row = rowPane(context);
  const live = liveSwitch(context, (hasChanged) => {
    description.refresh();
    keys.refresh();
    if (!hasChanged(current().parameters.key ?? "")) return;
    row.refresh();
    history.refresh();
  });

  function refresh() {
    for (const part of [description, keys, row, history]) part.refresh();
  }

  onWrite(signal, refresh);
  const create = () => createRow(collection, folderOf(current().parameters.prefix ?? ""));
  const panes = h("div", "panes", history.element, keys.element, row.element);
  const staleness = h("div");
  onParameters(signal, ({ key, stale }) => {
    panes.classList.toggle("has-row", Boolean(key));
    patch(staleness, Boolean(stale) && staleNotice());
  });
  const title = [h("a", { href: link("data") }, "Data"), h("span", "separator", "/")];
  return [
    pageTitle(
      [title, collectionName(collection)],
      live.control,
      button("Refresh", refresh, { icon: "refresh" }),
      button("New row", create, { kind: "primary", icon: "add" }),
    ),
    summary,
    live.problem,
    staleness,
    panes,
  ];
}

/** @param {Description | null} description */
function summaryOf(description) {
  if (!description) return h("p", "muted", "You see only the keys that your role may read.");
  const { layout, rows, bytes, history, history_bytes: historyBytes, revision } = description;
  return facts({
    Layout: layout,
    Rows: number(rows),
    Size: size(bytes),
    Quota: description.quota && quotaUsage(description.quota),
    History: history ? size(historyBytes) : "off",
    Revision: revision,
  });
}

function staleNotice() {
  return notice(
    "warning",
    "You are reading one node's copy, which may be out of date",
    h(
      "div",
      "actions",
      button("Read the current data", () => amend({ stale: false })),
    ),
  );
}
