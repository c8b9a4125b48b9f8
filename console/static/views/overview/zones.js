// Shows each zone, and whether the cluster would survive its loss.

import { badge } from "../../components/messages.js";
import { card, table } from "../../components/page.js";
import { h } from "../../lib/dom.js";
import { groupName, list, NONE } from "../../lib/format.js";

/** @import { Health } from "../../api/cluster.js" */

/** @param {Health} health */
export function zoneList({ zones, settings }) {
  if (!zones) return null;
  return card(
    { id: "zones", title: "Zones" },
    table(zones, (zone) => zone.name, [
      {
        title: "Zone",
        cell: ({ name }) =>
          h(
            "div",
            {},
            h("strong", {}, name),
            " ",
            name === settings?.leader_zone && badge("leader zone"),
          ),
      },
      {
        title: "Safe to lose",
        cell: (zone) => (zone.survives_loss ? badge("yes", "ok") : badge("no", "warning")),
      },
      {
        title: "Needed for a majority by",
        cell: (zone) => list(zone.groups_at_risk.map(groupName)) || NONE,
      },
      { title: "Nodes", class: "number wide", cell: (zone) => zone.nodes },
      { title: "Leaders", class: "number wide", cell: (zone) => zone.leaders },
    ]),
  );
}
