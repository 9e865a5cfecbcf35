// The table of keyboard shortcuts, and their help.
import { withQuery } from "../core/api.js";
import { pickedNamespace } from "../core/namespaces.js";
import { navigate } from "../core/router.js";
import { html } from "../core/view.js";
import { Dialog, openDialog } from "../ui/dialog.js";
import { openNamespaces, openPalette } from "./palette.js";

export const PALETTE_KEY = navigator.userAgent.includes("Mac") ? "⌘K" : "Ctrl+K";

/**
 * Keys, description, and action; the focused element handles the rows without one.
 * @type {[string, string, (() => void)?][]}
 */
const SHORTCUTS = [
  [PALETTE_KEY, "Go to a kind or object", openPalette],
  ["/", "Search in this view", focusSearch],
  ["n", "Pick a namespace", openNamespaces],
  ["c", "Create from YAML", () => go("/create")],
  ["g o", "Go to the overview", () => go("/")],
  ["g m", "Go to the map", () => go("/map")],
  ["g p", "Go to Pods", () => go("/resources/pods")],
  ["g d", "Go to Deployments", () => go("/resources/deployments.apps")],
  ["g s", "Go to Services", () => go("/resources/services")],
  ["g n", "Go to Nodes", () => go("/resources/nodes")],
  ["g e", "Go to Events", () => go("/resources/events")],
  ["↑ ↓", "Move in a list or menu"],
  ["Enter", "Open the marked row"],
  ["Esc", "Close a dialog, clear a search"],
  ["?", "Show this help", openHelp],
];

/** Handles the shortcuts until the returned function is called. */
export function listenToKeys() {
  let prefix = "";
  /** @param {KeyboardEvent} event */
  const onKey = (event) => {
    if (event.defaultPrevented || event.altKey || document.querySelector("dialog[open]")) return;
    const modified = event.ctrlKey || event.metaKey;
    const typing = event.target instanceof Element && event.target.matches(":read-write, textarea, select");
    if (modified ? event.key !== "k" : typing) return;
    const pressed = modified ? PALETTE_KEY : prefix + event.key;
    prefix = pressed === "g" ? "g " : "";
    const action = SHORTCUTS.find(([keys]) => keys === pressed)?.[2];
    if (!action) return;
    event.preventDefault();
    action();
  };
  addEventListener("keydown", onKey);
  return () => removeEventListener("keydown", onKey);
}

export function openHelp() {
  const rows = SHORTCUTS.map(
    ([keys, text]) => html`<dt>${text}</dt><dd>${keys.split(" ").map((key) => html`<kbd>${key}</kbd>`)}</dd>`,
  );
  openDialog(
    (close) => html`<${Dialog} title="Keyboard shortcuts" onClose=${close}><dl class="shortcuts">${rows}</dl><//>`,
  );
}

function focusSearch() {
  const input = document.querySelector("main input[type=search]");
  if (input instanceof HTMLInputElement) input.focus();
  else openPalette();
}

/** @param {string} path */
function go(path) {
  navigate(withQuery(path, { namespace: pickedNamespace.get() }));
}
