// Shows the cluster's health in one sentence, and its problems with their remedies.

import { icon } from "../../components/icon.js";
import { prose } from "../../components/messages.js";
import { card, facts } from "../../components/page.js";
import { h } from "../../lib/dom.js";
import { count, list, sentence } from "../../lib/format.js";

/** @import { Health } from "../../api/cluster.js" */

/** Further entries are folded, so that they do not push the rest of the view away. */
const ENTRIES_UNFOLDED = 5;

/** @param {Health} health */
export function healthBanner(health) {
  const { nodes, groups, problems, spare } = health;
  const isDown = spare === null || nodes.every((node) => node.ready === false);
  const tone = isDown ? "error" : problems.length > 0 ? "warning" : "ok";
  const source = `As ${health.node} sees it. Cluster ${health.cluster_id || "not formed yet"}.`;
  return h(
    "section",
    { id: "health", "data-key": "health", class: `card health ${tone}` },
    icon(tone),
    h(
      "div",
      "verdict",
      h("h2", { "aria-live": "polite" }, sentence(health.summary)),
      bringBack(health),
      h("p", "muted", source),
    ),
    facts({
      "Nodes up": `${nodes.filter((node) => node.reachable).length} of ${nodes.length}`,
      "Data groups": groups.filter((group) => group.gid !== 0).length,
    }),
  );
}

/** @param {Health} health */
function bringBack({ bring_back: names }) {
  if (names.length === 0) return null;
  const why = " Each group needs more than half of its voters.";
  return h("p", { id: "bring-back" }, h("strong", {}, `Bring back ${list(names)}.`), why);
}

/** @param {Health} health */
export function problemList({ problems, notices }) {
  if (problems.length + notices.length === 0) return null;
  // Each of 64 groups may report the same thing, so problems with one remedy share an entry.
  const byRemedy = Map.groupBy(problems, (problem) => problem.hint);
  const entries = [
    ...[...byRemedy].map(([remedy, alike]) =>
      entry(
        "warning",
        alike.map((it) => it.what),
        remedy,
      ),
    ),
    ...notices.map((notice) => entry("info", [notice.message])),
  ];
  const folded = entries.splice(ENTRIES_UNFOLDED);
  const summary = h("summary", {}, `${folded.length} more`);
  return card(
    { id: "problems", title: problems.length > 0 ? "Problems" : "Notices" },
    h("ul", "problems", entries),
    folded.length > 0 && h("details", {}, summary, h("ul", "problems", folded)),
  );
}

/**
 * @param {"warning" | "info"} tone
 * @param {string[]} findings
 * @param {string} [remedy]
 */
function entry(tone, findings, remedy) {
  const [first, ...others] = findings.map((text) => h("div", "what", prose(text)));
  const summary = h("summary", {}, count(others.length, "more problem"), " with this remedy");
  const text = [
    first,
    remedy && h("p", {}, prose(sentence(remedy))),
    others.length > 0 && h("details", {}, summary, others),
  ];
  return h("li", tone, icon(tone), h("div", {}, text));
}
