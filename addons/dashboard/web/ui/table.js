// A table for a card. The lists of a whole kind are in list/.
import { count } from "../core/format.js";
import { html, useState } from "../core/view.js";
import { Button } from "./controls.js";

/** @import {View} from "../core/view.js" */
/**
 * @template Row
 * @typedef {{title: string, cell: (row: Row) => View, align?: "right", wrap?: boolean}} Column
 */

const PAGE_ROWS = 50;

/**
 * @template Row
 * @param {{label: string, columns: Column<Row>[], rows: Row[], rowKey?: (row: Row) => string, empty?: View}} props
 */
export function Table({ label, columns, rows, rowKey, empty = "None" }) {
  const [limit, setLimit] = useState(PAGE_ROWS);
  if (!rows.length) return html`<div class="table-note">${empty}</div>`;
  /** @type {(row: Row, index: number) => View} */
  const line = (row, index) => html`<tr key=${rowKey?.(row) ?? index}>
    ${columns.map(({ cell, align, wrap }) => html`<td class=${wrap ? "wrap" : align}>${cell(row)}</td>`)}
  </tr>`;
  const more = html`<div class="table-note">
    <${Button} small onClick=${() => setLimit(2 * limit)}>Show more (${count(rows.length - limit)})<//>
  </div>`;
  return html`<div class="table-scroll">
    <table class="table" aria-label=${label}>
      <thead><tr>${columns.map(({ title, align }) => html`<th scope="col" class=${align}>${title}</th>`)}</tr></thead>
      <tbody>${rows.slice(0, limit).map(line)}</tbody>
    </table>
    ${rows.length > limit && more}
  </div>`;
}
