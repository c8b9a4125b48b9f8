// Draws the live charts of requests, latency, errors and disk.

import { h, patch, svg } from "../../lib/dom.js";
import { clock, duration, NONE, number } from "../../lib/format.js";

/** @import { Sample } from "./samples.js" */

/**
 * @typedef {object} Chart
 * @property {Exclude<keyof Sample, "time">} measure
 * @property {string} title
 * @property {(value: number) => string} format
 * @property {(highest: number) => number} top Returns the end of the vertical axis.
 * @property {string} [topMeans] Explains the end of the vertical axis.
 */

/** @param {number} value */
const perSecond = (value) => `${number(value)}/s`;

/** @param {number} ms */
const latency = (ms) => (ms < 1000 ? `${number(ms)} ms` : `${number(ms / 1000)} s`);

/** @param {number} share */
const percent = (share) => (share < 0.1 ? "<0.1%" : `${number(Math.round(share * 10) / 10)}%`);

/** @param {number} highest */
function decimalTop(highest) {
  const power = 10 ** Math.floor(Math.log10(Math.max(highest, 1)));
  return power * ([1, 2, 5].find((step) => step * power >= highest) ?? 10);
}

/** @type {Chart[]} */
const CHARTS = [
  { measure: "requests", title: "Requests", format: perSecond, top: decimalTop },
  { measure: "p99", title: "Latency, p99", format: latency, top: decimalTop },
  { measure: "errors", title: "Errors", format: perSecond, top: decimalTop },
  {
    measure: "disk",
    title: "Disk, fullest node",
    format: percent,
    top: () => 100,
    topMeans: "data + free",
  },
];

/** The time axis starts with this length, and grows with the samples. */
const SPAN_MIN_MS = 30_000;

/** @param {Sample[]} samples */
export function charts(samples) {
  const figures = CHARTS.map((it) => chart(it, samples));
  return h("div", { class: "charts", "data-key": "charts" }, figures);
}

/**
 * @param {Chart} chart
 * @param {Sample[]} samples
 */
function chart({ measure, title, format, top: topOf, topMeans }, samples) {
  const end = samples.at(-1)?.time ?? 0;
  const span = Math.max(end - (samples[0]?.time ?? 0), SPAN_MIN_MS);
  const top = topOf(Math.max(0, ...samples.map((it) => it[measure] ?? 0)));
  const points = samples.map(({ time, [measure]: value }) => ({
    x: 100 - (100 * (end - time)) / span,
    y: value === null ? null : 100 - (100 * value) / top,
    time,
    text: value === null ? NONE : format(value),
  }));
  const latest = points.at(-1)?.text;

  /** @param {PointerEvent} event Shows the sample under the pointer, or else the latest. */
  function readOut({ currentTarget: plot, clientX, type }) {
    if (!(plot instanceof Element)) return;
    const { left, width } = plot.getBoundingClientRect();
    const x = (100 * (clientX - left)) / width;
    const point = type === "pointermove" && points.find((it) => it.x >= x);
    const reading = plot.parentElement?.querySelector(".reading");
    if (reading) patch(reading, point ? [point.text, h("small", {}, clock(point.time))] : latest);
  }

  const plot = svg(
    "svg",
    { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" },
    svg("path", { class: "rules", d: "M0 0H100M0 50H100M0 100H100" }),
    curves(points),
  );
  return h(
    "figure",
    { class: "card chart", id: `chart-${measure}` },
    h("figcaption", {}, title),
    h("div", "reading", latest),
    h("small", "top", format(top), topMeans && ` = ${topMeans}`),
    h("div", { class: "plot", onpointermove: readOut, onpointerleave: readOut }, plot),
    h("div", "axis", h("small", {}, `${duration(span)} ago`), h("small", {}, "now")),
  );
}

/**
 * Draws a line with the area below it, and leaves a gap at each unknown value.
 * @param {{x: number, y: number | null}[]} points
 */
function curves(points) {
  let [line, area] = ["", ""];
  for (const [at, { x, y }] of points.entries()) {
    if (y === null) continue;
    const starts = (points[at - 1]?.y ?? null) === null;
    const ends = (points[at + 1]?.y ?? null) === null;
    line += `${starts ? `M${x} ${y}` : ""}L${x} ${y}`;
    area += `${starts ? `M${x} 100` : ""}L${x} ${y}${ends ? "V100z" : ""}`;
  }
  return [svg("path", { class: "area", d: area }), svg("path", { class: "line", d: line })];
}
