// The CPU and memory columns of Pods and nodes.
import { useRequest } from "../core/api.js";
import { metricsPath, RESOURCES, usageOf } from "../core/metrics.js";
import { html, useMemo } from "../core/view.js";

/** @import {Json} from "../core/api.js" */
/** @import {Column, Row} from "./columns.js" */

/** Metrics cannot be watched, and reading them for more rows would burden the cluster. */
const MAX_ROWS = 2000;
const POLL_INTERVAL_MS = 15_000;

/**
 * Returns no columns where there are no metrics.
 * @param {import("../core/kinds.js").Kind} kind
 * @param {string} namespace
 * @param {number} rows
 * @returns {Column[]}
 */
export function useUsageColumns(kind, namespace, rows) {
  const wanted = ["pods", "nodes"].includes(kind.id) && rows > 0 && rows <= MAX_ROWS;
  const { data, error } = useRequest(wanted ? metricsPath(kind.id, namespace) : null, { refreshMs: POLL_INTERVAL_MS });
  return useMemo(() => {
    if (!data?.items?.length) return [];
    const keyOf = (/** @type {Json} */ named) => `${named.namespace ?? ""}/${named.name}`;
    const byKey = new Map(error ? [] : data.items.map((/** @type {Json} */ item) => [keyOf(item.metadata), item]));
    return RESOURCES.map(({ name, title, format }) => {
      const order = (/** @type {Row} */ row) => (byKey.has(keyOf(row)) ? usageOf([byKey.get(keyOf(row))], name) : -1);
      const text = (/** @type {Row} */ row) => (order(row) < 0 ? "" : format(order(row)));
      return { title, order, text, cell: (/** @type {Row} */ row) => text(row) || html`<span class="muted">–</span>` };
    });
  }, [data, error]);
}
