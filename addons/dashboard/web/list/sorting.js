// Keeps a live list in order.

/** @import {Column, Row} from "./columns.js" */

/**
 * Returns a function that sorts successive states of a list. It starts from the last order and its sort keys, so
 * that a few changes among many rows cost about one pass.
 * @param {Column["order"]} order
 * @param {boolean} descending
 */
export function sorter(order, descending) {
  /** @type {{row: Row, value: string | number}[]} */
  let sorted = [];
  const sign = descending ? -1 : 1;
  return (/** @type {Row[]} */ rows) => {
    const added = new Set(rows);
    sorted = sorted.filter(({ row }) => added.delete(row));
    for (const row of added) sorted.push({ row, value: order(row) });
    sorted.sort((a, b) => sign * compare(a.value, b.value) || compare(a.row.key, b.row.key));
    return sorted.map(({ row }) => row);
  };
}

/**
 * Returns a sort key by which `web-2` precedes `web-10`.
 * @param {string} text
 */
export function natural(text) {
  return text.replace(/\b\d+\b/g, (digits) => digits.padStart(10, "0")).toLowerCase();
}

/**
 * @param {string | number} a
 * @param {string | number} b
 */
function compare(a, b) {
  if (a === b) return 0;
  if (typeof a !== typeof b) return typeof a === "number" ? -1 : 1;
  return a < b ? -1 : 1;
}
