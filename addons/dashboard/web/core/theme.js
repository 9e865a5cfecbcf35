// Light and dark: the system's setting, unless the user has chosen the other.
import { createStore, useStore } from "./store.js";

const KEY = "trireme.theme";
const systemDark = matchMedia("(prefers-color-scheme: dark)");
const theme = createStore(/** @type {"light" | "dark"} */ ("light"));

systemDark.addEventListener("change", apply);
apply();

export function useTheme() {
  return useStore(theme);
}

export function toggleTheme() {
  const dark = theme.get() !== "dark";
  if (dark === systemDark.matches) localStorage.removeItem(KEY);
  else localStorage.setItem(KEY, dark ? "dark" : "light");
  apply();
}

/**
 * Returns the value of a CSS variable, for drawing on a canvas.
 * @param {string} name
 */
export function token(name) {
  return getComputedStyle(document.documentElement).getPropertyValue(name).trim();
}

function apply() {
  const chosen = localStorage.getItem(KEY);
  const name = (chosen ? chosen === "dark" : systemDark.matches) ? "dark" : "light";
  document.documentElement.dataset.theme = name;
  theme.set(name);
}
