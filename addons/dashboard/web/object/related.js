// Live lists of the objects that an object selects or owns.
import { count } from "../core/format.js";
import { apiPath, isBuiltIn, kindById, listUrl, useKinds } from "../core/kinds.js";
import { useMetadata } from "../core/metadata.js";
import { html, useMemo } from "../core/view.js";
import { useWatch } from "../core/watch.js";
import { columnsOf } from "../list/columns.js";
import { natural, sorter } from "../list/sorting.js";
import { Badge } from "../ui/indicators.js";
import { Card } from "../ui/layout.js";
import { Table } from "../ui/table.js";

/** @import {Json, KubeObject} from "../core/api.js" */

/** The API has no index by owner. For a custom resource, these kinds and those of its own group are searched. */
const OFTEN_OWNED = [
  "deployments.apps",
  "statefulsets.apps",
  "daemonsets.apps",
  "jobs.batch",
  "pods",
  "services",
  "configmaps",
  "persistentvolumeclaims",
];
const MAX_KINDS = 20;
const POLL_INTERVAL_MS = 15_000;

/** @param {import("./kinds/generic.js").Relation & {uids?: string[]}} props */
export function Related({ id, namespace, labelSelector, fieldSelector, uids }) {
  const kind = kindById(id);
  const { items, columns, loading, error } = useWatch(
    kind ? { path: apiPath(kind, namespace), labelSelector, fieldSelector, as: "table" } : null,
  );
  const sort = useMemo(() => sorter((row) => natural(row.key), false), []);
  if (!kind) return null;
  const rows = sort(uids ? items.filter(({ uid }) => uids.includes(uid)) : items);
  const inList =
    !uids && !fieldSelector && html`<a href=${listUrl(kind, { namespace, q: labelSelector })}>Open as list</a>`;
  return html`<${Card} title=${kind.title} flush actions=${rows.length > 0 && html`${inList}<${Badge}>${count(rows.length)}<//>`}>
    <${Table} label=${kind.title} columns=${columnsOf(kind, columns, { namespaces: !namespace })} rows=${rows}
      rowKey=${(/** @type {Json} */ row) => row.key} empty=${error?.message ?? (loading ? "Loading…" : `No ${kind.title}`)} />
  <//>`;
}

/** @param {{kind: import("../core/kinds.js").Kind, object: KubeObject, owns?: string[]}} props */
export function Owned({ kind: own, object, owns = [] }) {
  const { namespace, uid } = object.metadata;
  const candidates = useKinds()
    .filter(({ id, group }) => (isBuiltIn(own) ? owns.includes(id) : OFTEN_OWNED.includes(id) || group === own.group))
    .slice(0, MAX_KINDS);
  const owned = useMetadata(candidates, namespace, POLL_INTERVAL_MS).filter(({ metadata }) =>
    metadata.ownerReferences?.some((/** @type {Json} */ owner) => owner.uid === uid),
  );
  return candidates.map(({ id }) => {
    const uids = owned.filter(({ kind }) => kind.id === id).map(({ metadata }) => metadata.uid);
    return uids.length > 0 && html`<${Related} key=${id} id=${id} namespace=${namespace} uids=${uids} />`;
  });
}
