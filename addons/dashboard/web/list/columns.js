// Turns the columns of the API server's Table, the ones that kubectl prints, into cells and sort keys.
import { duration, parseDuration, quantity } from "../core/format.js";
import { isBuiltIn, kindByName, objectUrl } from "../core/kinds.js";
import { readinessTone } from "../core/status.js";
import { html } from "../core/view.js";
import { Age, Badge, Status, useNow } from "../ui/indicators.js";
import { natural } from "./sorting.js";

/** @import {Kind} from "../core/kinds.js" */
/** @import {View} from "../core/view.js" */
/** @import {ColumnDefinition} from "../core/watch.js" */
/**
 * @typedef {{key: string, uid: string, namespace?: string, name: string, created?: string, deleting?: boolean,
 *   labels?: Record<string, string>, cells: unknown[], received: number}} Row
 *
 * @typedef {object} Column
 * @property {string} title
 * @property {string} [description]
 * @property {boolean} [isStatus] Holds one of a few words.
 * @property {(row: Row) => string} text For the tooltip and the width.
 * @property {(row: Row) => View} cell
 * @property {(row: Row) => string | number} order
 */

/** Columns of `-o wide` that are always shown. */
const ALWAYS = [
  "pods Node",
  "nodes Internal-IP",
  "deployments.apps Images",
  "statefulsets.apps Images",
  "events Count",
];
const STATUS = /^(status|phase|state|ready|health|healthy|available|condition|synced)$/i;
const ELAPSED = /^(age|last seen|first seen|last schedule)$/i;
const ABSENT = /^(<(none|unset|unknown)>)?$/;

/**
 * @param {Kind} kind
 * @param {ColumnDefinition[]} definitions
 * @param {{wide?: boolean, namespaces?: boolean}} options
 * @returns {Column[]}
 */
export function columnsOf(kind, definitions, { wide, namespaces }) {
  const shown = definitions.flatMap((definition, at) =>
    wide || !definition.priority || ALWAYS.includes(`${kind.id} ${definition.name}`)
      ? [columnOf(kind, definition, at)]
      : [],
  );
  const [first = textColumn("Name", (row) => row.name), ...rest] = shown;
  rest.sort((a, b) => Number(a.title === "Age") - Number(b.title === "Age"));
  /** @param {Row} row */
  const link = (
    row,
  ) => html`<a class="object-link" href=${objectUrl(kind, row.namespace, row.name)}>${first.cell(row)}</a>
    ${row.deleting && !row.cells.includes("Terminating") && html` <${Badge} tone="warn">Terminating<//>`}`;
  const namespace = namespaces && kind.namespaced ? [textColumn("Namespace", (row) => row.namespace ?? "")] : [];
  return [{ ...first, cell: link }, ...namespace, ...rest];
}

/**
 * @param {string} title
 * @param {Column["text"]} text
 * @returns {Column}
 */
function textColumn(title, text) {
  return { title, text, cell: text, order: (row) => natural(text(row)) };
}

/**
 * @param {Kind} kind
 * @param {ColumnDefinition} definition
 * @param {number} at
 * @returns {Column}
 */
function columnOf(kind, { name: title, type, format, description }, at) {
  /** @param {Row} row */
  const text = ({ cells }) => (cells[at] instanceof Object ? JSON.stringify(cells[at]) : String(cells[at] ?? ""));
  if (format === "name") return textColumn(title, text);
  if (title === "Created At" || (title === "Age" && isBuiltIn(kind))) {
    return {
      title: "Age",
      text: () => "",
      cell: (row) => html`<${Age} time=${row.created} />`,
      order: (row) => -Date.parse(row.created ?? "") || 0,
    };
  }
  const elapsed = type === "date" || ELAPSED.test(title);
  const status = STATUS.test(title) || (kind.kind === "Event" && title === "Type");
  /** @param {Row} row */
  const cell = (row) => {
    const value = text(row);
    if (ABSENT.test(value)) return html`<span class="muted">–</span>`;
    if (elapsed || value.endsWith(" ago)")) return html`<${Ticking} text=${value} since=${row.received} />`;
    if (title === "Node") return html`<a class="quiet" href=${objectUrl("nodes", "", value)}>${value}</a>`;
    if (kind.kind === "Event" && title === "Object") return involvedCell(row, value);
    return status ? statusCell(kind, row, value) : value;
  };
  /** @param {Row} row */
  const order = (row) => {
    const value = text(row);
    const plain = title === "Duration" ? parseDuration(value) : quantity(value.split(" ", 1)[0]);
    const number = elapsed ? 1000 * parseDuration(value) - row.received : plain;
    return Number.isNaN(number) ? natural(value) : number;
  };
  return { title, description, text, cell, order, isStatus: status && /^(status|phase|state|type)$/i.test(title) };
}

/**
 * @param {Kind} kind
 * @param {Row} row
 * @param {string} value
 */
function statusCell(kind, row, value) {
  const [, ready, wanted] = /^(\d+)\/(\d+)$/.exec(value) ?? [];
  // A Pod's colour is in its Status column, unless that says Running of a Pod that is not ready.
  if (wanted && (kind.id !== "pods" || (ready !== wanted && row.cells.includes("Running"))))
    return html`<${Status} text=${value} tone=${readinessTone(Number(ready), Number(wanted))} />`;
  return /^\d/.test(value) ? value : html`<${Status} text=${value} />`;
}

/**
 * @param {Row} event
 * @param {string} value Such as `pod/web`.
 */
function involvedCell(event, value) {
  const [singular = "", name] = value.split("/");
  const kind = kindByName(singular);
  return kind && name ? html`<a href=${objectUrl(kind, event.namespace, name)}>${value}</a>` : value;
}

/**
 * Advances a duration that the server wrote, since it sends a row again only when the object changes.
 * @param {{text: string, since: number}} props
 */
function Ticking({ text, since }) {
  const passed = (useNow() - since) / 1000;
  return text.replace(/\b(\d+[smhdy]){1,2}\b/, (written) => duration(parseDuration(written) + passed));
}
