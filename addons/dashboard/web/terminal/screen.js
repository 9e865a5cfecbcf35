// An xterm that fills its element.
import { token } from "../core/theme.js";
import { stylesheet } from "../core/view.js";
import { Terminal } from "../vendor/xterm/xterm.js";
import { FitAddon } from "../vendor/xterm-fit/addon-fit.js";
import { redirectStyles } from "./csp.js";

await stylesheet(new URL("../vendor/xterm/xterm.css", import.meta.url));

const SCROLLBACK_LINES = 5000;

/**
 * @param {HTMLElement} parent
 * @param {() => void} onLeave Moves the focus out, which Tab cannot do: the shell needs it.
 */
export function openScreen(parent, onLeave) {
  const { color: foreground, backgroundColor: background } = getComputedStyle(parent);
  const terminal = new Terminal({
    fontFamily: token("--mono"),
    fontSize: 13,
    lineHeight: 1.2,
    scrollback: SCROLLBACK_LINES,
    minimumContrastRatio: 4.5,
    theme: { foreground, background },
  });
  // A container's output stays text: it gets no hyperlinks.
  terminal.parser.registerOscHandler(8, () => true);
  terminal.attachCustomKeyEventHandler((event) => {
    const own = event.ctrlKey && (event.shiftKey ? event.code === "KeyC" : event.key === ".");
    if (!own || event.type !== "keydown") return !own;
    event.preventDefault();
    if (event.shiftKey) document.execCommand("copy");
    else onLeave();
    return false;
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  const removeStyles = redirectStyles();
  terminal.open(parent);
  fit.fit();
  const resizes = new ResizeObserver(() => fit.fit());
  resizes.observe(parent);
  const close = () => {
    resizes.disconnect();
    terminal.dispose();
    removeStyles();
  };
  return { terminal, close };
}
