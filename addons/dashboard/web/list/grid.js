// A table that renders only the rows in sight, so that its cost does not depend on their number.
import { html, useLayoutEffect, useMemo, useRef, useState } from "../core/view.js";
import { Icon } from "../ui/icon.js";

/** @import {Column, Row} from "./columns.js" */
/** @typedef {{current: HTMLElement | null}} Scroller */

/** Height of the header and of each row. */
const ROW_PX = 38;
const OVERSCAN_ROWS = 8;
const MEASURED_ROWS = 200;
const CHARACTER_PX = 7;
/** A cell's padding, and room for a status dot or the sort arrow. */
const CELL_EXTRA_PX = 40;
/** Longer texts are cut off before the table scrolls sideways. */
const UNCUT_CHARACTERS = 28;

/** Restored on the way back from an object. */
let lastScroll = { selection: "", top: 0 };

/**
 * `sample` decides the widths, which thus hold still during a search. A new `selection` scrolls to the top.
 * @param {{label: string, columns: Column[], rows: Row[], sample: Row[], selection: string, sort: string,
 *   onSort: (sort: string) => void, onOpen: (row: Row) => void}} props
 */
export function Grid({ label, columns, rows, sample, selection, sort, onSort, onOpen }) {
  const scroller = useRef(/** @type {HTMLElement | null} */ (null));
  const [top, setTop] = useState(0);
  const marked = useMarkedRow(scroller, rows, onOpen);
  const layout = useMemo(() => layoutOf(columns, sample), [columns, sample]);
  useLayoutEffect(() => {
    scroller.current?.scrollTo({ top: lastScroll.selection === selection ? lastScroll.top : 0 });
  }, [selection]);
  const onScroll = () => {
    lastScroll = { selection, top: scroller.current?.scrollTop ?? 0 };
    setTop(Math.floor(lastScroll.top / ROW_PX));
  };
  // The screen's height covers any size of the window.
  const inSight = Math.ceil(Math.max(innerHeight, screen.height) / ROW_PX) + 2 * OVERSCAN_ROWS;
  const first = Math.max(0, Math.min(top - OVERSCAN_ROWS, rows.length - inSight));
  const lines = rows.slice(first, first + inSight).map(
    (row, at) => html`<${Line} key=${row.key} row=${row} index=${first + at} columns=${columns}
      marked=${first + at === marked} onOpen=${onOpen} />`,
  );
  return html`<div class="list-grid" role="grid" tabindex="0" aria-label=${label} aria-rowcount=${rows.length + 1}
    aria-activedescendant=${marked < 0 ? undefined : `list-row-${marked}`} ref=${scroller} style=${layout}
    onScroll=${onScroll}>
    <div class="list-head" role="row" aria-rowindex="1">
      ${columns.map((column) => html`<${Heading} column=${column} sort=${sort} onSort=${onSort} />`)}
    </div>
    <div role="rowgroup" style=${{ height: `${rows.length * ROW_PX}px`, paddingTop: `${first * ROW_PX}px` }}>${lines}</div>
  </div>`;
}

/** @param {{column: Column, sort: string, onSort: (sort: string) => void}} props */
function Heading({ column: { title, description }, sort, onSort }) {
  const direction = ["ascending", "descending"][[title, `-${title}`].indexOf(sort)];
  return html`<div role="columnheader" aria-sort=${direction}>
    <button type="button" title=${description} onClick=${() => onSort(sort === title ? `-${title}` : title)}>
      ${title}${direction && html`<${Icon} name=${sort === title ? "arrow-up" : "arrow-down"} size=${12} />`}
    </button>
  </div>`;
}

/** @param {{row: Row, index: number, columns: Column[], marked: boolean, onOpen: (row: Row) => void}} props */
function Line({ row, index, columns, marked, onOpen }) {
  const cells = useMemo(
    () => columns.map(({ cell, text }) => html`<div role="gridcell" title=${text(row)}>${cell(row)}</div>`),
    [row, columns],
  );
  /** @param {{target: Element}} event */
  const onClick = ({ target }) => {
    if (!target.closest("a") && !String(getSelection())) onOpen(row);
  };
  return html`<div class="list-row" role="row" id="list-row-${index}" aria-rowindex=${index + 2} aria-selected=${marked}
    onClick=${onClick}>${cells}</div>`;
}

/**
 * Returns the index of the row that the keyboard has marked, or -1. The mark stays with its object.
 * @param {Scroller} scroller
 * @param {Row[]} rows
 * @param {(row: Row) => void} onOpen
 */
function useMarkedRow(scroller, rows, onOpen) {
  const [key, setKey] = useState("");
  const marked = useMemo(() => (key ? rows.findIndex((row) => row.key === key) : -1), [rows, key]);
  useLayoutEffect(() => {
    const grid = scroller.current;
    const view = grid?.closest("main");
    if (!grid || !view) return undefined;
    /** @param {KeyboardEvent} event */
    const onKey = (event) => {
      const typing = event.target instanceof HTMLInputElement;
      if (event.altKey || event.metaKey || (typing && event.key !== "ArrowDown")) return;
      const current = rows[marked];
      if (event.key === "Enter" && event.target === grid && current) onOpen(current);
      const page = Math.floor(grid.clientHeight / ROW_PX) - 1;
      const step = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page, End: rows.length, Home: -rows.length }[
        event.key
      ];
      if (step === undefined) return;
      event.preventDefault();
      const next = typing ? 0 : Math.max(0, Math.min(marked + step, rows.length - 1));
      setKey(rows[next]?.key ?? "");
      grid.focus();
      grid.scrollTop = Math.min(Math.max(grid.scrollTop, (next + 2) * ROW_PX - grid.clientHeight), next * ROW_PX);
    };
    view.addEventListener("keydown", onKey);
    return () => view.removeEventListener("keydown", onKey);
  });
  return marked;
}

/**
 * @param {Column[]} columns
 * @param {Row[]} rows
 */
function layoutOf(columns, rows) {
  const stride = Math.ceil(rows.length / MEASURED_ROWS);
  const measured = rows.filter((_, at) => at % stride === 0);
  const width = (/** @type {number} */ characters) => characters * CHARACTER_PX + CELL_EXTRA_PX;
  const tracks = columns.map(({ title, text }) => {
    const longest = Math.max(5, title.length, ...measured.map((row) => text(row).length));
    return { least: width(Math.min(longest, UNCUT_CHARACTERS)), share: width(Math.min(longest, 100)) };
  });
  return {
    "--list-row": `${ROW_PX}px`,
    "--list-columns": tracks.map(({ least, share }) => `minmax(${least}px, ${share}fr)`).join(" "),
    "--list-width": `${tracks.reduce((sum, { least }) => sum + least, 0)}px`,
  };
}
