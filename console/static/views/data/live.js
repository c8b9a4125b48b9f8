// The switch that follows changes with a watch.
//
// A watch without a cursor turns a hashed collection's history on if the user may do that, and
// history makes writes more expensive. So each such watch is preceded by a check, and a question.

import { describe, enableHistory } from "../../api/collections.js";
import { failedWith } from "../../api/http.js";
import { follow } from "../../api/watch.js";
import { openDialog } from "../../components/dialog.js";
import { failure, writeFailure } from "../../components/failure.js";
import { prose } from "../../components/messages.js";
import { h, patch } from "../../lib/dom.js";
import { latestOnly, poll } from "../../lib/poll.js";
import { amend, current, onParameters } from "../../lib/route.js";

/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Context } from "../../lib/route.js" */

/** @typedef {(hasChanged: (key: Bytes) => boolean) => void} Listener */

/** However busy the collection is, the view is read again at most this often. */
const REFRESH_MS = 1000;

/**
 * @param {Context} context
 * @param {Listener} onChange
 */
export function liveSwitch({ collection, signal }, onChange) {
  const input = h("input", { type: "checkbox", role: "switch", name: "live" });
  const [label, problem] = [h("span", { role: "status" }, "Live"), h("div")];
  const nextWatch = latestOnly(signal);
  const changes = throttled(onChange, signal);
  /** @type {Bytes | null} */
  let watched = null;

  /** @type {(prefix: Bytes, watchSignal: AbortSignal) => Promise<void>} */
  async function watch(prefix, watchSignal) {
    /** @param {boolean} connected */
    const onConnected = (connected) => {
      patch(label, connected ? "Live" : "Reconnecting");
      label.classList.toggle("connected", connected);
      if (connected) changes.all();
    };
    try {
      patch(problem);
      if (!(await mayWatch(collection, watchSignal))) return switchOff(watchSignal);
      await follow(
        { collection, prefix, signal: watchSignal },
        { onKeys: changes.of, onConnected },
      );
    } catch (error) {
      if (watchSignal.aborted) return;
      if (failedWith(error, "compacted")) return watch(prefix, watchSignal);
      // The list of keys asks for a token.
      if (!failedWith(error, 401)) patch(problem, failure(error, adviceFor(error)));
      switchOff(watchSignal);
      changes.all();
    }
  }

  function update() {
    const { live, prefix = "" } = current().parameters;
    input.checked = Boolean(live);
    const wanted = live && !document.hidden ? prefix : null;
    if (wanted === watched) return;
    watched = wanted;
    const watchSignal = nextWatch();
    patch(label, "Live");
    label.classList.remove("connected");
    if (wanted !== null) void watch(wanted, watchSignal);
  }

  input.addEventListener("change", () => amend({ live: input.checked }));
  document.addEventListener("visibilitychange", update, { signal });
  onParameters(signal, update);
  return { control: h("label", "switch", input, label), problem };
}

/** @param {AbortSignal} watch It has aborted if another watch or view has taken over. */
function switchOff(watch) {
  if (!watch.aborted) amend({ live: false });
}

/**
 * Collects changes, and reports them at most once in `REFRESH_MS`.
 * @param {Listener} onChange
 * @param {AbortSignal} signal
 */
function throttled(onChange, signal) {
  let keys = new Set();
  let everything = false;
  const report = poll(async () => {
    const [changed, all] = [keys, everything];
    [keys, everything] = [new Set(), false];
    if (all || changed.size > 0) {
      onChange((key) => all || changed.has(key));
      await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
    }
    return Infinity;
  }, signal);
  return {
    /** @param {Bytes[]} changed */
    of(changed) {
      for (const key of changed) keys.add(key);
      report();
    },
    all() {
      everything = true;
      report();
    },
  };
}

/**
 * Returns whether a watch leaves the history as it is, or the user has turned it on.
 * @param {string} collection
 * @param {AbortSignal} signal
 * @returns {Promise<boolean>}
 */
async function mayWatch(collection, signal) {
  // A user who may not describe the collection may not turn its history on either.
  const description = await describe(collection, signal);
  if (description?.history !== null) return true;
  const cost =
    "Live updates need the collection's history, which is off. With history, every write " +
    "stores two more records, and so becomes more expensive.";
  const undo =
    "It stays on for all clients until you run `rdbctl collections set NAME --history off`.";
  const enable = enableHistory(collection);
  return new Promise((resolve) => {
    const run = () => enable().then(() => resolve(true));
    const dialog = openDialog({
      title: "Turn on history?",
      body: [h("p", {}, cost), h("p", {}, prose(undo))],
      action: { text: "Turn on history", run, explain: writeFailure },
    });
    dialog.signal.addEventListener("abort", () => resolve(false));
    signal.addEventListener("abort", dialog.close);
  });
}

/** @param {unknown} error */
function adviceFor(error) {
  const forbidden = " To follow a part of the collection, open a prefix that you may read.";
  return h("span", "muted", "Live updates are off.", failedWith(error, 403) && forbidden);
}
