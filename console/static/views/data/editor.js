// The dialogs that create and edit a row. Neither overwrites a version that the user has not seen.

import { ApiError, failedWith } from "../../api/http.js";
import { getRow, putRow } from "../../api/rows.js";
import { button } from "../../components/controls.js";
import { openDialog } from "../../components/dialog.js";
import { failure, writeFailure } from "../../components/failure.js";
import { notice, toast } from "../../components/messages.js";
import { keyName } from "../../components/name.js";
import { folderOf } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { amend } from "../../lib/route.js";
import { announceWrite } from "../../lib/writes.js";
import { bytesField } from "./bytes-field.js";
import { WITHOUT_HISTORY } from "./history.js";
import { lifetimeField } from "./lifetime-field.js";
import { brokenJson, valueText } from "./value.js";

/** @import { Row } from "../../api/rows.js" */
/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Child } from "../../lib/dom.js" */

/** Holds back a write until the user confirms it. The message is the cause. */
class BrokenJson extends Error {}

/**
 * @param {string} collection
 * @param {Bytes} start The key, or its start.
 */
export function createRow(collection, start) {
  const input = h("input", { name: "key", required: true, autocomplete: "off", autofocus: true });
  const key = bytesField("Key", start, input);
  const value = bytesField("Value", "", h("textarea", { name: "value", rows: 12 }));
  const lifetime = lifetimeField(null);
  /** @type {Bytes} */
  let created = "";
  openForm({
    title: "New row",
    submit: "Create",
    fields: [key.element, value.element, lifetime.element],
    prepare: async () => {
      created = await key.read();
      return putRow({ collection, key: created, value: await value.read() }, lifetime.read());
    },
    onSaved: () => {
      toast("Created the row.");
      amend({ key: created, prefix: folderOf(created), start: false, ...WITHOUT_HISTORY });
      announceWrite();
    },
    onMismatch: async () => {
      const advice = h("p", {}, "Nothing was changed. Choose another key, or edit that row.");
      return notice("warning", "A row with this key exists", advice);
    },
  });
}

/**
 * Creates a deleted row again, unless its key exists by then.
 * @param {Row} row A version from before the deletion.
 */
export function restoreRow({ collection, key, value, version, lease }) {
  const risk = "If it belonged to a lock, restoring it can block that lock until you delete it.";
  const lifetime = lifetimeField(null);
  openForm({
    title: "Restore this row?",
    submit: "Restore",
    fields: [
      h("p", {}, keyName(key), ` gets the value of version ${version} back.`),
      h("p", "muted", "A former TTL or lease is not restored."),
      lease && notice("warning", "This row had a lease", h("p", {}, risk)),
      lifetime.element,
    ],
    prepare: async () => putRow({ collection, key, value }, lifetime.read()),
    onSaved: () => {
      toast("Restored the row.");
      amend(WITHOUT_HISTORY);
      announceWrite();
    },
    onMismatch: async () => {
      announceWrite();
      const advice = h("p", {}, "It was created again in the meantime, and keeps its value.");
      return notice("warning", "Not restored: the row exists", advice);
    },
  });
}

/**
 * @param {Row} row
 * @param {Row} [draft] The user's edit of an earlier version, to copy from.
 */
export function editRow(row, draft) {
  const input = h("textarea", { name: "value", rows: 14, autofocus: true });
  const value = bytesField("Value", row.value, input);
  const lifetime = lifetimeField(row);
  const edited = async () => ({ ...row, value: await value.read() });
  input.setSelectionRange(0, 0);

  /** @param {Row} newer */
  async function startOver(newer) {
    const unsaved = await edited().catch(() => draft);
    dialog.close();
    editRow(newer, unsaved);
  }

  const dialog = openForm({
    title: "Edit row",
    submit: "Save",
    fields: [
      h("p", {}, keyName(row.key), h("span", "muted", `, version ${row.version}`)),
      value.element,
      lifetime.element,
      draft &&
        h("details", { open: true }, h("summary", {}, "Your unsaved edit"), valueText(draft)),
    ],
    prepare: async (confirmed) => {
      const next = await edited();
      const cause = !confirmed && brokenJson(row, next.value);
      if (cause) throw new BrokenJson(cause);
      return putRow(next, lifetime.read());
    },
    onSaved: () => {
      toast("Saved the row.");
      announceWrite();
    },
    onMismatch: () => {
      announceWrite();
      return getRow(row.collection, row.key, { signal: dialog.signal }).then(
        (newer) => conflict(newer, startOver),
        (error) => [notice("warning", "Not saved: the row has changed"), failure(error)],
      );
    },
  });
}

/**
 * @param {Row | null} newer
 * @param {(newer: Row) => void} startOver
 */
function conflict(newer, startOver) {
  if (newer === null) {
    const advice = "It was deleted or has expired while you were editing it.";
    return notice("warning", "Not saved: the row no longer exists", h("p", {}, advice));
  }
  return notice(
    "warning",
    "Not saved: the row has changed",
    h(
      "p",
      {},
      `It was written while you were editing it. Version ${newer.version} has this value:`,
    ),
    valueText(newer),
    button("Edit the newer version", () => startOver(newer)),
  );
}

/**
 * After an unknown outcome, an unchanged form sends the very same write again.
 * @param {object} form
 * @param {string} form.title
 * @param {string} form.submit
 * @param {Child} form.fields
 * @param {(confirmed: boolean) => Promise<() => Promise<unknown>>} form.prepare
 * @param {() => void} form.onSaved
 * @param {() => Promise<Child>} form.onMismatch
 */
function openForm({ title, submit, fields, prepare, onSaved, onMismatch }) {
  const body = h("div", "stack", fields);
  /** @type {(() => Promise<unknown>) | null} */
  let write = null;
  let touched = false;
  let confirmed = false;
  body.addEventListener("input", () => {
    write = null;
    touched = true;
    confirmed = false;
  });

  async function run() {
    write ??= await prepare(confirmed);
    await write();
    onSaved();
  }

  function saveAnyway() {
    confirmed = true;
    dialog.submit.focus();
    dialog.submit.click();
  }

  /** @param {unknown} error */
  function explain(error) {
    if (error instanceof BrokenJson) {
      const advice = [h("p", {}, `${error.message}.`), button("Save anyway", saveAnyway)];
      return notice("warning", "Not saved: the value is no longer valid JSON", advice);
    }
    if (!(error instanceof ApiError && error.unknown)) write = null;
    return failedWith(error, "mismatch") ? onMismatch() : writeFailure(error);
  }

  const action = { text: submit, run, explain };
  const dialog = openDialog({ title, body, action, large: true, hasDraft: () => touched });
  return dialog;
}
