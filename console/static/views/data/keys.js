// Lists a collection's keys under a prefix, a page at a time, as a tree or flat.

import { listKeys } from "../../api/rows.js";
import { button, filterInput, pager, segments } from "../../components/controls.js";
import { isUnavailable } from "../../components/failure.js";
import { icon } from "../../components/icon.js";
import { badge, emptyState } from "../../components/messages.js";
import { keyName } from "../../components/name.js";
import { table } from "../../components/page.js";
import { resource } from "../../components/resource.js";
import { folderOf, fromText, toText } from "../../lib/bytes.js";
import { h, patch } from "../../lib/dom.js";
import { count, duration } from "../../lib/format.js";
import { latestOnly } from "../../lib/poll.js";
import { amend, current, linkWith, onParameters } from "../../lib/route.js";
import { WITHOUT_HISTORY } from "./history.js";

/** @import { Entry } from "../../api/rows.js" */
/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Context, Parameters } from "../../lib/route.js" */

/**
 * Offers a stale read after an error that it would avoid.
 * @param {unknown} error
 */
export function offerStaleRead(error) {
  const helps = isUnavailable(error) && !current().parameters.stale;
  return helps && button("Read this node's copy", () => amend({ stale: true }));
}

/** @param {Context} context */
export function keyPane({ collection, signal }) {
  const path = h("nav", { class: "path", "aria-label": "Prefix" });
  const layout = h("div");
  const content = h("div", { tabindex: -1 });
  const folder = () => folderOf(current().parameters.prefix ?? "");
  /** @param {string} text */
  const narrow = (text) => amend({ prefix: folder() + fromText(text), start: false, key: false });
  const filter = filterInput("Filter by prefix", narrow, signal);
  const nextRange = latestOnly(signal);
  /** @type {Map<Bytes, Bytes>} The start of the page before each page that was visited. */
  const earlier = new Map();
  let shown = { range: "", folder: folder(), refresh() {}, redraw() {} };
  // The keys of an etcd store usually share a path such as `/registry/`, so it opens there.
  let isOpening = Object.keys(current().parameters).length === 0;

  onParameters(signal, (parameters) => {
    const range = rangeOf(parameters);
    if (JSON.stringify(range) === shown.range) return shown.redraw();
    if (range.start === "") earlier.clear();
    if (document.activeElement !== filter || folder() !== shown.folder) {
      filter.value = toText(range.prefix.slice(folder().length)) ?? "";
    }
    // The link that has the focus is about to disappear.
    if ([content, path].some((it) => it.contains(document.activeElement))) content.focus();
    patch(path, breadcrumbs(folder()));
    patch(layout, layoutSwitch(range.flat));
    const rangeSignal = nextRange();
    const list = resource(content, {
      signal: rangeSignal,
      load: async () => {
        const page = await listKeys(collection, range, rangeSignal);
        const shared = isOpening && !rangeSignal.aborted && sharedPath(page);
        if (shared) amend({ prefix: shared });
        else isOpening = false;
        return page;
      },
      offer: offerStaleRead,
      render: ({ entries, next }) => {
        if (next !== null) earlier.set(next, range.start);
        return keyPage(entries, range, { next, previous: earlier.get(range.start) });
      },
    });
    shown = { range: JSON.stringify(range), folder: folder(), ...list };
  });
  const head = h("header", {}, path, h("div", "actions", filter, layout));
  const element = h("section", { class: "card", id: "keys", "aria-label": "Keys" }, head, content);
  return { element, refresh: () => shown.refresh() };
}

/**
 * Returns the folder that has all the keys, if there is one and it starts with `/`.
 * @param {{entries: Entry[], next: Bytes | null}} page
 */
function sharedPath({ entries, next }) {
  const only = entries.length === 1 && next === null ? entries[0] : undefined;
  return only?.folder && only.key.startsWith("/") ? only.key : null;
}

/** @param {Parameters} parameters */
function rangeOf({ prefix = "", start = "", flat, stale }) {
  return { prefix, start, flat: Boolean(flat), stale: Boolean(stale) };
}

/** @param {Bytes} prefix */
function prefixLink(prefix) {
  return linkWith({ prefix, start: false, key: false });
}

/** @param {Bytes} folder */
function breadcrumbs(folder) {
  const links = [...folder.matchAll(/[^/]*\//g)].map(({ 0: part, index }) =>
    h("a", { href: prefixLink(folder.slice(0, index) + part) }, keyName(part)),
  );
  return [h("a", { href: prefixLink("") }, "All keys"), links];
}

/** @param {boolean} flat */
function layoutSwitch(flat) {
  const options = [
    { value: "tree", text: "Tree" },
    { value: "flat", text: "Flat" },
  ];
  /** @param {string} value */
  const choose = (value) => amend({ flat: value === "flat", start: false });
  return segments("Show keys as", options, flat ? "flat" : "tree", choose);
}

/**
 * @param {Entry[]} entries
 * @param {{prefix: Bytes, start: Bytes}} range
 * @param {{next: Bytes | null, previous: Bytes | undefined}} starts
 */
function keyPage(entries, { prefix, start }, { next, previous }) {
  if (entries.length === 0 && start === "") {
    if (prefix !== "") return emptyState("No key has this prefix", "Keys are case-sensitive.");
    return emptyState("No rows", "Choose New row to add one.");
  }
  const folders = entries.filter((it) => it.folder).length;
  const keys = count(entries.length - folders, "key");
  const folder = folderOf(prefix);
  return [
    table(entries, (it) => `${it.folder ? "folder" : "row"} ${it.key}`, [
      { title: "Key", cell: (it) => entryLink(it, folder) },
      ...(entries.some(expiry) ? [{ title: "Expires", class: "number", cell: expiry }] : []),
      { title: "Version", class: "number wide", cell: (it) => it.version },
    ]),
    pager(
      [folders > 0 && `${count(folders, "folder")}, `, keys, (start || next) && " on this page"],
      {
        First: start !== "" && linkWith({ start: false }),
        Previous: previous !== undefined && start !== "" && linkWith({ start: previous }),
        Next: next !== null && linkWith({ start: next }),
      },
    ),
  ];
}

/**
 * @param {Entry} entry
 * @param {Bytes} parent
 */
function entryLink({ key, folder }, parent) {
  const attributes = {
    class: "entry",
    href: folder ? prefixLink(key) : linkWith({ key, ...WITHOUT_HISTORY }),
    "aria-current": !folder && key === current().parameters.key && "true",
  };
  const name = key.slice(parent.length);
  return h("a", attributes, icon(folder ? "folder" : "row"), keyName(name || key));
}

/** @param {Entry} entry */
function expiry({ ttl_ms: ttl, lease }) {
  return lease ? badge("lease") : ttl !== undefined && duration(ttl);
}
