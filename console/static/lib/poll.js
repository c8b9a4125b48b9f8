// Repeats a task while its view is open and the tab is visible.

/**
 * Runs `task` now, and again after the number of milliseconds that it returns. `Infinity` waits
 * for a refresh. Runs never overlap, and none starts in a hidden tab.
 * @param {() => Promise<number>} task It must not throw.
 * @param {AbortSignal} signal Ends the polling.
 * @returns {() => void} Refreshes: runs the task as soon as possible.
 */
export function poll(task, signal) {
  let timer = 0;
  let running = false;
  let due = false;

  async function runIfDue() {
    if (!due || running || document.hidden || signal.aborted) return;
    clearTimeout(timer);
    due = false;
    running = true;
    const pause = await task();
    running = false;
    if (Number.isFinite(pause)) timer = setTimeout(refresh, pause);
    void runIfDue();
  }

  function refresh() {
    due = true;
    void runIfDue();
  }

  document.addEventListener("visibilitychange", runIfDue, { signal });
  refresh();
  return refresh;
}

/**
 * Returns a function that starts a new piece of work: it aborts the signal that it returned
 * before, and returns a new one. All of them end with `parent`.
 * @param {AbortSignal} parent
 */
export function latestOnly(parent) {
  let current = new AbortController();
  return () => {
    current.abort();
    current = new AbortController();
    return AbortSignal.any([parent, current.signal]);
  };
}
