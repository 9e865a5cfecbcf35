// The events about an object, newest first.
import { fieldIs } from "../core/selectors.js";
import { html } from "../core/view.js";
import { useWatch } from "../core/watch.js";
import { Age, Status } from "../ui/indicators.js";
import { Card } from "../ui/layout.js";
import { Table } from "../ui/table.js";
import { lastSeen } from "./kinds/cluster.js";

/** @import {KubeObject} from "../core/api.js" */

/** @type {import("../ui/table.js").Column<KubeObject>[]} */
const COLUMNS = [
  { title: "Type", cell: (it) => html`<${Status} text=${it.type || "Normal"} />` },
  { title: "Reason", cell: (it) => it.reason },
  { title: "Message", wrap: true, cell: (it) => it.message },
  { title: "From", cell: (it) => it.source?.component || it.reportingComponent },
  { title: "Count", align: "right", cell: (it) => it.series?.count ?? it.count ?? 1 },
  { title: "Last seen", align: "right", cell: (it) => html`<${Age} time=${lastSeen(it)} />` },
];

/** @param {{object: KubeObject}} props */
export function Events({ object: { apiVersion, kind, metadata } }) {
  // As in `kubectl describe`: kubelets name a node without its UID, and a mirror Pod by its static Pod's.
  const uid = metadata.annotations?.["kubernetes.io/config.mirror"] ?? metadata.uid;
  const isNode = apiVersion === "v1" && kind === "Node";
  const { items, loading, error } = useWatch({
    path: metadata.namespace ? `/api/v1/namespaces/${metadata.namespace}/events` : "/api/v1/events",
    fieldSelector: isNode
      ? `involvedObject.kind=Node,involvedObject.name=${metadata.name}`
      : fieldIs("involvedObject.uid", uid),
  });
  const rows = [...items].sort((a, b) => Date.parse(lastSeen(a)) - Date.parse(lastSeen(b))).reverse();
  const empty = error?.message ?? (loading ? "Loading…" : "No recent events");
  return html`<${Card} title="Events" flush><${Table} label="Events" columns=${COLUMNS} rows=${rows} empty=${empty} /><//>`;
}
