// Explains a failed request, and offers the next step.

import { ApiError, failedWith } from "../api/http.js";
import { token } from "../api/session.js";
import { h } from "../lib/dom.js";
import { sentence } from "../lib/format.js";
import { link } from "../lib/route.js";
import { button } from "./controls.js";
import { notice, prose } from "./messages.js";
import { signIn } from "./sign-in.js";

/** @import { Child } from "../lib/dom.js" */

/**
 * Whether the request failed because a group has no leader or no majority.
 * @param {unknown} error
 */
export function isUnavailable(error) {
  return failedWith(error, "no_leader", "timeout");
}

/**
 * @param {unknown} error
 * @param {Child} [extra] More text or buttons.
 */
export function failure(error, extra) {
  const detail = h("p", {}, prose(sentence(error instanceof Error ? error.message : `${error}`)));
  if (failedWith(error, 401)) {
    const title = token() === null ? "Sign in to continue" : "Your token is no longer valid";
    return notice("info", title, detail, button("Sign in", signIn, { kind: "primary" }));
  }
  if (failedWith(error, "forbidden")) {
    const advice = "The console has only the permissions of your role. An administrator can add";
    return notice(
      "warning",
      "You do not have permission",
      detail,
      h("p", {}, prose(`${advice} one with \`rdbctl auth role put\`.`)),
      h("div", "actions", button("Use another token", signIn), extra),
    );
  }
  const overview = h("a", { href: link("overview") }, "overview");
  const advice = isUnavailable(error) && h("p", {}, "The ", overview, " shows what is wrong.");
  return notice("error", titleOf(error), detail, advice, extra && h("div", "actions", extra));
}

/** @param {unknown} error */
function titleOf(error) {
  if (isUnavailable(error)) return "The cluster cannot serve this now";
  if (failedWith(error, "unreachable", "no_node")) return "The node does not respond";
  if (failedWith(error, "change_refused")) return "The cluster refuses this change";
  if (failedWith(error, 404)) return "Not found";
  return error instanceof ApiError ? "The request failed" : "That did not work";
}

/**
 * Like `failure`, for a write that was prepared with `once`.
 * @param {unknown} error
 */
export function writeFailure(error) {
  if (!(error instanceof ApiError && error.unknown)) return failure(error);
  return [
    notice(
      "warning",
      "The outcome is unknown",
      h("p", {}, prose(sentence(error.message))),
      h(
        "p",
        {},
        "The change may have been made. Submit it again to find out: it applies only once.",
      ),
    ),
    failedWith(error, 401, 403) && failure(error),
  ];
}
