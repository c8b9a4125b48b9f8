// Lists the versions of the selected row, in place of the keys.
//
// In the URL, `history` opens the list, `from` is the revision at which its page starts, and
// `revision` selects the version that the row's pane shows. That is compared with the version
// `against`, or else with the one before it.

import { listVersions, versionOrigins } from "../../api/history.js";
import { pager } from "../../components/controls.js";
import { icon } from "../../components/icon.js";
import { badge, emptyState } from "../../components/messages.js";
import { optionalName, valuePreview } from "../../components/name.js";
import { card, table } from "../../components/page.js";
import { resource } from "../../components/resource.js";
import { h } from "../../lib/dom.js";
import { count, NONE, size, utcSecond } from "../../lib/format.js";
import { latestOnly } from "../../lib/poll.js";
import { current, linkWith, onParameters } from "../../lib/route.js";
import { difference } from "./difference.js";

/** @import { Origin, Versions } from "../../api/history.js" */
/** @import { Row } from "../../api/rows.js" */
/** @import { Context } from "../../lib/route.js" */

/** The changes of the URL that close the history, and return to the current version. */
export const WITHOUT_HISTORY = { history: false, from: false, revision: false, against: false };

/** How much of a value the list shows. The row's pane has the rest. */
const LISTED_BYTES = 1000;

/** @param {Context} context */
export function historyPane({ collection, signal }) {
  const content = h("div", { tabindex: -1 });
  const close = h("a", "button", icon("back"), "Back to keys");
  const element = card({ id: "history", title: "History", actions: close }, content);
  const nextPage = latestOnly(signal);
  let shown = { id: "", refresh() {}, redraw() {} };

  onParameters(signal, ({ key = "", history, from = "", stale }) => {
    close.href = linkWith(WITHOUT_HISTORY);
    const id = JSON.stringify([key, history, from, stale]);
    if (id === shown.id) return shown.redraw();
    const pageSignal = nextPage();
    element.hidden = !(key && history);
    if (element.hidden) {
      shown = { id, refresh() {}, redraw() {} };
      return;
    }
    const options = { signal: pageSignal, stale: Boolean(stale), revision: from };
    const list = resource(content, {
      signal: pageSignal,
      load: async () => {
        const versions = await listVersions(collection, key, options);
        // A watch needs a leader, which a stale read must not wait for.
        const rows = stale ? [] : versions.rows;
        return { ...versions, origins: await versionOrigins(collection, key, rows, pageSignal) };
      },
      render: (versions) => versionPage(versions, from === ""),
    });
    shown = { id, ...list };
    // The link that led here is about to disappear.
    content.focus();
  });
  return { element, refresh: () => shown.refresh() };
}

/**
 * @param {Versions & {origins: Map<string, Origin>}} versions
 * @param {boolean} isFirstPage
 */
function versionPage({ rows, next, compacted, origins }, isFirstPage) {
  if (rows.length === 0 && isFirstPage) {
    return emptyState("No versions", "Only an existing row of an ordered collection lists them.");
  }
  const newest = isFirstPage ? rows[0] : undefined;
  const end = compacted ? "Earlier ones are no longer in the history." : "None is older.";
  const { revision, against } = current().parameters;
  const selected = revision ? rows.find((row) => row.version === revision) : newest;
  const before = selected && rows[rows.indexOf(selected) + 1];
  const other = rows.find((row) => row.version === against && row !== selected) ?? before;
  /** @param {Row} row */
  const compareLink = ({ version }) =>
    h("a", { href: linkWith({ against: version }), "aria-label": `Compare ${version}` }, "Compare");
  /** @param {Row} row */
  const origin = ({ version }) => origins.get(version) ?? {};

  return [
    table(rows, (row) => row.version, [
      { title: "Version", class: "version", cell: (row) => versionLink(row, row === newest) },
      { title: "Written (UTC)", class: "written", cell: (row) => time(origin(row).time_ms) },
      { title: "Author", class: "author", cell: (row) => optionalName(origin(row).author ?? null) },
      { title: "Size", class: "number", cell: (row) => size(row.value.length) },
      {
        title: "Difference",
        class: "compare",
        cell: (row) => selected && row !== selected && row !== other && compareLink(row),
      },
      { title: "Value", class: "preview", cell: (row) => valuePreview(row.value, LISTED_BYTES) },
    ]),
    pager([count(rows.length, "version"), next ? " on this page" : `. ${end}`], {
      Newest: !isFirstPage && linkWith({ from: false }),
      Older: next && linkWith({ from: next }),
    }),
    selected && other && difference(other, selected),
  ];
}

/** @param {number | undefined} ms */
function time(ms) {
  return ms === undefined ? NONE : utcSecond(ms);
}

/**
 * @param {Row} row
 * @param {boolean} isCurrent
 */
function versionLink({ version }, isCurrent) {
  const { revision } = current().parameters;
  const isSelected = revision ? revision === version : isCurrent;
  const attributes = {
    href: linkWith({ revision: !isCurrent && version, against: false }),
    "aria-current": isSelected && "true",
  };
  return [h("a", attributes, version), isCurrent && badge("current")];
}
