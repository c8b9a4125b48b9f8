// The user's name, and the button that signs in and out. It also asks for a token when a request is
// first rejected.

import { whoami } from "../api/auth.js";
import { session, setToken, token } from "../api/session.js";
import { icon } from "../components/icon.js";
import { optionalName } from "../components/name.js";
import { signIn } from "../components/sign-in.js";
import { h, patch } from "../lib/dom.js";

export function account() {
  const onclick = () => (token() === null ? signIn() : setToken(null));
  const button = h("button", { id: "account", hidden: true, onclick });
  const name = h("div", { id: "principal" });
  let asked = false;

  async function render() {
    asked = false;
    patch(button, icon("account"), h("span", {}, token() === null ? "Sign in" : "Sign out"));
    patch(name);

    const askedWith = token();
    button.hidden &&= askedWith === null;
    const caller = await whoami();
    if (caller === null || askedWith !== token()) return;
    button.hidden = false;
    patch(name, optionalName(caller.principal), h("span", "muted", `role ${caller.role}`));
  }

  session.addEventListener("change", render);
  session.addEventListener("rejected", () => {
    if (!asked) signIn();
    asked = true;
  });
  void render();
  return [name, button];
}
