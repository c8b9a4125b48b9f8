// The access view: the roles, and the tokens, users and certificates that have them.

import { mayHaveAuth, readAccess } from "../../api/auth.js";
import { button } from "../../components/controls.js";
import { emptyState, prose } from "../../components/messages.js";
import { filterText, nameFilter } from "../../components/name-filter.js";
import { card, pageOf, pageTitle } from "../../components/page.js";
import { resource } from "../../components/resource.js";
import { h } from "../../lib/dom.js";
import { onParameters } from "../../lib/route.js";
import { certificateTable, roleTable, tokenTable, userTable } from "./tables.js";

/** @import { Access } from "../../api/auth.js" */
/** @import { Context } from "../../lib/route.js" */

/** Each list keeps its page in the parameter that has its name. */
const FIRST_PAGES = { roles: false, tokens: false, users: false, certificates: false };

/** @param {Context} context */
export function openAccess({ signal }) {
  const content = h("div");
  const { refresh, redraw } = resource(content, {
    signal,
    load: async () => (await mayHaveAuth()) && readAccess(signal),
    render: (access) => {
      if (access) return cards(access);
      const advice = prose("Enable it with `rdbctl auth enable` to create roles and tokens.");
      return h("div", "card", emptyState("Access control is off", advice));
    },
  });
  const filter = nameFilter("Filter by name or role", FIRST_PAGES, signal);
  onParameters(signal, redraw);
  return [pageTitle("Access", filter, button("Refresh", refresh, { icon: "refresh" })), content];
}

/** @param {Access} access */
function cards({ roles, tokens, users, certs }) {
  return [
    listCard("Role", roles, roleTable),
    listCard("Token", tokens, tokenTable),
    users.length > 0 && listCard("User", users, userTable),
    certs.length > 0 && listCard("Certificate", certs, certificateTable),
  ];
}

/**
 * @template {{name: string, role?: string}} Item
 * @param {string} kind
 * @param {Item[]} all
 * @param {(items: Item[]) => HTMLElement} tableOf
 */
function listCard(kind, all, tableOf) {
  const noun = kind.toLowerCase();
  const id = `${noun}s`;
  const wanted = filterText().toLowerCase();
  const matches = all
    .filter(({ name, role = "" }) => `${name} ${role}`.toLowerCase().includes(wanted))
    .sort((a, b) => a.name.localeCompare(b.name));
  const { items, footer } = pageOf(matches, noun, id);
  return card({ id, title: `${kind}s` }, items.length > 0 && tableOf(items), footer);
}
