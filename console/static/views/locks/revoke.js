// Revokes a lease, after showing the rows that this deletes.

import { getLease, revokeLease } from "../../api/coordination.js";
import { failedWith } from "../../api/http.js";
import { button } from "../../components/controls.js";
import { openDialog } from "../../components/dialog.js";
import { writeFailure } from "../../components/failure.js";
import { notice, toast } from "../../components/messages.js";
import { keyName } from "../../components/name.js";
import { resource } from "../../components/resource.js";
import { fromJson } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { count, number } from "../../lib/format.js";
import { amend, current } from "../../lib/route.js";
import { announceWrite } from "../../lib/writes.js";

/** @import { LeaseWithKeys } from "../../api/coordination.js" */

const KEYS_SHOWN = 10;

/**
 * @param {string} collection
 * @param {string} id
 */
export function revokeButton(collection, id) {
  const label = `Revoke lease ${id}`;
  return button("Revoke", () => askToRevoke(collection, id), { kind: "danger", label });
}

/**
 * @param {string} collection
 * @param {string} id
 */
function askToRevoke(collection, id) {
  const revoke = revokeLease(collection, id);
  const plan = h("div", "plan");
  const risk =
    "Its locks pass to the next waiters at once, but its client may keep working until it " +
    "notices. Stop that client first if you can.";
  const { submit, signal } = openDialog({
    title: `Revoke lease ${id}?`,
    body: [h("p", {}, risk), plan],
    action: {
      text: "Revoke",
      danger: true,
      run: async () => {
        await revoke();
        toast("Revoked the lease.");
        if (current().parameters.lease === id) amend({ lease: false });
        announceWrite();
      },
      explain: (error) => {
        if (!failedWith(error, "no_such_lease")) return writeFailure(error);
        submit.disabled = true;
        announceWrite();
        return endedNotice();
      },
    },
  });
  submit.disabled = true;
  resource(plan, {
    signal,
    load: () => getLease(collection, id, signal),
    render: (lease) => {
      submit.disabled = lease === null;
      return lease ? deletions(lease) : endedNotice();
    },
  });
}

function endedNotice() {
  return notice("info", "The lease has already ended");
}

/** @param {LeaseWithKeys} lease */
function deletions({ rows, keys, encoding }) {
  if (rows === 0) return h("p", {}, "The lease has no rows.");
  const shown = keys.slice(0, KEYS_SHOWN).map((key) => fromJson(key, encoding));
  const items = shown.map((key) => h("li", {}, keyName(key)));
  return [
    h("h3", {}, `This deletes ${count(rows, "row")}`),
    h("ul", "steps", items),
    rows > shown.length && h("small", {}, `and ${number(rows - shown.length)} more`),
  ];
}
