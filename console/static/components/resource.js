// Loads something into an element, keeps it fresh, and shows its loading and error states.

import { ApiError, failedWith } from "../api/http.js";
import { h, patch } from "../lib/dom.js";
import { clock } from "../lib/format.js";
import { poll } from "../lib/poll.js";
import { button } from "./controls.js";
import { failure } from "./failure.js";
import { loadingState } from "./messages.js";

/** @import { Child } from "../lib/dom.js" */

/** The pause after a failure that may pass. */
const RETRY_MS = 3000;

/**
 * The pause before a read whose cost grows with the data: polling takes a twentieth of the time.
 * @param {number} tookMs
 */
export function sparingly(tookMs) {
  return Math.min(Math.max(20 * tookMs, 2000), 60_000);
}

/**
 * After a failure that may pass, the last result stays visible, and is marked as old.
 * @template T
 * @param {HTMLElement} element
 * @param {object} source
 * @param {AbortSignal} source.signal
 * @param {() => Promise<T>} source.load
 * @param {(result: T) => Child} source.render
 * @param {(tookMs: number) => number} [source.pause] Without it, only `refresh` loads again.
 * @param {(error: unknown) => Child} [source.offer] A further way out of an error.
 * @param {(error: unknown) => Child} [source.explain] Replaces the usual explanation of an error.
 */
export function resource(element, { signal, load, render, pause, offer, explain }) {
  /** @type {{result: T, time: number} | null} */
  let last = null;
  /** @type {{error: unknown} | null} */
  let failed = null;

  /** @param {unknown} error */
  function explanation(error) {
    const retry = !failedWith(error, 403) && button("Try again", () => refresh());
    const age = last && h("span", "muted", `Showing the state at ${clock(last.time)}.`);
    return explain?.(error) || failure(error, [retry, offer?.(error), age]);
  }

  function redraw() {
    if (signal.aborted || !(last || failed)) return;
    const state = { "data-key": "result", class: failed ? "result old" : "result" };
    patch(
      element,
      failed && h("div", { "data-key": "failure", class: "failure" }, explanation(failed.error)),
      last && h("div", state, render(last.result)),
    );
  }

  async function task() {
    const started = performance.now();
    try {
      last = { result: await load(), time: Date.now() };
      failed = null;
      redraw();
      return pause?.(performance.now() - started) ?? Infinity;
    } catch (error) {
      if (!(error instanceof ApiError)) reportError(error);
      const mayPass = error instanceof ApiError && error.retryable;
      if (!mayPass) last = null;
      failed = { error };
      redraw();
      return mayPass ? RETRY_MS : Infinity;
    }
  }

  patch(element, loadingState());
  const refresh = poll(task, signal);
  return { refresh, redraw };
}
