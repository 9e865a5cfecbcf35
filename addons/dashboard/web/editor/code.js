// The editor: a transparent textarea, with the browser's own undo, search and input methods, over coloured lines.
import { html, useLayoutEffect, useMemo, useRef, useState } from "../core/view.js";
import { Notice } from "../ui/states.js";
import { hanging, highlighter } from "./highlight.js";

/** @import {Problem} from "./document.js" */
/** @typedef {{currentTarget: HTMLTextAreaElement}} AreaEvent */

/** As in editor.css. */
const LINE_PX = 20;
const PAINTED_LINES = 150;
const MAX_LISTING_LINES = 3000;

/**
 * Text to read. Its lines wrap and a selection survives updates, unless it is too long to render whole.
 * @param {{text: string}} props
 */
export function Listing({ text }) {
  return useMemo(() => {
    const lines = text.trimEnd().split("\n");
    if (lines.length > MAX_LISTING_LINES) return html`<${Editor} text=${text} />`;
    const paint = highlighter(lines);
    return html`<div class="editor-lines editor-listing" role="region" aria-label="YAML" tabindex="0">
      ${lines.map(
        (line, index) => html`<div class="editor-line" style=${hanging(line)}
        data-line=${index + 1}>${paint(index) || "\n"}</div>`,
      )}
    </div>`;
  }, [text]);
}

/**
 * @param {{text: string, onChange?: (text: string) => void, onSubmit?: () => void, problems?: Problem[],
 *   placeholder?: string}} props Read-only without `onChange`.
 */
export function Editor({ text, onChange, onSubmit, problems, placeholder }) {
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const tabLeaves = useRef(false);
  const [{ top, left }, setScroll] = useState({ top: 0, left: 0 });
  const lines = useMemo(() => text.split("\n"), [text]);
  const paint = useMemo(() => highlighter(lines), [lines]);
  /** @param {number} [line] */
  const goTo = (line) => {
    if (!line || !area.current) return;
    const offset = lines.slice(0, line - 1).reduce((sum, { length }) => sum + length + 1, 0);
    area.current.setSelectionRange(offset, offset);
    area.current.focus();
    area.current.scrollTo(0, line * LINE_PX - area.current.clientHeight / 2);
  };
  useLayoutEffect(() => goTo(onChange && 1), []);
  useLayoutEffect(() => goTo(problems?.[0]?.line), [problems]);
  /** @param {KeyboardEvent & AreaEvent} event */
  const onKeyDown = (event) => {
    const { key, currentTarget } = event;
    const leaves = tabLeaves.current;
    if (key !== "Shift") tabLeaves.current = key === "Escape";
    if (!onChange || event.isComposing) return;
    if ((event.ctrlKey || event.metaKey) && ["s", "Enter"].includes(key)) onSubmit?.();
    else if (key === "Tab" && !leaves) indent(currentTarget, event.shiftKey);
    else if (key === "Enter") breakLine(currentTarget);
    else return;
    event.preventDefault();
  };
  const first = Math.max(0, Math.floor(top / LINE_PX) - 1);
  const rows = lines.slice(first, first + PAINTED_LINES).map((_, offset) => {
    const line = first + offset + 1;
    const faulty = problems?.some((problem) => problem.line === line);
    return html`<div key=${line} class="editor-line ${faulty ? "faulty" : ""}"
      data-line=${line}>${paint(line - 1)}</div>`;
  });
  return html`<${Problems} problems=${problems} goTo=${goTo} />
    <div class="editor-lines editor-code">
      <div aria-hidden="true" style=${{ top: `${first * LINE_PX - top}px`, "--scrolled": `${-left}px` }}>${rows}</div>
      <textarea ref=${area} aria-label="YAML" value=${text} readonly=${!onChange} placeholder=${placeholder} wrap="off"
        spellcheck=${false} autocapitalize="off" autocomplete="off" onKeyDown=${onKeyDown}
        onInput=${(/** @type {AreaEvent} */ event) => onChange?.(event.currentTarget.value)}
        onScroll=${() => setScroll({ top: area.current?.scrollTop ?? 0, left: area.current?.scrollLeft ?? 0 })} />
    </div>
    ${onSubmit && html`<small class="muted">Ctrl+S reviews · Tab indents · Esc, then Tab leaves the editor</small>`}`;
}

/** @param {{problems?: Problem[], goTo: (line?: number) => void}} props */
function Problems({ problems, goTo }) {
  if (!problems?.length) return null;
  /** @param {Problem} problem */
  const row = ({ line, message }) =>
    html`<li>${line && html`<button type="button" onClick=${() => goTo(line)}>Line ${line}</button>: `}${message}</li>`;
  return html`<${Notice} tone="bad"><ul class="editor-problems">${problems.map(row)}</ul><//>`;
}

/**
 * Replaces the selection. Only this deprecated call keeps the browser's undo history.
 * @param {string} text
 */
function insert(text) {
  document.execCommand("insertText", false, text);
}

/** @param {HTMLTextAreaElement} area */
function lineStart({ value, selectionStart }) {
  return value.slice(0, selectionStart).lastIndexOf("\n") + 1;
}

/** @param {HTMLTextAreaElement} area */
function breakLine(area) {
  const line = area.value.slice(lineStart(area), area.selectionStart);
  const [lead = ""] = /^ *(- (?=\S+:( |$)))?/.exec(line) ?? [];
  insert(`\n${" ".repeat(lead.length + (/:( [|>][-+]?)?$/.test(line) ? 2 : 0))}`);
}

/**
 * @param {HTMLTextAreaElement} area
 * @param {boolean} outwards
 */
function indent(area, outwards) {
  const { value, selectionStart, selectionEnd } = area;
  const caret = selectionStart === selectionEnd;
  if (caret && !outwards) return insert("  ");
  const start = lineStart(area);
  const end = `${value}\n`.indexOf("\n", caret ? selectionEnd : selectionEnd - 1);
  const before = value.slice(start, end);
  const after = outwards ? before.replace(/^ {1,2}/gm, "") : before.replace(/^(?=.)/gm, "  ");
  if (after === before) return;
  area.setSelectionRange(start, end);
  insert(after);
  const moved = Math.max(start, selectionEnd + after.length - before.length);
  area.setSelectionRange(caret ? moved : start, moved);
}
