// Keeps what the console shows in the URL's fragment, so that every state has a link.
//
// A fragment looks like `#/data/COLLECTION?prefix=a/&key=a/b`. It is never sent to a server.

import { fromUrl, toQuery, toText } from "./bytes.js";

/** @import { Bytes } from "./bytes.js" */

/** @typedef {Record<string, Bytes | undefined>} Parameters */
/** @typedef {Record<string, Bytes | number | boolean | undefined>} Changes */
/** @typedef {{view: string, collection: string, parameters: Parameters}} Route */

/**
 * What a view gets when it opens. It stays open while only the parameters change.
 * @typedef {object} Context
 * @property {string} collection Empty if the route names none.
 * @property {AbortSignal} signal Aborts when the view closes.
 */

/** @returns {Route} */
export function current() {
  const [, view, collection = "", query = ""] =
    /^#\/([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/.exec(location.hash) ?? [];
  const pairs = [...query.matchAll(/([^&=]+)=([^&]*)/g)];
  return {
    view: view || "overview",
    collection: toText(fromUrl(collection)) ?? "",
    parameters: Object.fromEntries(pairs.map(([, name, value = ""]) => [name, fromUrl(value)])),
  };
}

/**
 * @param {string} view
 * @param {string} [collection]
 * @param {Changes} [parameters]
 */
export function link(view, collection = "", parameters = {}) {
  return `#/${view}${collection && `/${encodeURIComponent(collection)}`}${toQuery(parameters)}`;
}

/**
 * Returns a link to the current view with some parameters changed.
 * @param {Changes} changes
 */
export function linkWith(changes) {
  const { view, collection, parameters } = current();
  return link(view, collection, { ...parameters, ...changes });
}

/**
 * Changes parameters at once, without adding an entry to the browser's history.
 * @param {Changes} changes
 */
export function amend(changes) {
  history.replaceState(null, "", linkWith(changes));
  dispatchEvent(new HashChangeEvent("hashchange"));
}

/**
 * Calls `listener` with the parameters now, and whenever they change while the view is open.
 * @param {AbortSignal} signal
 * @param {(parameters: Parameters) => void} listener
 */
export function onParameters(signal, listener) {
  addEventListener("hashchange", () => listener(current().parameters), { signal });
  listener(current().parameters);
}
