// The tables of a drill's steps and checks.
import { html } from "../core/view.js";
import { Badge, Status } from "../ui/indicators.js";
import { Table } from "../ui/table.js";
import { capitalized, pauseTone, TONES, timeText } from "./report.js";

/** @import {Check, Lane, Outcome, Step} from "./report.js" */
/** @import {Column} from "../ui/table.js" */

const MAX_WARNINGS = 5;
/** @type {Column<{status: Outcome}>} */
const STATUS = {
  title: "Status",
  cell: ({ status }) => html`<${Status} tone=${TONES[status]} text=${capitalized(status)} />`,
};

/** @param {{steps: Step[], lanes: Lane[]}} props */
export function Steps({ steps, lanes }) {
  const describe = (/** @type {Step} */ step) => html`
    <strong>${steps.indexOf(step) + 1}. ${capitalized(step.title)}</strong>
    <div class="muted">${step.reason}</div>${warnings(step.warnings)}`;
  /** @type {(lane: Lane) => Column<Step>} */
  const pause = (lane) => ({
    title: capitalized(lane.probe),
    align: "right",
    cell: ({ pauses }) => {
      const ms = pauses.find(({ probe }) => probe === lane.probe)?.ms;
      return ms !== undefined && html`<${Badge} tone=${pauseTone(ms, lane)} title="Longest pause">${timeText(ms)}<//>`;
    },
  });
  const columns = [{ title: "Step", wrap: true, cell: describe }, STATUS, ...lanes.map(pause)];
  return html`<${Table} label="Steps" columns=${columns} rows=${steps} />`;
}

/** @param {{checks: Check[]}} props */
export function Checks({ checks }) {
  /** @type {Column<Check>[]} */
  const columns = [
    { title: "Check", cell: ({ title }) => title },
    STATUS,
    {
      title: "Evidence",
      wrap: true,
      cell: ({ reason, violations }) => html`<span class="muted">${reason}</span>${warnings(violations)}`,
    },
  ];
  return html`<${Table} label="Checks" columns=${columns} rows=${checks} empty="The checks run after each completed step." />`;
}

/** @param {string[]} texts */
function warnings(texts) {
  const lines = texts.map((text) => html`<div class="drill-warning">${text}</div>`);
  const rest = lines.splice(MAX_WARNINGS);
  return html`${lines}${rest.length > 0 && html`<details><summary>${rest.length} more</summary>${rest}</details>`}`;
}
