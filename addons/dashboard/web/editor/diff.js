// A unified diff of two YAML texts, with unchanged stretches folded.
import { plural } from "../core/format.js";
import { html, useMemo, useState } from "../core/view.js";
import { diffArrays } from "../vendor/diff/array.js";
import { hanging, highlighter } from "./highlight.js";

const CONTEXT_LINES = 3;
const PAGE_LINES = 1000;
/** Beyond this many changed lines the texts count as wholly different; the search is quadratic. */
const MAX_EDITS = 2000;

/**
 * @typedef {{tag: "ins" | "del" | "div", start: number, count: number, lines: string[],
 *   paint: ReturnType<typeof highlighter>}} Run
 */

/** @param {{before: string, after: string}} props */
export function Diff({ before, after }) {
  const runs = useMemo(() => runsOf(before, after), [before, after]);
  if (before === after) return html`<p class="muted">No differences.</p>`;
  return html`<div class="editor-lines editor-diff" role="group" aria-label="Differences">
    ${runs.map(
      (run, index) => html`<${Lines} key=${`${index} ${run.tag} ${run.count}`} run=${run}
      first=${index === 0} last=${index === runs.length - 1} />`,
    )}
  </div>`;
}

/** @param {{run: Run, first: boolean, last: boolean}} props */
function Lines({ run: { tag, start, count, lines, paint }, first, last }) {
  const changed = tag !== "div";
  const [head, setHead] = useState(changed ? PAGE_LINES : first ? 0 : CONTEXT_LINES);
  const tail = changed || last ? 0 : CONTEXT_LINES;
  /** @type {(from: number, length: number) => import("../core/view.js").View} */
  const rows = (from, length) =>
    Array.from(
      { length },
      (_, n) => html`<${tag} class="editor-line" style=${hanging(lines[from + n])}
        data-line=${from + n + 1}>${paint(from + n)}<//>`,
    );
  const folded = count - head - tail;
  if (folded <= 1) return rows(start, count);
  return html`${rows(start, head)}
    <button type="button" class="editor-fold" onClick=${() => setHead(head + PAGE_LINES)}>
      ${plural(folded, changed ? "more changed line" : "unchanged line")}
    </button>
    ${rows(start + count - tail, tail)}`;
}

/**
 * @param {string} before
 * @param {string} after
 * @returns {Run[]}
 */
function runsOf(before, after) {
  const [old, current] = [before, after].map((text) => {
    const lines = text ? text.replace(/\n$/, "").split("\n") : [];
    return { lines, start: 0, paint: highlighter(lines) };
  });
  const changes = diffArrays(old.lines, current.lines, { maxEditLength: MAX_EDITS }) ?? [
    { added: false, removed: true, count: old.lines.length },
    { added: true, removed: false, count: current.lines.length },
  ];
  return changes.map(({ added, removed, count }) => {
    const { start, lines, paint } = removed ? old : current;
    if (!added) old.start += count;
    if (!removed) current.start += count;
    return { tag: added ? "ins" : removed ? "del" : "div", start, count, lines, paint };
  });
}
