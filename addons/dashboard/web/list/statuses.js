// The number of rows in each status. A click shows only those.
import { count } from "../core/format.js";
import { html, useMemo } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { Status } from "../ui/indicators.js";

/** @import {Column, Row} from "./columns.js" */

/** A column with more values than this holds free text. */
const MAX_STATUSES = 20;

/** @param {{column: Column, rows: Row[], value: string, onChange: (status: string) => void}} props */
export function Statuses({ column, rows, value, onChange }) {
  const counts = useMemo(() => {
    const found = new Map(value ? [[value, 0]] : []);
    for (const status of rows.map(column.text)) found.set(status, (found.get(status) ?? 0) + 1);
    const shown = [...found].filter(([status]) => status && (found.size <= MAX_STATUSES || status === value));
    return shown.sort(([a], [b]) => (a < b ? -1 : 1));
  }, [column, rows, value]);
  const buttons = counts.map(
    ([status, number]) => html`<${Button} small key=${status} aria-pressed=${status === value}
      onClick=${() => onChange(status === value ? "" : status)}><${Status} text=${status} />${count(number)}<//>`,
  );
  return (
    buttons.length > 0 &&
    html`<div class="row list-statuses" role="group" aria-label="Filter by status">${buttons}</div>`
  );
}
