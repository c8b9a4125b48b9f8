// The tables of roles, tokens, users and certificates.

import { badge } from "../../components/messages.js";
import { collectionName, keyName } from "../../components/name.js";
import { table } from "../../components/page.js";
import { fromText } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { count, list, NONE, size, utcMinute } from "../../lib/format.js";

/** @import { Certificate, Role, Rule, Token, User } from "../../api/auth.js" */
/** @import { Column } from "../../components/page.js" */

/** @type {Column<{name: string}>} */
const NAME = { title: "Name", cell: ({ name }) => h("strong", {}, name) };

/** @type {Column<{role: string}>} */
const ROLE = { title: "Role", cell: ({ role }) => role };

/** @param {Role[]} roles */
export function roleTable(roles) {
  return table(roles, (role) => role.name, [
    NAME,
    {
      title: "Permissions",
      cell: ({ rules }) => (rules.length > 0 ? rules.map(ruleLine) : "none"),
    },
    { title: "Limits per principal and node", class: "wide", cell: limitList },
  ]);
}

/** @param {Rule} rule */
function ruleLine({ collection, prefix, allow }) {
  const place = collection === "*" ? "all collections" : collectionName(collection);
  return h("div", {}, list(allow), " on ", place, prefix && [" under ", keyName(fromText(prefix))]);
}

/** @param {Role} role */
function limitList({ limits }) {
  const parts = [
    limits.requests_per_second && `${count(limits.requests_per_second, "request")}/s`,
    limits.bytes_per_second && `${size(limits.bytes_per_second)}/s`,
    limits.queue_percent && `${limits.queue_percent}% of each queue`,
  ];
  return parts.filter(Boolean).join(", ") || NONE;
}

/** @param {Token[]} tokens */
export function tokenTable(tokens) {
  return table(tokens, (token) => token.id, [
    NAME,
    ROLE,
    { title: "Id", class: "wide", cell: (token) => h("span", "name id", token.id) },
    { title: "Created (UTC)", class: "time wide", cell: (token) => utcMinute(token.created_ms) },
    { title: "Last used (UTC)", class: "time wide", cell: lastUse },
    { title: "Expires (UTC)", class: "time", cell: expiry },
  ]);
}

/** @param {Token} token */
function lastUse({ last_used_ms: time }) {
  return time === null ? "never" : utcMinute(time);
}

/** @param {Token} token */
function expiry({ expires_ms: time }) {
  if (time === null) return "never";
  return [utcMinute(time), time <= Date.now() && [" ", badge("expired", "warning")]];
}

/** @param {User[]} users */
export function userTable(users) {
  return table(users, (user) => user.name, [
    NAME,
    ROLE,
    { title: "Password set (UTC)", class: "time", cell: (user) => utcMinute(user.password_set_ms) },
  ]);
}

/** @param {Certificate[]} certificates */
export function certificateTable(certificates) {
  return table(certificates, ({ name }) => name, [
    NAME,
    ROLE,
    { title: "Since (UTC)", class: "time", cell: (certificate) => utcMinute(certificate.since_ms) },
  ]);
}
