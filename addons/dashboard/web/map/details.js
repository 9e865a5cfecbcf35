// The panel of the selected vertex or link: its connections, and the controls of its API object.

import { bytes, count } from "../core/format.js";
import { apiPath, objectUrl, useKinds } from "../core/kinds.js";
import { podSelector } from "../core/selectors.js";
import { podStatus } from "../core/status.js";
import { html, useLayoutEffect, useRef } from "../core/view.js";
import { useWatch } from "../core/watch.js";
import { Button } from "../ui/controls.js";
import { Age, Status } from "../ui/indicators.js";
import { Facts } from "../ui/layout.js";
import { Lazy } from "../ui/lazy.js";
import { Verdict } from "./connections.js";
import { byteRate, caption, portName, portNames, rate, troubleFirst } from "./link.js";
import { showMap } from "./toolbar.js";
import { describe, fullName, healthOf } from "./vertex.js";

/** @typedef {import("./link.js").Link} Link */
/** @typedef {(id: string) => void} Select */
/** @typedef {{id: string, graph: import("./live.js").Graph, onSelect: Select}} Props */

const loadActions = () => import("../actions/actions.js").then((module) => module.ObjectActions);

const EXPLANATIONS = {
  Allowed: "",
  Denied: "Network policies isolate one end, and none of their rules allows these connections.",
  Failed: "The server refused these connections or did not answer.",
};

/** @param {Props} props */
export function Details({ id, graph, onSelect }) {
  const panel = useRef(/** @type {HTMLElement | null} */ (null));
  const opener = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    const active = document.activeElement;
    if (active instanceof HTMLButtonElement && !panel.current?.contains(active)) opener.current = active;
    panel.current?.focus();
  }, [id]);
  const close = () => {
    onSelect("");
    opener.current?.focus({ preventScroll: true });
  };
  /** @param {KeyboardEvent & {target: Element}} event */
  const onKeyDown = ({ key, target }) => key === "Escape" && !target.closest("dialog, [role=menu]") && close();
  const link = graph.links.find((link) => link.id === id);
  const isLink = />(Allowed|Denied|Failed)$/.test(id);
  const { name, kind } = isLink ? { name: "Connections", kind: link && portNames(link) } : describe(id);
  return html`<aside class="map-details" aria-label="Details" tabindex="-1" ref=${panel} onKeyDown=${onKeyDown}>
    <header>
      <div><h2>${name}</h2><span class="muted">${kind}</span></div>
      <${Button} small variant="ghost" icon="x" label="Close details" onClick=${close} />
    </header>
    ${!link && !graph.vertices.some((vertex) => vertex.id === id) && html`<p class="muted">Not on the map now.</p>`}
    ${link && html`<${LinkDetails} link=${link} onSelect=${onSelect} />`}
    ${!isLink && html`<${VertexDetails} key=${id} id=${id} graph=${graph} onSelect=${onSelect} />`}
  </aside>`;
}

/**
 * Name of a kind in a vertex's id (`Workload` of the flows API).
 * @param {import("../core/kinds.js").Kind} kind
 */
const nameOf = ({ kind, group }) => (["", "apps", "batch"].includes(group) ? kind : `${kind}.${group}`);

/**
 * Watches the API object of a vertex.
 * @param {import("./vertex.js").Description} description
 */
function useObject({ object: reference, namespace }) {
  const kind = useKinds().find((kind) => nameOf(kind) === reference?.kind && kind.namespaced === Boolean(namespace));
  const fieldSelector = `metadata.name=${reference?.name}`;
  const { items, error } = useWatch(kind ? { path: apiPath(kind, namespace), fieldSelector } : null);
  const found = items.find((item) => item.metadata.name === reference?.name);
  return { kind, error, object: kind && found && { ...found, apiVersion: kind.apiVersion, kind: kind.kind } };
}

/** @param {Props} props */
function VertexDetails({ id, graph, onSelect }) {
  const description = describe(id);
  const { namespace, container, within, parts, note } = description;
  const { kind, object, error } = useObject(description);
  const vertex = graph.vertices.find((vertex) => vertex.id === id);
  const isPod = object && kind?.id === "pods";
  const health = isPod && !within ? { text: podStatus(object) } : vertex && healthOf(vertex);
  const node = object?.spec?.nodeName;
  const page = kind && object && objectUrl(kind, namespace, object.metadata.name);
  const tab = (/** @type {string} */ tab) => `${page}?${new URLSearchParams(container ? { tab, container } : { tab })}`;
  const facts = [
    ["Status", health && html`<${Status} ...${health} />`],
    ["Namespace", namespace],
    [kind?.kind, page && html`<a href=${page}>${object.metadata.name}</a>`],
    ["Container", description.kind === "Process" && container],
    ["Node", node && html`<a href=${objectUrl("nodes", "", node)}>${node}</a>`],
    ["Address", object?.status?.podIP],
    ["Age", object && !within && html`<${Age} time=${object.metadata.creationTimestamp} />`],
  ];
  return html`
    ${note && html`<p class="muted">${note}</p>`}
    <${Facts} rows=${facts} />
    <div class="row">
      ${
        parts &&
        html`<${Button} small icon="zoom-in" onClick=${() => showMap({ level: parts.level, focus: id, q: null })}>
          Show ${parts.label}
        <//>`
      }
      ${object && (isPod || podSelector(object)) && html`<${Button} small icon="file-text" href=${tab("logs")}>Logs<//>`}
      ${isPod && html`<${Button} small icon="terminal" href=${tab("terminal")}>Terminal<//>`}
    </div>
    ${
      object &&
      html`<section>
        <h3>Controls of the ${object.kind}</h3>
        <div class="row"><${Lazy} load=${loadActions} kind=${kind} object=${object} compact /></div>
      </section>`
    }
    ${error && html`<p class="muted">No controls: ${error.message}</p>`}
    <${Peers} title="Inbound" end="source" onSelect=${onSelect}
      links=${graph.links.filter((link) => link.destination === id)} />
    <${Peers} title="Outbound" end="destination" onSelect=${onSelect}
      links=${graph.links.filter((link) => link.source === id)} />`;
}

/** @param {{title: string, links: Link[], end: "source" | "destination", onSelect: Select}} props */
function Peers({ title, links, end, onSelect }) {
  const row = (/** @type {Link} */ link) => {
    const [first, second] = caption(link);
    return html`<button type="button" key=${link.id} class="map-peer map-${link.verdict.toLowerCase()}"
      onClick=${() => onSelect(link.id)}>
      <span>${fullName(link[end])}</span><span>${first}</span><small>${portNames(link)}</small><small>${second}</small>
    </button>`;
  };
  return html`<section aria-label=${title}>
    <h3>${title}</h3>
    ${links.length > 0 ? troubleFirst(links).map(row) : html`<p class="muted">None on this map</p>`}
  </section>`;
}

/** @param {{link: Link, onSelect: Select}} props */
function LinkDetails({ link, onSelect }) {
  const pick = (/** @type {string} */ id) =>
    html`<button type="button" class="map-pick" onClick=${() => onSelect(id)}>${fullName(id)}</button>`;
  const facts = [
    ["Client", pick(link.source)],
    ["Server", pick(link.destination)],
    ["Verdict", html`<${Verdict} link=${link} />`],
    ["Direction", [...new Set(link.policies.map(({ direction }) => direction))].join(", ")],
  ];
  return html`<${Facts} rows=${facts} />
    ${EXPLANATIONS[link.verdict] && html`<p class="muted">${EXPLANATIONS[link.verdict]}</p>`}
    ${link.ports.map((port) => html`<${PortDetails} port=${port} isAllowed=${link.verdict === "Allowed"} />`)}`;
}

/** @param {{port: import("./link.js").Port, isAllowed: boolean}} props */
function PortDetails({ port, isAllowed }) {
  const { service, traffic } = port;
  const url = service && objectUrl("services", service.namespace, service.name);
  const facts = [
    ["Service", service && html`<a href=${url}>${service.name}:${service.port}</a>`],
    [isAllowed ? "New" : "Attempts", `${rate(traffic.connectionsPerSecond)}, ${count(traffic.connections)} in all`],
    ["Open", isAllowed && count(traffic.open)],
    ["Sent", isAllowed && `${byteRate(traffic.sentBytesPerSecond)}, ${bytes(traffic.sentBytes)} in all`],
    ["Received", isAllowed && `${byteRate(traffic.receivedBytesPerSecond)}, ${bytes(traffic.receivedBytes)} in all`],
  ];
  return html`<section><h3>${portName(port)}</h3><${Facts} rows=${facts} /></section>`;
}
