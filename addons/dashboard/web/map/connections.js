// The map as a table.

import { count } from "../core/format.js";
import { objectUrl } from "../core/kinds.js";
import { html } from "../core/view.js";
import { Badge } from "../ui/indicators.js";
import { Table } from "../ui/table.js";
import { byteRate, portNames, rate, troubleFirst, VERDICT_TONES } from "./link.js";
import { fullName } from "./vertex.js";

/** @typedef {import("./link.js").Link} Link */

/** @param {{link: Link}} props */
export function Verdict({ link }) {
  return html`<span class="map-verdict">
    <${Badge} tone=${VERDICT_TONES[link.verdict]}>${link.verdict}<//>
    ${link.policies.map(
      ({ namespace, name, direction }) => html`<a title="NetworkPolicy ${namespace}/${name}, ${direction}"
        href=${objectUrl("networkpolicies.networking.k8s.io", namespace, name)}>${name}</a>`,
    )}
  </span>`;
}

/** @param {{links: Link[], onSelect: (id: string) => void}} props */
export function Connections({ links, onSelect }) {
  const pick = (/** @type {string} */ id, text = fullName(id)) =>
    html`<button type="button" class="map-pick" onClick=${() => onSelect(id)}>${text}</button>`;
  /** @type {import("../ui/table.js").Column<Link>[]} */
  const columns = [
    { title: "Client", cell: (link) => pick(link.source) },
    { title: "Server", cell: (link) => pick(link.destination) },
    { title: "Ports", cell: (link) => pick(link.id, portNames(link)) },
    { title: "Verdict", cell: (link) => html`<${Verdict} link=${link} />` },
    { title: "New", align: "right", cell: ({ traffic }) => rate(traffic.connectionsPerSecond) },
    { title: "Open", align: "right", cell: ({ traffic }) => count(traffic.open) },
    { title: "Sent", align: "right", cell: ({ traffic }) => byteRate(traffic.sentBytesPerSecond) },
    { title: "Received", align: "right", cell: ({ traffic }) => byteRate(traffic.receivedBytesPerSecond) },
  ];
  return html`<div class="map-table">
    <${Table} label="Connections" columns=${columns} rows=${troubleFirst(links)} empty="No traffic seen"
      rowKey=${(/** @type {Link} */ link) => link.id} />
  </div>`;
}
