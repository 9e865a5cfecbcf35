// Colours for YAML, line by line, so that only visible lines cost time and unfinished text has them too.
import { html, stylesheet } from "../core/view.js";
import { isLiteral } from "./scalars.js";

await stylesheet(new URL("./editor.css", import.meta.url));

/** Longer lines stay plain, which bounds the work of the patterns. */
const MAX_LENGTH = 500;
const MAX_HANG = 16;
const LINE = /^(\s*(?:-(?: +|$))*)(?:("[^"]*"|'[^']*'|[^\s#"'{[][^#]*?)(:(?:\s+|$)))?(.*)$/s;
const VALUE = /^("(?:[^"\\]|\\.)*"|'[^']*'|.*?)((?:^|\s)#.*)?$/s;

/** @param {string} line */
function split(line) {
  const [, lead = "", key = "", colon = "", rest = ""] = LINE.exec(line) ?? [];
  const [, value = "", comment = ""] = VALUE.exec(rest) ?? [];
  return { lead, key, colon, value, comment };
}

/**
 * Returns the function that renders a line by its index.
 * @param {string[]} lines
 * @returns {(index: number) => import("../core/view.js").View}
 */
export function highlighter(lines) {
  let blockIndent = Infinity;
  const inBlockScalar = lines.map((line) => {
    const indent = line.search(/\S/);
    if (indent < 0 || indent > blockIndent) return true;
    const header = line.length <= MAX_LENGTH && /[:-] [|>][-+\d]*\s*(#|$)/.test(line) && split(line);
    blockIndent = header ? header.lead.length - (header.key ? 0 : 2) : Infinity;
    return false;
  });
  return (index) => {
    const line = lines[index];
    if (inBlockScalar[index] || line.length > MAX_LENGTH) return line;
    const { lead, key, colon, value, comment } = split(line);
    const type = isLiteral(value.trim()) ? "literal" : /^["']/.test(value) ? "quoted" : "plain";
    const tokens = [
      ["mark", lead],
      ["key", key],
      ["mark", colon],
      [type, value],
      ["mark", comment],
    ];
    return tokens.map(([name, text]) => text && html`<span class="editor-${name}">${text}</span>`);
  };
}

/**
 * Style of a line that wraps: its rest starts further in than the line, so that it does not look like a key.
 * @param {string} line
 */
export function hanging(line) {
  return { "--hang": `${Math.min(line.search(/\S|$/) + 2, MAX_HANG)}ch` };
}
