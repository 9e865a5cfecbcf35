// The first tab of an object.
import { podSelector } from "../core/selectors.js";
import { html } from "../core/view.js";
import { Card, Facts } from "../ui/layout.js";
import { Lazy } from "../ui/lazy.js";
import { Table } from "../ui/table.js";
import { Conditions } from "./conditions.js";
import { Containers } from "./containers.js";
import { Data } from "./data.js";
import { describe } from "./descriptions.js";
import { Events } from "./events.js";
import { Annotations, Metadata } from "./metadata.js";
import { Owned, Related } from "./related.js";

const loadWhy = () => import("../why/why.js").then((m) => m.WhyPending);
const loadUsage = () => import("./usage.js").then((m) => m.Usage);

/** @param {{kind: import("../core/kinds.js").Kind, object: import("../core/api.js").KubeObject}} props */
export function Summary(props) {
  const { kind, object } = props;
  const { facts, tables = [], related = [], owns, podSpec } = describe(kind, object);
  const phase = kind.id === "pods" && object.status?.phase;
  const runs = phase === "Running" || kind.id === "nodes" || (podSelector(object) && !object.status?.completionTime);
  return html`${phase === "Pending" && html`<${Lazy} quiet load=${loadWhy} ...${props} />`}
    <div class="grid">
      ${facts.some(([, value]) => value) && html`<${Card} title="Details" class="object-details"><${Facts} rows=${facts} /><//>`}
      <${Metadata} ...${props} />
    </div>
    ${runs && html`<${Lazy} key="usage" quiet load=${loadUsage} podSpec=${podSpec} ...${props} />`}
    ${["configmaps", "secrets"].includes(kind.id) && html`<${Data} object=${object} />`}
    ${tables.map((table) => html`<${Listing} key=${table.title} ...${table} />`)}
    ${related.map((relation) => html`<${Related} key=${relation.id} namespace=${object.metadata.namespace} ...${relation} />`)}
    <${Owned} owns=${owns} ...${props} />
    ${podSpec && html`<${Containers} object=${object} podSpec=${podSpec} />`}
    <${Conditions} object=${object} />
    ${kind.kind !== "Event" && object.metadata.uid && html`<${Events} object=${object} />`}
    <${Annotations} object=${object} />`;
}

/** @param {import("./kinds/generic.js").Listing} props */
function Listing({ title, rows, columns, empty }) {
  const cells = Object.entries(columns).map(([heading, show]) => ({
    title: heading,
    cell: (/** @type {unknown} */ row) => show(row) ?? html`<span class="muted">–</span>`,
  }));
  return html`<${Card} title=${title} flush><${Table} label=${title} rows=${rows ?? []} columns=${cells} empty=${empty} /><//>`;
}
