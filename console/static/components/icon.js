// Draws the console's icons. Each is one stroked path in a square of 16 units.

import { svg } from "../lib/dom.js";

const CIRCLE = "M8 1.75a6.25 6.25 0 1 0 0 12.5 6.25 6.25 0 0 0 0-12.5z";

const PATHS = {
  overview: "M1.5 8.5h3l2-5.5 3 10 2-4.5h3",
  activity: "M2.75 13.5v-4M6.25 13.5v-11M9.75 13.5v-6M13.25 13.5V5",
  shards: "M2 2h5v5H2zM9 2h5v5H9zM2 9h5v5H2zM9 9h5v5H9z",
  data: "M2.5 4c0-3 11-3 11 0s-11 3-11 0v8c0 3 11 3 11 0V4M2.5 8c0 3 11 3 11 0",
  locks: "M3 7h10v7H3zM5.25 7V4.75a2.75 2.75 0 0 1 5.5 0V7M8 9.75v1.5",
  operations: "M2 4.5h7M12 4.5h2M2 11.5h2M7 11.5h7M9 2.5h3v4H9zM4 9.5h3v4H4z",
  access: "M5 8a3 3 0 1 0 0 6 3 3 0 0 0 0-6zM7.2 8.8L13.5 2.5M11.5 4.5l2 2",
  account: "M8 2a2.75 2.75 0 1 0 0 5.5A2.75 2.75 0 0 0 8 2zM2.75 14c.5-5.25 10-5.25 10.5 0",
  theme: `${CIRCLE}M8 2v12M8 5h5M8 8h6M8 11h5`,
  keyboard: "M1.5 4h13v8.5h-13zM4.5 7h.01M7 7h.01M9 7h.01M11.5 7h.01M5.5 10h5",
  ok: `${CIRCLE}M5.25 8.25l2 2 3.5-4`,
  warning: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5h.01",
  error: `${CIRCLE}M5.75 5.75l4.5 4.5M10.25 5.75l-4.5 4.5`,
  info: `${CIRCLE}M8 7.5V11M8 5h.01`,
  folder: "M1.75 3.25h4.5l1.5 2h6.5v7.5H1.75z",
  row: "M3.5 1.75h5.5l3.5 3.5v9h-9zM9 1.75v3.5h3.5",
  add: "M8 3v10M3 8h10",
  refresh: "M13.25 9a5.4 5.4 0 1 1-1.1-4.5L13.5 6M13.5 2.5V6H10",
  back: "M10 3.5L5.5 8l4.5 4.5",
  leader: "M8 2l1.8 3.9 4.2.5-3.1 2.9.8 4.2L8 11.4l-3.7 2.1.8-4.2L2 6.4l4.2-.5z",
  follower: "M8 5a3 3 0 1 0 0 6 3 3 0 0 0 0-6z",
  learner: "M8 3.5L12.5 8 8 12.5 3.5 8z",
  down: "M4.5 4.5l7 7M11.5 4.5l-7 7",
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export function icon(name) {
  const attributes = { class: `icon icon-${name}`, viewBox: "0 0 16 16", "aria-hidden": "true" };
  return svg("svg", attributes, svg("path", { d: PATHS[name] }));
}
