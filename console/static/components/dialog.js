// Opens a modal dialog. The browser keeps the focus inside it, and restores the focus afterward.

import { h, replace } from "../lib/dom.js";
import { button } from "./controls.js";
import { toast } from "./messages.js";

/** @import { Child } from "../lib/dom.js" */

/**
 * @typedef {object} Action
 * @property {string} text
 * @property {boolean} [danger]
 * @property {() => Promise<void>} run The dialog closes unless it throws.
 * @property {(error: unknown) => Child | Promise<Child>} explain Renders what `run` threw.
 */

let opened = 0;

/**
 * @param {object} options
 * @param {string} options.title
 * @param {Child} options.body
 * @param {Action} [options.action]
 * @param {boolean} [options.large]
 * @param {() => boolean} [options.hasDraft] Whether Escape would lose the user's work.
 */
export function openDialog({ title, body, action, large, hasDraft }) {
  const id = `dialog-${++opened}`;
  const closed = new AbortController();
  const outcome = h("div", "outcome");
  const kind = action?.danger ? "danger solid" : "primary";
  const submit = h("button", { type: "submit", class: `button ${kind}` }, action?.text);
  const cancel = button(action ? "Cancel" : "Close", () => dialog.close());
  const content = h("div", "dialog-body", body, outcome);
  const footer = h("footer", "actions", cancel, action && submit);
  const form = h("form", {}, h("h2", { id }, title), content, footer);
  const dialog = h("dialog", { "aria-labelledby": id, class: large && "large" }, form);

  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (!action || submit.disabled || form.ariaBusy) return;
    form.ariaBusy = "true";
    replace(outcome);
    try {
      await action.run();
      dialog.close();
    } catch (error) {
      replace(outcome, await action.explain(error));
      if (dialog.open) outcome.scrollIntoView({ block: "nearest" });
      else toast(`${action.text}: ${outcome.querySelector("strong")?.textContent}.`);
    }
    form.ariaBusy = null;
  });
  form.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) form.requestSubmit();
    if (event.key === "Escape" && hasDraft?.()) {
      event.preventDefault();
      cancel.focus();
    }
  });
  dialog.addEventListener("close", () => {
    closed.abort();
    dialog.remove();
  });
  document.body.append(dialog);
  dialog.showModal();
  return { submit, signal: closed.signal, close: () => dialog.close() };
}
