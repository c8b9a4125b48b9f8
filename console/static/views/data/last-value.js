// Finds the last value of a deleted row and opens it, or says where else to look.

import { describe } from "../../api/collections.js";
import { beforeDeletion } from "../../api/history.js";
import { openDialog } from "../../components/dialog.js";
import { notice, prose } from "../../components/messages.js";
import { resource } from "../../components/resource.js";
import { h } from "../../lib/dom.js";
import { linkWith } from "../../lib/route.js";
import { WITHOUT_HISTORY } from "./history.js";

/** @import { Bytes } from "../../lib/bytes.js" */

const FROM_HISTORY = [
  "To look further, list the key's revisions, and undo the one that deleted it:",
  "`rdbctl history COLLECTION KEY`",
  "`rdbctl undo COLLECTION KEY --revision N`",
];
const FROM_BACKUP = [
  "If a backup has the row, restore it from there:",
  "`rdbctl collections restore COLLECTION --from BACKUP --prefix KEY --missing`",
  "KEY also selects longer keys that start with it, so try `--dry-run` first.",
];

/**
 * @param {string} collection
 * @param {Bytes} key
 */
export function findLastValue(collection, key) {
  const body = h("div");
  const { signal, close } = openDialog({ title: "Find the last value", body });
  addEventListener("hashchange", close, { signal });

  async function load() {
    const description = await describe(collection, signal);
    if (description === null) {
      return ["The search needs `read` on the whole collection", "Ask an administrator."];
    }
    if (description.layout === "hashed") {
      return ["A hashed collection cannot be read at a past revision", ...FROM_BACKUP];
    }
    const revision = await beforeDeletion(collection, key, description, signal);
    if (revision === null) {
      return ["The search found no last value", ...FROM_HISTORY, ...FROM_BACKUP];
    }
    location.hash = linkWith({ ...WITHOUT_HISTORY, revision });
    return [];
  }

  resource(body, {
    signal,
    load,
    render: ([reason, ...steps]) => {
      const advice = steps.map((step) => h("p", {}, prose(step)));
      return reason && notice("info", prose(reason), advice);
    },
  });
}
