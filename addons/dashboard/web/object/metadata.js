// Owners, labels and annotations.
import { useRequest } from "../core/api.js";
import { apiPath, kindOf, listUrl } from "../core/kinds.js";
import { maskSecret } from "../core/secrets.js";
import { html } from "../core/view.js";
import { Card, Facts } from "../ui/layout.js";
import { Entry } from "./data.js";
import { ago, code, lines, link, reference } from "./values.js";

/** @import {Json, KubeObject} from "../core/api.js" */

/** Owner references can form a cycle. */
const MAX_OWNER_DEPTH = 4;

/** @param {{kind: import("../core/kinds.js").Kind, object: KubeObject}} props */
export function Metadata({ kind, object: { metadata } }) {
  const { namespace } = metadata;
  const labels = Object.entries(metadata.labels ?? {}).map(
    ([key, value]) =>
      html`<a href=${listUrl(kind, { namespace, q: `${key}=${value}` })}><span class="muted">${key}=</span>${value}</a>`,
  );
  const rows = [
    ["Namespace", link("namespaces", "", namespace)],
    ["Created", ago(metadata.creationTimestamp)],
    [
      "Owned by",
      lines(metadata.ownerReferences, (owner) => html`<${Owner} owner=${owner} namespace=${namespace} depth=${1} />`),
    ],
    ["Labels", labels.length > 0 && html`<div class="object-labels">${labels}</div>`],
    [metadata.deletionTimestamp ? "Deletion waits for" : "Finalizers", lines(metadata.finalizers, code)],
    ["UID", code(metadata.uid)],
  ];
  return html`<${Card} title="Metadata"><${Facts} rows=${rows} /><//>`;
}

/** @param {{object: KubeObject}} props */
export function Annotations({ object }) {
  const masked = maskSecret(object).metadata.annotations;
  const entries = Object.entries(object.metadata.annotations ?? {}).map(
    ([name, text]) => html`<${Entry} key=${name} name=${name} text=${text} secret=${masked[name] !== text} />`,
  );
  return entries.length > 0 && html`<${Card} title="Annotations" flush>${entries}<//>`;
}

/**
 * An owner, followed by its own controller.
 * @param {{owner: Json, namespace?: string, depth: number}} props
 * @returns {import("../core/view.js").View}
 */
function Owner({ owner, namespace, depth }) {
  const kind = kindOf(owner.apiVersion, owner.kind);
  const { data } = useRequest(kind && depth < MAX_OWNER_DEPTH ? `/k8s${apiPath(kind, namespace, owner.name)}` : null);
  const next =
    data?.metadata?.uid === owner.uid && data.metadata.ownerReferences?.find((/** @type {Json} */ it) => it.controller);
  return html`${reference(owner, namespace)}
    ${next && html`<div><span class="muted">of </span><${Owner} owner=${next} namespace=${namespace} depth=${depth + 1} /></div>`}`;
}
