// Lists the views, in the order of the navigation bar.

import { openAccess } from "./access/view.js";
import { openActivity } from "./activity/view.js";
import { openData } from "./data/view.js";
import { openLocks } from "./locks/view.js";
import { openOperations } from "./operations/view.js";
import { openOverview } from "./overview/view.js";
import { openShards } from "./shards/view.js";

/** @import { IconName } from "../components/icon.js" */
/** @import { Child } from "../lib/dom.js" */
/** @import { Context } from "../lib/route.js" */

/**
 * @typedef {object} View
 * @property {IconName} name Its name in URLs, and its icon.
 * @property {string} title
 * @property {string} shortcut The key that opens it, after `g`.
 * @property {(context: Context) => Child} open
 */

/** @type {View[]} */
export const VIEWS = [
  { name: "overview", title: "Overview", shortcut: "o", open: openOverview },
  { name: "activity", title: "Activity", shortcut: "t", open: openActivity },
  { name: "shards", title: "Shards", shortcut: "s", open: openShards },
  { name: "data", title: "Data", shortcut: "d", open: openData },
  { name: "locks", title: "Locks", shortcut: "l", open: openLocks },
  { name: "operations", title: "Operations", shortcut: "p", open: openOperations },
  { name: "access", title: "Access", shortcut: "a", open: openAccess },
];
