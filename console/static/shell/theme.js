// Applies and remembers the theme. It imports nothing, because it runs before the first paint.

const ITEM = "rdb.theme";
const THEMES = ["system", "light", "dark"];
const root = document.documentElement;

export function theme() {
  return root.getAttribute("data-theme") ?? "system";
}

export function switchTheme() {
  root.setAttribute("data-theme", THEMES[(THEMES.indexOf(theme()) + 1) % THEMES.length] ?? "");
  try {
    localStorage.setItem(ITEM, theme());
  } catch {
    // Without storage, the choice lasts until the page is reloaded.
  }
}

try {
  root.setAttribute("data-theme", localStorage.getItem(ITEM) ?? "system");
} catch {
  // Without storage, the system's theme applies.
}
