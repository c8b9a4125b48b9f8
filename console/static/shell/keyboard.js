// Keyboard shortcuts, and the dialog that lists them.

import { openDialog } from "../components/dialog.js";
import { h } from "../lib/dom.js";
import { link } from "../lib/route.js";
import { VIEWS } from "../views/all.js";

export function enableShortcuts() {
  let previous = "";
  addEventListener("keydown", (event) => {
    const { key, target } = event;
    const afterG = previous === "g";
    previous = key;
    if (event.ctrlKey || event.metaKey || event.altKey || !(target instanceof Element)) return;
    if (target.closest("dialog, select, textarea, input:not([type=checkbox])")) return;
    const view = VIEWS.find((it) => afterG && it.shortcut === key);
    if (view) location.hash = link(view.name);
    else if (key === "?") showShortcuts();
    else if (!focus(key === "/" ? document.querySelector("[type=search]") : rowLink(target, key))) {
      return;
    }
    event.preventDefault();
  });
}

/** @param {Element | null | undefined} element */
function focus(element) {
  if (element instanceof HTMLElement) element.focus();
  return element instanceof HTMLElement;
}

/**
 * Returns the link in the table row to which an arrow key leads.
 * @param {Element} from
 * @param {string} key
 */
function rowLink(from, key) {
  const row = from.closest("tr");
  if (key === "ArrowUp") return row?.previousElementSibling?.querySelector("a");
  return key === "ArrowDown" ? row?.nextElementSibling?.querySelector("a") : null;
}

export function showShortcuts() {
  /** @type {(keys: string[], effect: string) => HTMLElement[]} */
  const entry = (keys, effect) => [
    h("dt", {}, ...keys.map((key) => h("kbd", {}, key))),
    h("dd", {}, effect),
  ];
  const entries = [
    ...VIEWS.map((view) => entry(["g", view.shortcut], `Go to ${view.title}`)),
    entry(["/"], "Filter the list"),
    entry(["↑", "↓"], "Move through a list"),
    entry(["←", "→", "↑", "↓"], "Move through the shard map"),
    entry(["Ctrl", "Enter"], "Submit a dialog"),
    entry(["Esc"], "Close a dialog"),
    entry(["?"], "Show this list"),
  ];
  openDialog({ title: "Keyboard shortcuts", body: h("dl", "shortcut-list", entries) });
}
