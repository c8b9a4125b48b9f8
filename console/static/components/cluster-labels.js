// Labels for nodes and groups that several views share.

import { h } from "../lib/dom.js";
import { groupName } from "../lib/format.js";
import { badge } from "./messages.js";

/** The number of `.hue-N` classes in css/theme.css. */
const HUES = 8;

/**
 * Returns the class that gives a group its colour. Colours repeat, so show its number too.
 * @param {number} gid
 */
export function hue(gid) {
  return `hue-${(gid - 1) % HUES}`;
}

/** @param {number} gid */
export function groupLabel(gid) {
  return h("span", "group-label", h("i", gid === 0 ? "meta" : hue(gid)), groupName(gid));
}

/** @param {string | null} state */
export function groupState(state) {
  return state && badge(state, state === "active" ? "ok" : "info");
}

/** @param {{state: string | null, reachable: boolean, ready?: boolean | null}} node */
export function nodeState({ state, reachable, ready }) {
  const isUsual = state === "active" || state === null;
  if (!reachable) return badge(isUsual ? "unreachable" : `unreachable, ${state}`, "error");
  if (ready === false) return badge("not ready", "warning");
  return isUsual ? badge("active", "ok") : badge(state, "info");
}
