// Lists the collections with their layouts and sizes, and creates new ones.

import { createCollection, describe, listCollections } from "../../api/collections.js";
import { button, field, select } from "../../components/controls.js";
import { openDialog } from "../../components/dialog.js";
import { writeFailure } from "../../components/failure.js";
import { badge, emptyState, toast } from "../../components/messages.js";
import { collectionName } from "../../components/name.js";
import { filterText, nameFilter } from "../../components/name-filter.js";
import { card, pageOf, pageTitle, table } from "../../components/page.js";
import { resource } from "../../components/resource.js";
import { h } from "../../lib/dom.js";
import { NONE, number, size } from "../../lib/format.js";
import { poll } from "../../lib/poll.js";
import { link, onParameters } from "../../lib/route.js";
import { quotaWarning } from "./quota.js";

/** @import { Collection, Description } from "../../api/collections.js" */
/** @import { Context } from "../../lib/route.js" */

/** @typedef {Map<string, Description | null>} Descriptions `null` if one is not available. */

/** @param {Context} context */
export function openCollections({ signal }) {
  const content = h("div");
  /** @type {Descriptions} */
  const descriptions = new Map();
  /** @type {Collection[]} */
  let visible = [];

  // Each size takes a request, so only the visible ones are read, one at a time.
  const describeVisible = poll(async () => {
    const name = visible.find((it) => !descriptions.has(it.name))?.name;
    if (name !== undefined) {
      descriptions.set(name, await describe(name, signal).catch(() => null));
      list.redraw();
    }
    return Infinity;
  }, signal);

  const list = resource(content, {
    signal,
    load: () => listCollections(signal),
    render: (all) => {
      const wanted = filterText().toLowerCase();
      const matches = all.filter((it) => it.name.toLowerCase().includes(wanted));
      const { items, footer } = pageOf(matches, "collection");
      visible = items;
      describeVisible();
      if (items.length > 0) return [collectionTable(items, descriptions), footer];
      if (all.length > 0) return emptyState("No collection matches", "Change the filter.");
      return emptyState("No collections", "Create one, or write a row with any client.");
    },
  });

  function refresh() {
    descriptions.clear();
    list.refresh();
  }

  const filter = nameFilter("Filter by name", { page: false }, signal);
  onParameters(signal, list.redraw);
  return [
    pageTitle(
      "Data",
      button("Refresh", refresh, { icon: "refresh" }),
      button("New collection", askForCollection, { kind: "primary", icon: "add" }),
    ),
    card({ id: "collections", title: "Collections", actions: filter }, content),
  ];
}

/**
 * @param {Collection[]} collections
 * @param {Descriptions} descriptions
 */
function collectionTable(collections, descriptions) {
  /** @type {(show: (it: Description) => string) => (collection: Collection) => string} */
  const described = (show) => (collection) => {
    const description = descriptions.get(collection.name);
    return description ? show(description) : description === null ? NONE : "…";
  };
  const history = described((it) => (it.history ? size(it.history_bytes) : "off"));
  return table(collections, (it) => it.name, [
    {
      title: "Name",
      cell: (it) => [
        h("a", { href: link("data", it.name) }, collectionName(it.name)),
        " ",
        quotaWarning(descriptions.get(it.name)?.quota),
      ],
    },
    { title: "Layout", cell: (it) => badge(it.layout) },
    { title: "Rows", class: "number", cell: described((it) => number(it.rows)) },
    { title: "Size", class: "number", cell: described((it) => size(it.bytes)) },
    { title: "History", class: "number wide", cell: history },
  ]);
}

function askForCollection() {
  const name = h("input", { name: "name", required: true, autocomplete: "off" });
  const layout = select("layout", {
    hashed: "Hashed: spread over all groups",
    ordered: "Ordered: in one group, with transactions, leases and locks",
  });
  openDialog({
    title: "New collection",
    body: [field("Name", name), field("Layout", layout, "The layout cannot be changed later.")],
    action: {
      text: "Create",
      explain: writeFailure,
      run: async () => {
        const { status } = await createCollection(name.value, layout.value)();
        toast(status === 201 ? "Created the collection." : "The collection exists already.");
        location.hash = link("data", name.value);
      },
    },
  });
}
