// The activity view: the top clients, the hottest keys, and the slow requests of all nodes.

import { readActivity } from "../../api/activity.js";
import { failedWith } from "../../api/http.js";
import { button } from "../../components/controls.js";
import { notice } from "../../components/messages.js";
import { pageTitle } from "../../components/page.js";
import { resource } from "../../components/resource.js";
import { h } from "../../lib/dom.js";
import { list } from "../../lib/format.js";
import { onParameters } from "../../lib/route.js";
import { slowCard } from "./slow.js";
import { clientCard, hotKeyCard } from "./top.js";

/** @import { Reports } from "../../api/activity.js" */
/** @import { Context } from "../../lib/route.js" */

const POLL_MS = 2000;

/** @param {Context} context */
export function openActivity({ signal }) {
  const content = h("div", "activity");
  const { refresh, redraw } = resource(content, {
    signal,
    pause: () => POLL_MS,
    load: () => readActivity(signal),
    render: ([top, slow]) => [
      missingNotice([...top.nodes, ...slow.nodes]),
      clientCard(top),
      hotKeyCard(top),
      slowCard(slow),
    ],
    explain: (error) => failedWith(error, 404) && olderNodeNotice(() => refresh()),
  });

  onParameters(signal, redraw);
  return [pageTitle("Activity"), content];
}

/** @param {Reports<unknown>["nodes"]} nodes */
function missingNotice(nodes) {
  const names = new Set(nodes.filter((node) => node.report === null).map((node) => node.name));
  if (names.size === 0) return null;

  const detail = "The tables omit nodes that do not respond, or that run an older release.";
  const warning = notice("warning", `No report from ${list([...names])}`, h("p", {}, detail));
  return h("div", { "data-key": "missing" }, warning);
}

/**
 * @param {() => void} retry
 * @returns {HTMLElement}
 */
function olderNodeNotice(retry) {
  const advice = h("p", {}, "It runs an older release. Upgrade it, or use another node's console.");
  return notice("info", "This node does not report activity", advice, button("Try again", retry));
}
