// The search of a list: words, `-word`, and the terms of a label selector. A row must match all.

/** @import {Row} from "./columns.js" */

const TERM = /([^\s,]+)\s+(in|notin)\s*\(([^)]*)\)|[^\s,]+/g;
/** @type {WeakMap<Row, string>} */
const texts = new WeakMap();

/**
 * @param {Row[]} rows
 * @param {string} query
 */
export function search(rows, query) {
  const tests = [...query.replace(/\s+(!=|==?)\s+/g, "$1").matchAll(TERM)].map(testOf);
  return tests.length ? rows.filter((row) => tests.every((test) => test(row))) : rows;
}

/**
 * @param {RegExpMatchArray} match
 * @returns {(row: Row) => boolean}
 */
function testOf(match) {
  const [term] = match;
  const [, key, operator, list = ""] = match[1] ? match : (/^([^!=]+)(!=|==?)(.*)$/.exec(term) ?? []);
  if (key) {
    /** @type {Set<string | undefined>} */
    const values = new Set(list.split(",").map((value) => value.trim()));
    const wanted = operator !== "!=" && operator !== "notin";
    return ({ labels }) => values.has(labels?.[key]) === wanted;
  }
  if (term.startsWith("!")) return ({ labels }) => !Object.hasOwn(labels ?? {}, term.slice(1));
  const word = term.toLowerCase();
  if (word.startsWith("-")) return (row) => word === "-" || !textOf(row).includes(word.slice(1));
  return (row) => textOf(row).includes(word) || Object.hasOwn(row.labels ?? {}, term);
}

/** @param {Row} row */
function textOf(row) {
  let text = texts.get(row);
  if (text === undefined) {
    text = `${row.key} ${row.cells.join(" ")}`.replaceAll("<none>", "").toLowerCase();
    texts.set(row, text);
  }
  return text;
}
