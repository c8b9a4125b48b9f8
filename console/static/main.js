// Starts the console, and opens the view that the URL names.

import { isTenant, whoami } from "./api/auth.js";
import { session } from "./api/session.js";
import { emptyState } from "./components/messages.js";
import { pageTitle } from "./components/page.js";
import { h, replace } from "./lib/dom.js";
import { latestOnly } from "./lib/poll.js";
import { current, link } from "./lib/route.js";
import { enableShortcuts } from "./shell/keyboard.js";
import { navigation } from "./shell/navigation.js";
import { VIEWS } from "./views/all.js";

const main = h("main");
const bar = navigation();
const nextView = latestOnly(new AbortController().signal);
let shown = "";

function open() {
  const { view: name, collection } = current();
  const view = VIEWS.find((it) => it.name === name);
  shown = link(name, collection);
  document.title = [collection, view?.title ?? "Not found", "rdb"].filter(Boolean).join(" · ");
  bar.select(name);
  const signal = nextView();
  replace(main, view ? view.open({ collection, signal }) : notFound());
}

/** Without a view in the URL, a tenant starts at its data. */
async function start() {
  const caller = location.hash === "" ? await whoami() : null;
  if (caller && isTenant(caller) && location.hash === "")
    history.replaceState(null, "", link("data"));
  open();
}

function notFound() {
  const home = h("a", { href: link("overview") }, "Go to the overview");
  return [pageTitle("Not found"), emptyState("The console has no such page", home)];
}

function focusTitle() {
  main.querySelector("h1")?.focus();
}

// This listener is the first, so a view that closes never sees the next view's parameters.
addEventListener("hashchange", () => {
  const { view, collection } = current();
  if (link(view, collection) === shown) return;
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  open();
  focusTitle();
});
session.addEventListener("change", start);

const skip = h("button", { class: "skip button", onclick: focusTitle }, "Skip to content");
replace(document.body, skip, bar.element, main, h("div", { id: "toasts", role: "status" }));
enableShortcuts();
void start();
