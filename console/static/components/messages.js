// Badges, notices, toasts, and what a list shows while it is loading or empty.

import { h } from "../lib/dom.js";
import { icon } from "./icon.js";

/** @import { Child, Children } from "../lib/dom.js" */

/** @typedef {"ok" | "warning" | "error" | "info"} Tone Each has a colour and an icon. */

const TOAST_MS = 5000;

/**
 * @param {Child} text
 * @param {Tone} [tone]
 */
export function badge(text, tone) {
  return h("span", `badge ${tone ?? ""}`, tone && icon(tone), text);
}

/**
 * @param {Tone} tone
 * @param {Child} title
 * @param {Children} body
 */
export function notice(tone, title, ...body) {
  const attributes = { class: `notice ${tone}`, role: tone === "error" && "alert" };
  return h("div", attributes, icon(tone), h("div", {}, h("strong", {}, title), body));
}

/**
 * @param {string} title
 * @param {Children} advice
 */
export function emptyState(title, ...advice) {
  return h("div", "empty", h("strong", {}, title), h("p", {}, advice));
}

export function loadingState() {
  const attributes = { class: "loading", role: "status", "aria-label": "Loading" };
  return h("div", attributes, h("i"), h("i"), h("i"));
}

/**
 * Reports the result of an action for a few seconds.
 * @param {string} text
 */
export function toast(text) {
  const element = h("div", "toast", text);
  document.getElementById("toasts")?.append(element);
  setTimeout(() => element.remove(), TOAST_MS);
}

/**
 * Shows a message of the server, with its `commands` as code.
 * @param {string} message
 */
export function prose(message) {
  return message.split(/`([^`]+)`/).map((part, at) => (at % 2 ? h("code", {}, part) : part));
}
