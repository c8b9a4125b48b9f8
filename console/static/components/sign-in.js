// Asks for a token, and checks it before it is kept.

import { checkToken } from "../api/auth.js";
import { setToken } from "../api/session.js";
import { h } from "../lib/dom.js";
import { sentence } from "../lib/format.js";
import { field } from "./controls.js";
import { openDialog } from "./dialog.js";
import { notice, prose } from "./messages.js";

export function signIn() {
  if (document.querySelector("dialog[open] [name=token]")) return;
  const input = h("input", {
    type: "password",
    name: "token",
    placeholder: "rdb_…",
    autocomplete: "off",
    required: true,
  });
  const hint = "It is kept in this tab only. `rdbctl auth token create` makes one.";
  openDialog({
    title: "Sign in",
    body: [
      h("p", {}, "This cluster has access control. You can do what your token's role allows."),
      field("Token", input, prose(hint)),
    ],
    action: {
      text: "Sign in",
      run: async () => {
        const secret = input.value.trim();
        await checkToken(secret);
        setToken(secret);
      },
      explain: (error) =>
        notice("error", "Not signed in", h("p", {}, prose(sentence(Object(error).message)))),
    },
  });
}
