// The view "Map": the connections of the cluster, as a picture or a table.

import { count, plural } from "../core/format.js";
import { useQuery } from "../core/router.js";
import { html, stylesheet } from "../core/view.js";
import { Button, Segmented } from "../ui/controls.js";
import { Badge } from "../ui/indicators.js";
import { PageHeader } from "../ui/layout.js";
import { Empty, Failed, Loading, Notice, StaleNotice } from "../ui/states.js";
import { Canvas } from "./canvas.js";
import { Connections } from "./connections.js";
import { Details } from "./details.js";
import { VERDICT_TONES } from "./link.js";
import { useGraph } from "./live.js";
import { showMap, Toolbar, useSelection } from "./toolbar.js";

/** @typedef {import("./live.js").Graph} Graph */

await stylesheet(new URL("./map.css", import.meta.url));

const FORMS = [
  { id: "graph", label: "Graph" },
  { id: "table", label: "Table" },
];
const LISTENING = "Listening for connections…";
/** Advice by status code. */
const ADVICE = new Map([
  [403, "Pick a namespace in which you may list flows, or list Pods and read their logs."],
  [404, "The map needs masters that serve flows.trireme.dev."],
]);
/** Number of nodes that a warning names. */
const NAMED_NODES = 3;

export function MapView() {
  const selection = useSelection();
  const [form, setForm] = useQuery("view", "graph");
  const [selected, select] = useQuery("selected");
  const { name, graph, error, retry } = useGraph(selection);
  const content = () => {
    if (!graph && error) return html`<${Failed} error=${error} onRetry=${retry}>${ADVICE.get(error.code ?? 0)}<//>`;
    if (!graph) return html`<${Loading} />`;
    if (graph.vertices.length === 0) {
      return graph.starting ? html`<${Loading} label=${LISTENING} />` : html`<${Nothing} ...${selection} />`;
    }
    if (form === "table") return html`<${Connections} links=${graph.links} onSelect=${select} />`;
    return html`<${Canvas} key=${name} name=${name} graph=${graph} home=${selection.namespace}
      selected=${selected} onSelect=${select} />`;
  };
  return html`<${PageHeader} title="Map" badge=${graph && !error && html`<${Summary} ...${graph} />`}>
      <${Segmented} label="View" options=${FORMS} value=${form} onChange=${setForm} />
    <//>
    <${Toolbar} ...${selection} />
    <div class="fill">
      <div class="card map-frame">
        ${content()}
        ${graph && selected && html`<${Details} id=${selected} graph=${graph} onSelect=${select} />`}
      </div>
    </div>
    ${graph && html`<${StaleNotice} error=${error} /><${Gaps} ...${graph} />`}`;
}

/** @param {Graph} graph */
function Summary({ starting, links }) {
  if (starting) return html`<${Badge} tone="info">${LISTENING}<//>`;
  return Object.entries(VERDICT_TONES).map(([verdict, tone]) => {
    const number = links.filter((link) => link.verdict === verdict).length;
    return number > 0 && html`<${Badge} tone=${tone}>${count(number)} ${verdict.toLowerCase()}<//>`;
  });
}

/** @param {import("./live.js").Selection} selection */
function Nothing({ search, focus, level, system }) {
  if (search || focus) {
    return html`<${Empty} title="Nothing matches" icon="search-x">
      <${Button} onClick=${() => showMap({ q: null, focus: null })}>Show everything<//>
    <//>`;
  }
  return html`<${Empty} title="Nothing on the map yet" icon="waypoints">
    <p>${level === "process" ? "Processes appear with their connections." : "Pods and their connections appear here."}</p>
    ${!system && html`<${Button} onClick=${() => showMap({ system: "true" })}>Show DNS and system<//>`}
  <//>`;
}

/**
 * Says what the map lacks. It stands below the map, which it would otherwise push down.
 * @param {Graph} graph
 */
function Gaps({ problems, omittedVertices, omittedLinks, omittedFlows, limitedTo }) {
  const omitted = [
    omittedVertices && plural(omittedVertices, "box", "boxes"),
    omittedLinks && plural(omittedLinks, "arrow"),
  ].filter(Boolean);
  const remarks = [
    limitedTo.length > 0 && `You may not see the whole cluster. This map covers ${limitedTo.join(", ")}.`,
    omitted.length > 0 && `Left out: ${omitted.join(" and ")}. Search or pick a namespace to see them.`,
    omittedFlows > 0 && `The API server left out ${plural(omittedFlows, "quiet flow")}.`,
  ].filter(Boolean);
  const lines = problems.map(({ count: number, nodes, message }) => {
    const named = nodes.slice(0, NAMED_NODES);
    const rest = number > named.length ? ` and ${count(number - named.length)} more` : "";
    return html`<div>${named.length > 0 ? named.join(", ") + rest : plural(number, "node")}: ${message}</div>`;
  });
  return html`${remarks.length > 0 && html`<${Notice}>${remarks.join(" ")}<//>`}
    ${
      lines.length > 0 &&
      html`<${Notice} tone="warn" title="Connections of some nodes are missing"><div class="map-problems">${lines}</div><//>`
    }`;
}
