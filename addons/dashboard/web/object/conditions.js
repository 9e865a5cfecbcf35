// The conditions of an object.
import { html } from "../core/view.js";
import { Age, Status } from "../ui/indicators.js";
import { Card } from "../ui/layout.js";
import { Table } from "../ui/table.js";
import { conditionsOf } from "./kinds/generic.js";

/** @import {Json, KubeObject} from "../core/api.js" */

/** Conditions that report a problem when they are true. */
const ABNORMAL = /Pressure|Unavailable|Fail|Error|Degraded|Stalled|Denied|DisruptionTarget|Remaining|NonStructural/;
/** Conditions that should be true. The polarity of any other is unknown, so it gets no colour. */
const NORMAL =
  /Ready|Available|Progressing|Initialized|Scheduled|Complete|Established|Accepted|Approved|Synced|Healthy|Active|^Able/;

/** @type {import("../ui/table.js").Column<Json>[]} */
const COLUMNS = [
  { title: "Type", cell: (it) => it.type },
  { title: "Status", cell: (it) => html`<${Status} text=${String(it.status)} tone=${conditionTone(it)} />` },
  { title: "Reason", cell: (it) => String(it.reason ?? "") },
  { title: "Message", wrap: true, cell: (it) => String(it.message ?? "") },
  { title: "Since", align: "right", cell: (it) => html`<${Age} time=${it.lastTransitionTime} />` },
];

/** @param {{object: KubeObject}} props */
export function Conditions({ object }) {
  const rows = conditionsOf(object);
  if (!rows.length) return null;
  return html`<${Card} title="Conditions" flush><${Table} label="Conditions" columns=${COLUMNS} rows=${rows} /><//>`;
}

/** @param {Json} condition */
function conditionTone({ type, status, reason }) {
  if (status === "Unknown") return "warn";
  if (ABNORMAL.test(type)) return status === "True" ? "bad" : "ok";
  if (!NORMAL.test(type) || reason === "PodCompleted") return "neutral";
  return status === "True" ? "ok" : "warn";
}
