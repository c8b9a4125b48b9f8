// Sends requests to the node that served the page, and turns failures into `ApiError`s.

import { fromArray, toHex, toQuery } from "../lib/bytes.js";
import { parse } from "../lib/json.js";
import { session, token } from "./session.js";

/** @import { Changes } from "../lib/route.js" */

/**
 * @typedef {object} Request
 * @property {string} path
 * @property {string} [method]
 * @property {Changes} [query]
 * @property {Record<string, string>} [headers]
 * @property {BodyInit} [body]
 * @property {AbortSignal} [signal]
 * @property {number} [timeoutMs] For the whole response; `Infinity` for a stream.
 * @property {number} [tolerated] An error status whose response is returned like a success.
 */

/** Longer than any request may take on a node or in the proxy. */
const TIMEOUT_MS = 35_000;

/** A failed request. */
export class ApiError extends Error {
  /**
   * @param {string} code One of rdb's error codes, or `unreachable` if no response arrived.
   * @param {string} message
   * @param {{status?: number, retryable?: boolean, unknown?: boolean}} [details]
   */
  constructor(code, message, { status = 0, retryable = false, unknown = false } = {}) {
    super(message);
    this.code = code;
    this.status = status;
    this.retryable = retryable;
    /** Whether a write may have taken effect. */
    this.unknown = unknown;
  }

  /**
   * @param {unknown} problem An RFC 9457 problem, or anything else that a proxy may send.
   * @param {number} [fallback] The status, if the problem has none.
   */
  static of(problem, fallback = 0) {
    const { code, detail, applied, retryable, status = fallback } = Object(problem);
    return new ApiError(code ?? "unexpected", detail ?? `the response has status ${status}`, {
      status,
      retryable: retryable ?? status >= 500,
      unknown: applied !== "no",
    });
  }
}

/**
 * Whether `error` is a failed request with one of these codes or statuses.
 * @param {unknown} error
 * @param {(string | number)[]} kinds
 */
export function failedWith(error, ...kinds) {
  return error instanceof ApiError && (kinds.includes(error.code) || kinds.includes(error.status));
}

/**
 * Awaits a part of an exchange, and reports a broken connection as an `ApiError`.
 * @template T
 * @param {Promise<T>} transfer
 */
export function connected(transfer) {
  return transfer.catch(() => {
    const details = { retryable: true, unknown: true };
    throw new ApiError("unreachable", `no response from ${location.host}`, details);
  });
}

/**
 * Returns the response if it is a success, and throws an `ApiError` otherwise.
 * @param {Request} request
 */
export async function send(request) {
  const { path, query = {}, headers, signal, timeoutMs = TIMEOUT_MS, tolerated, ...rest } = request;
  const secret = token();
  const signals = [signal, timeoutMs < Infinity ? AbortSignal.timeout(timeoutMs) : undefined];
  const response = await connected(
    fetch(path + toQuery(query), {
      ...rest,
      cache: "no-store",
      signal: AbortSignal.any(signals.filter((it) => it !== undefined)),
      headers: {
        Accept: "application/json, application/problem+json",
        ...(secret !== null && { Authorization: `Bearer ${secret}` }),
        ...headers,
      },
    }),
  );
  if (response.ok || response.status === tolerated) return response;
  if (response.status === 401) session.dispatchEvent(new Event("rejected"));
  throw ApiError.of(await response.json().catch(() => null), response.status);
}

/**
 * Sends a request, and parses its response. The caller's return type describes it.
 * @template T
 * @param {Request} request
 */
export async function json(request) {
  const response = await send(request);
  return /** @type {T} */ (parse(await connected(response.text())));
}

/**
 * Returns a function that sends a write, and may be called again after a failure: the cluster
 * applies the write at most once. After an unknown outcome, later failures are unknown too,
 * unless they are the write's result.
 * @param {Request} request
 */
export function once(request) {
  const key = toHex(fromArray(crypto.getRandomValues(new Uint8Array(16))), "");
  const headers = { ...request.headers, "Idempotency-Key": key };
  let inDoubt = false;
  return async () => {
    try {
      return await send({ ...request, headers });
    } catch (error) {
      if (error instanceof ApiError && !failedWith(error, "mismatch", "not_found")) {
        inDoubt ||= error.unknown;
        error.unknown = inDoubt;
      }
      throw error;
    }
  };
}

/**
 * Returns the path of a collection under `/v1/{api}`.
 * @param {string} api
 * @param {string} collection
 */
export function pathOf(api, collection) {
  if (collection === "." || collection === "..") {
    const message = `a browser removes "${collection}" from URLs; use \`rdbctl\` instead`;
    throw new ApiError("bad_request", message);
  }
  return `/v1/${api}/${encodeURIComponent(collection)}`;
}
