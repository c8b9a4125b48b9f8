// Shows the dry run of a change to the cluster, and makes the change if the user confirms it.

import { dryRun } from "../../api/changes.js";
import { openDialog } from "../../components/dialog.js";
import { writeFailure } from "../../components/failure.js";
import { notice, toast } from "../../components/messages.js";
import { resource } from "../../components/resource.js";
import { h } from "../../lib/dom.js";
import { sentence } from "../../lib/format.js";
import { stepList } from "./steps.js";

/** @import { Request } from "../../api/http.js" */

/**
 * @typedef {object} Change
 * @property {string} verb
 * @property {string} subject
 * @property {string} [text] The text of its button, if the verb is not enough.
 * @property {string} effect
 * @property {Request} request
 * @property {boolean} [danger]
 */

/**
 * @param {Change} change
 * @param {() => void} onAccepted
 */
export function confirmChange({ verb, subject, effect, request, danger = false }, onAccepted) {
  const preview = h("div", "plan");
  /** @type {(() => Promise<Response>) | undefined} */
  let apply;

  async function run() {
    const response = await apply?.();
    toast(`${verb} ${subject}: ${response?.status === 202 ? "started" : "done"}.`);
    onAccepted();
  }

  const { submit, signal } = openDialog({
    title: `${verb} ${subject}?`,
    body: [h("p", {}, effect), preview],
    action: { text: `${verb} ${subject}`, danger, run, explain: writeFailure },
  });
  submit.disabled = true;
  resource(preview, {
    signal,
    load: () => dryRun(request, signal),
    render: (result) => {
      apply = result.apply;
      submit.disabled = false;
      const steps = stepList(result.plan) ?? h("p", "muted", "No replica or shard has to move.");
      const warnings = (result.plan.warnings ?? []).map((text) =>
        notice("warning", sentence(text)),
      );
      return [h("h3", {}, "Dry run: nothing has changed yet"), ...warnings, steps];
    },
  });
}
