// The activity view: the top clients, the hottest keys, and the slow requests of all nodes.

import { readActivity } from "../../api/activity.js";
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
  const { redraw } = resource(content, {
    signal,
    pause: () => POLL_MS,
    load: () => readActivity(signal),
    render: ([top, slow]) => [
      missingNotice([...top.nodes, ...slow.nodes]),
      clientCard(top),
      hotKeyCard(top),
      slowCard(slow),
    ],
  });

  onParameters(signal, redraw);
  return [pageTitle("Activity"), content];
}

/** @param {Reports<unknown>["nodes"]} nodes */
function missingNotice(nodes) {
  const names = new Set(nodes.filter((node) => node.report === null).map((node) => node.name));
  if (names.size === 0) return null;

  const detail = "The tables omit nodes that do not respond.";
  const warning = notice("warning", `No report from ${list([...names])}`, h("p", {}, detail));
  return h("div", { "data-key": "missing" }, warning);
}
