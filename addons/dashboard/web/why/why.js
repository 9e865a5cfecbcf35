// Why a Pod is pending: at once what its status says, then the answer of `trireme why`.
import { useRequest } from "../core/api.js";
import { count, plural } from "../core/format.js";
import { objectUrl } from "../core/kinds.js";
import { html, useState } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { Status } from "../ui/indicators.js";
import { Card, Facts } from "../ui/layout.js";
import { Notice } from "../ui/states.js";
import { Table } from "../ui/table.js";
import { reportedCauses } from "./causes.js";

/**
 * @typedef {{name: string, findings: {message: string}[]}} NodeReport
 * @typedef {{status: string, node: string | null, findings: {message: string}[], nodes: NodeReport[], notes: string[],
 *   suggestion: {node: string, description: string, verified: boolean} | null}} Explanation
 */

/** @type {import("../ui/table.js").Column<NodeReport>[]} */
const COLUMNS = [
  { title: "Node", cell: ({ name }) => html`<a href=${objectUrl("nodes", "", name)}>${name}</a>` },
  {
    title: "Obstacles",
    wrap: true,
    cell: ({ findings }) =>
      findings.length
        ? findings.map(({ message }) => html`<div>${message}</div>`)
        : html`<${Status} tone="ok" text="None" />`,
  },
];

/** @param {{object: import("../core/api.js").KubeObject}} props */
export function WhyPending({ object }) {
  const [large, setLarge] = useState(false);
  const { namespace, name } = object.metadata;
  const node = object.spec.nodeName;
  const causes = reportedCauses(object).map(({ source, message }) => [source, message]);
  // A large cluster is read only on request.
  const version = large ? "" : causes.join();
  const query = { namespace, name, large: String(large) };
  const { data, error, loading, reload } = useRequest(node ? null : "/gateway/why", { query, version });
  const again = html`<${Button} small icon="refresh-cw" onClick=${reload}>Check again<//>`;
  const silence = node ? `Node ${node} has not started its containers yet.` : "No scheduler has reported on it yet.";
  return html`<${Card} title="Why it is pending" actions=${!node && !loading && error?.code !== 403 && again}>
    <div class="stack" style=${{ fontSize: "var(--text-sm)" }}>
      ${causes.length ? html`<${Facts} rows=${causes} />` : html`<div>${silence}</div>`}
      ${loading && html`<div class="row muted"><span class="spinner" />Trying the Pod on each node…</div>`}
      ${error ? html`<${NoAnalysis} error=${error} onInsist=${() => setLarge(true)} />` : data && html`<${Analysis} ...${data} />`}
    </div>
  <//>`;
}

/** @param {{error: import("../core/api.js").Failure, onInsist: () => void}} props */
function NoAnalysis({ error: { code, reason, message }, onInsist }) {
  const cause = code === 403 ? "it needs the permission to list all nodes, Pods and volumes" : message;
  return html`<div class="row">
    <span class="muted" title=${message}>No analysis by node: ${cause}</span>
    ${reason === "LargeCluster" && html`<${Button} small onClick=${onInsist}>Analyze anyway<//>`}
  </div>`;
}

/** @param {{explanation: Explanation, totalNodes: number, fittingNodes: number}} props */
function Analysis({ explanation: { status, findings, nodes, notes, suggestion }, totalNodes, fittingNodes }) {
  if (status === "Bound") return undefined;
  const rows = nodes.filter((node) => status !== "Blocked" || node.findings.length);
  const closest = totalNodes > nodes.length ? ` These ${nodes.length} come closest:` : "";
  const fit = `It fits on ${count(fittingNodes)} of ${plural(totalNodes, "node")}.${closest}`;
  const advice = html`<${Notice} title=${suggestion?.verified ? "Smallest change" : "Next step"}>
    ${suggestion?.description}${suggestion?.verified && `; then it fits on ${suggestion.node}`}
  <//>`;
  return html`
    ${findings.map(({ message }) => html`<${Notice} tone="warn">${message}<//>`)}
    ${suggestion && advice}
    ${status !== "Blocked" && html`<div>${fit}</div>`}
    ${rows.length > 0 && html`<${Card} flush><${Table} label="Obstacles by node" columns=${COLUMNS} rows=${rows} /><//>`}
    ${notes.map((note) => html`<div class="muted">${note}</div>`)}`;
}
