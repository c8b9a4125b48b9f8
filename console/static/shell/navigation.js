// The bar with the links to the views, the theme switch and the account.

import { icon } from "../components/icon.js";
import { h, patch } from "../lib/dom.js";
import { link } from "../lib/route.js";
import { VIEWS } from "../views/all.js";
import { account } from "./account.js";
import { showShortcuts } from "./keyboard.js";
import { switchTheme, theme } from "./theme.js";

export function navigation() {
  const links = h("nav", { "aria-label": "Views" });
  const help = h(
    "button",
    { class: "shortcuts", onclick: showShortcuts },
    icon("keyboard"),
    h("span", {}, "Shortcuts"),
  );
  const element = h(
    "header",
    "bar",
    h("div", "brand", h("img", { src: "logo.svg", alt: "" }), "rdb", h("span", {}, "console")),
    links,
    h("div", "tools", account(), themeButton(), help),
  );

  /** @param {string} selected */
  function select(selected) {
    const items = VIEWS.map(({ name, title }) =>
      h("a", { href: link(name), "aria-current": name === selected && "page" }, icon(name), title),
    );
    patch(links, items);
  }
  return { element, select };
}

function themeButton() {
  const button = h("button", { id: "theme" });
  const render = () => patch(button, icon("theme"), h("span", {}, `Theme: ${theme()}`));
  button.addEventListener("click", () => {
    switchTheme();
    render();
  });
  render();
  return button;
}
