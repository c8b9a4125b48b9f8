// The parts that views are laid out with: titles, cards, tables and lists of facts.

import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { current, linkWith } from "../lib/route.js";
import { pager } from "./controls.js";

/** @import { Child, Children } from "../lib/dom.js" */

const PAGE_ITEMS = 25;

/**
 * The heading gets the focus when its view opens.
 * @param {Child} title
 * @param {Children} actions
 */
export function pageTitle(title, ...actions) {
  return h("div", "page-title", h("h1", { tabindex: -1 }, title), h("div", "actions", actions));
}

/**
 * @param {{id: string, title: Child, actions?: Child}} head
 * @param {Children} body
 */
export function card({ id, title, actions }, ...body) {
  const head = h("header", {}, h("h2", {}, title), h("div", "actions", actions));
  return h("section", { class: "card", id, "data-key": id }, head, body);
}

/**
 * @template Item
 * @typedef {object} Column
 * @property {Child} title
 * @property {(item: Item) => Child} cell
 * @property {string} [class] Such as `number`, or `wide` to hide it in a narrow window.
 */

/**
 * @template Item
 * @param {Item[]} items
 * @param {(item: Item) => string | number} keyOf Identifies an item across refreshes.
 * @param {Column<Item>[]} columns
 */
export function table(items, keyOf, columns) {
  const head = columns.map((it) => h("th", { scope: "col", class: it.class }, it.title));
  const rows = items.map((item) => {
    const cells = columns.map(({ title, cell, class: kind }) =>
      h("td", { class: kind, "data-title": typeof title === "string" && title }, cell(item)),
    );
    return h("tr", { "data-key": keyOf(item) }, cells);
  });
  return h("div", "table", h("table", {}, h("thead", {}, h("tr", {}, head)), h("tbody", {}, rows)));
}

/**
 * Returns the items on the page that the URL names, and the links to the other pages.
 * @template Item
 * @param {Item[]} all
 * @param {string} noun
 * @param {string} [parameter] Where the URL has the number of the page.
 * @param {number} [perPage]
 */
export function pageOf(all, noun, parameter = "page", perPage = PAGE_ITEMS) {
  const pages = Math.ceil(all.length / perPage);
  const page = Math.max(Math.min(Number(current().parameters[parameter]) || 1, pages), 1);
  return {
    items: all.slice((page - 1) * perPage, page * perPage),
    footer: pager([count(all.length, noun), pages > 1 && `, page ${page} of ${pages}`], {
      Previous: page > 1 && linkWith({ [parameter]: page - 1 }),
      Next: page < pages && linkWith({ [parameter]: page + 1 }),
    }),
  };
}

/**
 * Shows labelled values side by side, except those that are `false`, `null` or `undefined`.
 * @param {Record<string, Child>} values
 */
export function facts(values) {
  const shown = Object.entries(values).filter(([, value]) => value === 0 || value);
  const items = shown.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)));
  return h("dl", "facts", items);
}
