// The scrolling lines of a log. They stand still while the user has scrolled up, and follow again at the end.
import { clockTime, plural } from "../core/format.js";
import { html, useLayoutEffect, useMemo, useRef, useState } from "../core/view.js";
import { Button } from "../ui/controls.js";

/** @import {Line} from "./buffer.js" */

const PAGE_LINES = 500;
const PAGE_CHARACTERS = 200_000;
const MAX_MARKS = 50;
const END_MARGIN_PX = 8;

/** @param {{lines: Line[], pattern?: RegExp, wrap: boolean, times: boolean}} props */
export function Lines({ lines, pattern, wrap, times }) {
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  const scroll = useRef({ top: 0, fromEnd: 0 });
  const [paused, setPaused] = useState(/** @type {{lines: Line[], start: number} | undefined} */ (undefined));
  const shown = paused ?? { lines, start: pageBefore(lines, lines.length) };
  /** @param {number} fromEnd */
  const place = (fromEnd) => {
    if (!element.current) return;
    element.current.scrollTop = element.current.scrollHeight - fromEnd;
    scroll.current.top = element.current.scrollTop;
  };
  useLayoutEffect(() => {
    if (paused || !element.current) return undefined;
    // An observer also reports its element's first size, before the next paint.
    const resizes = new ResizeObserver(() => place(0));
    resizes.observe(element.current);
    return () => resizes.disconnect();
  }, [lines, paused, wrap, times]);
  useLayoutEffect(() => place(paused ? scroll.current.fromEnd : 0), [shown.start]);
  const showEarlier = () => {
    scroll.current.fromEnd = (element.current?.scrollHeight ?? 0) - (element.current?.scrollTop ?? 0);
    setPaused({ lines: shown.lines, start: pageBefore(shown.lines, shown.start) });
  };
  /** @param {{currentTarget: HTMLElement}} event */
  const onScroll = ({ currentTarget: { scrollTop, scrollHeight, clientHeight } }) => {
    const atEnd = scrollHeight - scrollTop - clientHeight < END_MARGIN_PX;
    if (atEnd && scrollTop > scroll.current.top) setPaused(undefined);
    else if (!atEnd && scrollTop < scroll.current.top) setPaused(shown);
    scroll.current.top = scrollTop;
  };
  // A fast log would be back at its end before the wheel's first scroll event.
  /** @param {WheelEvent} event */
  const onWheel = ({ deltaY }) => deltaY < 0 && scroll.current.top > 0 && setPaused(shown);
  const rows = useMemo(
    () => shown.lines.slice(shown.start).map((line) => row(line, pattern, times)),
    [shown.lines, shown.start, pattern, times],
  );
  const more = html`<${Button} small onClick=${showEarlier}>Show more (${plural(shown.start, "earlier line")})<//>`;
  return html`<div class="logs-lines ${wrap ? "logs-wrap" : ""}" ref=${element} role="log" aria-label="Log"
      aria-live="off" tabindex="0" onScroll=${onScroll} onWheel=${onWheel}>
      ${shown.start > 0 && more}${rows}
    </div>
    ${
      paused &&
      html`<${Button} class="logs-resume" variant="primary" icon="arrow-down"
      onClick=${() => setPaused(undefined)}>Follow<//>`
    }`;
}

/**
 * Returns the index at which the page starts that ends before `end`.
 * @param {Line[]} lines
 * @param {number} end
 */
function pageBefore(lines, end) {
  let [start, size] = [end, 0];
  while (start > 0 && end - start < PAGE_LINES && size < PAGE_CHARACTERS) size += lines[--start].text.length;
  return start;
}

/**
 * @param {Line} line
 * @param {RegExp | undefined} pattern With one group around all of it.
 * @param {boolean} times
 */
function row({ id, time, text, origin }, pattern, times) {
  const parts = pattern ? text.split(pattern, 2 * MAX_MARKS) : [];
  return html`<div key=${id} class="logs-line">
    ${times && time && html`<time class="muted" title=${time}>${clockTime(time)} </time>`}
    ${origin.label && html`<span style=${{ color: `var(--series-${origin.series})` }}>${origin.label} </span>`}
    ${parts.map((part, index) => (index % 2 ? html`<mark>${part}</mark>` : part))}${text.slice(parts.join("").length)}
  </div>`;
}
