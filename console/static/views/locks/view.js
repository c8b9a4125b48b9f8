// The locks view: the locks and leases of one ordered collection.

import { listCollections } from "../../api/collections.js";
import { emptyState, prose } from "../../components/messages.js";
import { pageTitle } from "../../components/page.js";
import { resource } from "../../components/resource.js";
import { h } from "../../lib/dom.js";
import { link } from "../../lib/route.js";
import { leaseCards } from "./leases.js";
import { lockCard } from "./locks.js";

/** @import { Context } from "../../lib/route.js" */

/** @param {Context} context */
export function openLocks(context) {
  const { collection, signal } = context;
  const picker = h("div");

  async function load() {
    const all = await listCollections(signal);
    const names = all.filter((it) => it.layout === "ordered").map((it) => it.name);
    if (collection === "" && names[0] !== undefined && !signal.aborted) {
      location.replace(link("locks", names[0]));
    }
    return names;
  }

  if (collection === "") {
    const advice = "Leases and locks live in ordered collections. `rdbctl lock` takes a lock.";
    const empty = () => h("div", "card", emptyState("No ordered collections", prose(advice)));
    resource(picker, { signal, load, render: (names) => names.length === 0 && empty() });
    return [pageTitle("Locks and leases"), picker];
  }
  // The cards explain the same error.
  resource(picker, { signal, load, render: (all) => choice(all, collection), explain: () => [] });
  return [pageTitle("Locks and leases", picker), lockCard(context), leaseCards(context)];
}

/**
 * @param {string[]} names
 * @param {string} chosen
 */
function choice(names, chosen) {
  const all = names.includes(chosen) ? names : [chosen, ...names];
  const options = all.map((value) => h("option", { value, selected: value === chosen }, value));
  const select = h("select", { name: "collection" }, options);
  select.addEventListener("change", () => {
    location.hash = link("locks", select.value);
  });
  return h("label", "inline-field", "Collection", select);
}
