// The card of the nodes and their load.
import { count } from "../core/format.js";
import { listUrl, objectUrl } from "../core/kinds.js";
import { html } from "../core/view.js";
import { Meter, Status } from "../ui/indicators.js";
import { Table } from "../ui/table.js";
import { SourceCard } from "./source-card.js";

/** @import {Load, Nodes, Source} from "./model.js" */
/** @typedef {import("../ui/table.js").Column<Nodes["rows"][number]>} Column */

/** @type {(title: string, resource: keyof Load) => Column} */
const usage = (title, resource) => ({
  title,
  cell: ({ name, load }) =>
    load ? html`<${Meter} label="${title} of ${name}" value=${load[resource].usage} max=${1} />` : "–",
});
/** @type {Column[]} */
const COLUMNS = [
  { title: "Node", cell: ({ name }) => html`<a href=${objectUrl("nodes", "", name)}>${name}</a>` },
  { title: "Status", cell: ({ status }) => html`<${Status} text=${status} />` },
  usage("CPU", "cpu"),
  usage("Memory", "memory"),
];

/** @param {{nodes: Source<Nodes>}} props */
export function NodesCard({ nodes }) {
  const content = (/** @type {Nodes} */ { rows, total, loadError }) => html`
    <${Table} label="Nodes" columns=${COLUMNS} rows=${rows} empty="The cluster has no nodes." />
    ${total > rows.length && html`<p class="overview-note">The ${rows.length} least healthy and busiest of ${count(total)} nodes.</p>`}
    ${loadError && html`<p class="overview-note">No load: ${loadError}</p>`}`;
  return html`<${SourceCard} title="Nodes" source=${nodes} content=${content} permission="list nodes"
    actions=${html`<a href=${listUrl("nodes")}>All nodes</a>`} />`;
}
