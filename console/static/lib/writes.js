// Tells the open view that a dialog has written rows, or has found them changed.
//
// A dialog can outlive the view that opened it, because signing in opens the view again.

const writes = new EventTarget();

export function announceWrite() {
  writes.dispatchEvent(new Event("write"));
}

/**
 * @param {AbortSignal} signal
 * @param {() => void} listener
 */
export function onWrite(signal, listener) {
  writes.addEventListener("write", listener, { signal });
}
