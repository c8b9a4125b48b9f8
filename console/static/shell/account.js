// The button that signs in and out. It also asks for a token when a request is first rejected.

import { mayHaveAuth } from "../api/auth.js";
import { session, setToken, token } from "../api/session.js";
import { icon } from "../components/icon.js";
import { signIn } from "../components/sign-in.js";
import { h, patch } from "../lib/dom.js";

export function accountButton() {
  const onclick = () => (token() === null ? signIn() : setToken(null));
  const button = h("button", { id: "account", hidden: true, onclick });
  let asked = false;

  async function render() {
    asked = false;
    patch(button, icon("account"), h("span", {}, token() === null ? "Sign in" : "Sign out"));
    if (button.hidden) button.hidden = token() === null && !(await mayHaveAuth());
  }

  session.addEventListener("change", render);
  session.addEventListener("rejected", () => {
    if (!asked) signIn();
    asked = true;
  });
  void render();
  return button;
}
