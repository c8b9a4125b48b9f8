// Buttons, fields, switches and links between pages.

import { h } from "../lib/dom.js";
import { icon } from "./icon.js";

/** @import { Child } from "../lib/dom.js" */
/** @import { IconName } from "./icon.js" */

/** How long typing must pause before a filter applies. */
const TYPING_MS = 200;

/**
 * @param {string} text
 * @param {() => void} onclick
 * @param {{kind?: "primary" | "danger", icon?: IconName, label?: string}} [options] `label` is
 *   for screen readers, where the text depends on its surroundings.
 */
export function button(text, onclick, { kind, icon: name, label } = {}) {
  const attributes = { type: "button", class: `button ${kind ?? ""}`, "aria-label": label };
  return h("button", { ...attributes, onclick }, name && icon(name), text);
}

/**
 * @param {string} label
 * @param {HTMLElement} control
 * @param {Child} [hint]
 */
export function field(label, control, hint) {
  return h("label", "field", h("span", {}, label), control, hint && h("small", {}, hint));
}

/**
 * @param {string} name
 * @param {Record<string, string>} options The text of each value.
 */
export function select(name, options) {
  const items = Object.entries(options).map(([value, text]) => h("option", { value }, text));
  return h("select", { name }, items);
}

/**
 * A row of buttons of which one is pressed.
 * @template {string} Value
 * @param {string} label
 * @param {{value: Value, text: string, disabled?: boolean}[]} options
 * @param {Value} chosen
 * @param {(value: Value) => void} choose
 */
export function segments(label, options, chosen, choose) {
  const buttons = options.map(({ value, text, disabled }) => {
    const state = { "aria-pressed": String(value === chosen), disabled };
    return h("button", { type: "button", ...state, onclick: () => choose(value) }, text);
  });
  return h("div", { class: "segments", role: "group", "aria-label": label }, buttons);
}

/**
 * @param {string} label
 * @param {(text: string) => void} apply
 * @param {AbortSignal} signal
 */
export function filterInput(label, apply, signal) {
  const labels = { placeholder: label, "aria-label": label };
  const input = h("input", { type: "search", name: "filter", spellcheck: "false", ...labels });
  let timer = 0;
  input.addEventListener("input", () => {
    clearTimeout(timer);
    timer = setTimeout(() => apply(input.value), TYPING_MS);
  });
  signal.addEventListener("abort", () => clearTimeout(timer));
  return input;
}

/**
 * Links to other pages of a list. One without an address is disabled.
 * @param {Child} summary
 * @param {Record<string, string | false | null | undefined>} links The address of each text.
 */
export function pager(summary, links) {
  const all = Object.entries(links);
  const items = all.map(([text, href]) => h("a", { class: "button", href: href || false }, text));
  const hasPages = all.some(([, href]) => href);
  return h("footer", "pager", h("span", {}, summary), hasPages && h("div", "actions", items));
}
