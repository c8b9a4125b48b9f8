// Filters lists that are loaded whole, by a text that the URL keeps.

import { fromText, toText } from "../lib/bytes.js";
import { amend, current, onParameters } from "../lib/route.js";
import { filterInput } from "./controls.js";

/** @import { Changes } from "../lib/route.js" */

/**
 * @param {string} label
 * @param {Changes} firstPages The changes that return the lists to their first pages.
 * @param {AbortSignal} signal
 */
export function nameFilter(label, firstPages, signal) {
  /** @param {string} text */
  const apply = (text) => amend({ filter: fromText(text), ...firstPages });
  const input = filterInput(label, apply, signal);
  onParameters(signal, () => {
    if (document.activeElement !== input) input.value = filterText();
  });
  return input;
}

export function filterText() {
  return toText(current().parameters.filter ?? "") ?? "";
}
