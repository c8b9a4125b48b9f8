// Shows the selected row: its value, version, TTL and lease, and what can be done with it.

import { failedWith } from "../../api/http.js";
import { deleteRow, getRow } from "../../api/rows.js";
import { button } from "../../components/controls.js";
import { openDialog } from "../../components/dialog.js";
import { writeFailure } from "../../components/failure.js";
import { icon } from "../../components/icon.js";
import { badge, emptyState, notice, toast } from "../../components/messages.js";
import { keyName } from "../../components/name.js";
import { facts } from "../../components/page.js";
import { resource } from "../../components/resource.js";
import { h, patch } from "../../lib/dom.js";
import { duration, size } from "../../lib/format.js";
import { latestOnly, poll } from "../../lib/poll.js";
import { amend, current, link, linkWith, onParameters } from "../../lib/route.js";
import { announceWrite } from "../../lib/writes.js";
import { createRow, editRow, restoreRow } from "./editor.js";
import { WITHOUT_HISTORY } from "./history.js";
import { offerStaleRead } from "./keys.js";
import { findLastValue } from "./last-value.js";
import { valueView } from "./value.js";

/** @import { Row } from "../../api/rows.js" */
/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Context } from "../../lib/route.js" */

const COUNTDOWN_MS = 1000;

/** @param {Context} context */
export function rowPane({ collection, signal }) {
  const element = h("section", { class: "card", id: "row", "aria-label": "Row", tabindex: -1 });
  const nextRow = latestOnly(signal);
  let shown = { id: "", refresh() {}, redraw() {} };

  onParameters(signal, ({ key = "", stale = "", revision = "", history }) => {
    const id = JSON.stringify([key, stale, revision]);
    if (id === shown.id) return shown.redraw();
    const rowSignal = nextRow();
    if (key === "") {
      shown = { id, refresh() {}, redraw() {} };
      return patch(element);
    }
    const row = resource(element, {
      signal: rowSignal,
      load: async () => {
        const options = { signal: rowSignal, stale: Boolean(stale) };
        const found = await getRow(collection, key, { ...options, revision });
        const isDeleted = found && revision && !(await getRow(collection, key, options));
        return { found, isDeleted };
      },
      offer: (error) => [offerStaleRead(error), revision && currentLink(), backLink()],
      render: ({ found, isDeleted }) => [
        h("header", {}, backLink(), h("h2", {}, keyName(key)), actions(found, revision)),
        found && isDeleted && offerRestore(found),
        found ? details(found, revision) : missing(collection, key, revision),
      ],
    });
    shown = { id, ...row };
    if (history) return;
    // In a narrow window, the row replaces the list that had the focus.
    requestAnimationFrame(() => {
      if (getComputedStyle(element.previousElementSibling ?? element).display === "none") {
        element.focus();
      }
    });
  });
  poll(async () => {
    const countdown = element.querySelector("[data-expires]");
    if (countdown) patch(countdown, timeLeft(Number(countdown.getAttribute("data-expires"))));
    return COUNTDOWN_MS;
  }, signal);
  return { element, refresh: () => shown.refresh() };
}

function backLink() {
  const href = linkWith({ key: false, ...WITHOUT_HISTORY });
  return h("a", { class: "button back", href }, icon("back"), "Keys");
}

function currentLink() {
  return h("a", { class: "button", href: linkWith({ revision: false }) }, "Show current");
}

/**
 * @param {string} collection
 * @param {Bytes} key
 * @param {string} revision
 */
function missing(collection, key, revision) {
  const title = "There is no such row";
  if (revision) return emptyState(title, `It did not exist at revision ${revision}.`);
  const find = button("Find the last value", () => findLastValue(collection, key));
  const create = button("Create this row", () => createRow(collection, key));
  return emptyState(title, "It may have been deleted.", h("span", "actions", find, create));
}

/** @param {Row} row */
function offerRestore(row) {
  const restore = button("Restore", () => restoreRow(row), { kind: "primary" });
  const offer = notice("info", "This row has since been deleted", restore);
  return h("div", { class: "deleted", "data-key": "deleted" }, offer);
}

/**
 * @param {Row | null} row
 * @param {string} revision Empty for the current version, which is the only one that can change.
 */
function actions(row, revision) {
  if (revision) return h("div", "actions", badge(`at revision ${revision}`, "info"), currentLink());
  if (row === null) return null;
  const offersHistory = row.created !== null && !current().parameters.history;
  const history = h("a", { class: "button", href: linkWith({ history: true }) }, "History");
  const edit = button("Edit", () => editRow(row));
  const remove = button("Delete", () => askToDelete(row), { kind: "danger" });
  return h("div", "actions", offersHistory && history, edit, remove);
}

/** @param {number} expiresAt */
function timeLeft(expiresAt) {
  const left = expiresAt - Date.now();
  return left > 0 ? `${duration(left)} left` : "expired";
}

/**
 * @param {Row} row
 * @param {string} revision Empty for the current version, which is the only one that can expire.
 */
function details(row, revision) {
  const { collection, version, value, expiresAt, lease, shard, group } = row;
  const place = `${shard}, in group ${group}`;
  const ttl =
    expiresAt === null ? "none" : h("span", { "data-expires": expiresAt }, timeLeft(expiresAt));
  return [
    facts({
      Version: version,
      Created: row.created && `revision ${row.created}`,
      Writes: row.writes,
      Size: size(value.length),
      TTL: !revision && ttl,
      Lease: lease
        ? h("a", { class: "name", href: link("locks", collection, { lease }) }, lease)
        : "none",
      Shard: shard && h("a", { href: link("shards", "", { shard }) }, place),
    }),
    valueView(row),
  ];
}

/** @param {Row} row */
function askToDelete(row) {
  const write = deleteRow(row);
  const { submit } = openDialog({
    title: "Delete this row?",
    body: h(
      "p",
      {},
      "Version ",
      row.version,
      " of ",
      keyName(row.key),
      row.created ? " will be deleted." : " will be deleted for good.",
    ),
    action: {
      text: "Delete",
      danger: true,
      run: async () => {
        await write();
        toast("Deleted the row.");
        // A row of an ordered collection stays selected, because it can be restored.
        amend({ key: row.created !== null && row.key, ...WITHOUT_HISTORY });
        announceWrite();
      },
      explain: (error) => {
        if (!failedWith(error, "mismatch", "not_found")) return writeFailure(error);
        submit.disabled = true;
        announceWrite();
        const advice =
          "It was changed or deleted after you opened it. Close this dialog to see it.";
        return notice("warning", "The row was not deleted", h("p", {}, advice));
      },
    },
  });
}
