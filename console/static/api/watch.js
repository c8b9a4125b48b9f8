// Streams the keys that change in a collection. It uses `fetch`, because an `EventSource` cannot
// send a token.

import { fromJson } from "../lib/bytes.js";
import { parse } from "../lib/json.js";
import { ApiError, connected, pathOf, send } from "./http.js";

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Integer } from "../lib/json.js" */

/**
 * @typedef {object} Change
 * @property {"put" | "delete"} type
 * @property {string} key
 * @property {string} [value]
 * @property {string} encoding
 * @property {Integer} version
 * @property {number} [time_ms]
 * @property {string} [author]
 */

/**
 * @typedef {object} Message
 * @property {string} cursor
 * @property {Change[]} events
 * @property {object} [error] The problem that ends the stream, in place of the other fields.
 */

/** A node reports progress every 5 s, so a connection that is silent for this long is dead. */
const SILENCE_MAX_MS = 20_000;
const RECONNECT_MS = 1000;

/**
 * Follows a prefix from now on, and resumes at its cursor after a failure that may pass. It
 * returns when `signal` aborts, and throws any other error, such as `compacted`.
 * @param {{collection: string, prefix: Bytes, signal: AbortSignal}} watch
 * @param {{onKeys: (keys: Bytes[]) => void, onConnected: (connected: boolean) => void}} listener
 */
export async function follow({ collection, prefix, signal }, { onKeys, onConnected }) {
  let cursor = "";
  while (!signal.aborted) {
    try {
      let first = true;
      for await (const message of messages(collection, { prefix, cursor }, signal)) {
        if (message.error) throw ApiError.of(message.error);
        if (first) onConnected(true);
        first = false;
        cursor = message.cursor;
        onKeys(message.events.map((event) => fromJson(event.key, event.encoding)));
      }
    } catch (error) {
      if (!(error instanceof ApiError && error.retryable)) throw error;
    }
    if (signal.aborted) return;
    onConnected(false);
    await new Promise((resolve) => setTimeout(resolve, RECONNECT_MS));
  }
}

/**
 * Waits for the first changes of a key after a revision, and returns them with times and authors.
 * @param {string} collection
 * @param {{key: Bytes, cursor: string}} start
 * @param {AbortSignal} signal
 * @returns {Promise<Change[]>}
 */
export async function nextChanges(collection, start, signal) {
  const query = { ...start, times: "true", authors: "true" };
  for await (const message of messages(collection, query, signal)) {
    if (message.error) throw ApiError.of(message.error);
    if (message.events.length > 0) return message.events;
  }
  return [];
}

/**
 * Yields the changes of a key after a revision, at least up to the revision `end`.
 * @param {string} collection
 * @param {{key: Bytes, cursor: string}} start
 * @param {bigint} end
 * @param {AbortSignal} signal
 */
export async function* changesUntil(collection, start, end, signal) {
  for await (const message of messages(collection, start, signal)) {
    if (message.error) throw ApiError.of(message.error);
    yield* message.events;
    if (BigInt(message.cursor) >= end) return;
  }
  throw new ApiError("unreachable", "the watch ended early", { retryable: true });
}

/**
 * @param {string} collection
 * @param {{prefix?: Bytes, key?: Bytes, cursor: string, times?: string, authors?: string}} range
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<Message>}
 */
async function* messages(collection, range, signal) {
  const connection = new AbortController();
  const closeIfSilent = () => setTimeout(() => connection.abort(), SILENCE_MAX_MS);
  let timer = closeIfSilent();
  try {
    const { body } = await send({
      path: pathOf("watch", collection),
      query: { ...range, format: "ndjson" },
      signal: AbortSignal.any([signal, connection.signal]),
      timeoutMs: Infinity,
    });
    const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
    let partial = "";
    while (reader) {
      const { value, done } = await connected(reader.read());
      if (done) return;
      clearTimeout(timer);
      timer = closeIfSilent();
      const lines = value.split("\n");
      lines[0] = partial + lines[0];
      partial = lines.pop() ?? "";
      for (const line of lines.filter(Boolean)) yield/** @type {Message} */ (parse(line));
    }
  } finally {
    clearTimeout(timer);
    connection.abort();
  }
}
