// One version of an object: its difference from the one before, or its whole text.
import { html, useState } from "../core/view.js";
import { Diff } from "../editor/diff.js";
import { toYaml } from "../editor/document.js";
import { isRounded } from "../editor/exact.js";
import { CopyButton, Segmented } from "../ui/controls.js";
import { Card } from "../ui/layout.js";
import { Table } from "../ui/table.js";

/** @import {KubeObject} from "../core/api.js" */
/**
 * @typedef {{path: string, old: unknown, new: unknown}} Difference
 * @typedef {{revision: number, time: string | null, operation: "oldest" | "created" | "updated" | "deleted",
 *   writers: string[], differences: Difference[], object: KubeObject | null}} Entry A deletion and a hidden Secret
 *   have no object.
 */

const LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration";
const FORMS = [
  { id: "changes", label: "Changes" },
  { id: "whole", label: "Whole object" },
];
/** @type {import("../ui/table.js").Column<Difference>[]} */
const HIDDEN_COLUMNS = [
  { title: "Field", wrap: true, cell: ({ path }) => html`<span class="mono">${path}</span>` },
  {
    title: "Change",
    cell: (change) => (change.old === null && "added") || (change.new === null ? "removed" : "changed"),
  },
];

/** @param {{entry: Entry, previous?: Entry, actions?: import("../core/view.js").View}} props */
export function Version({ entry: { revision, operation, object, differences }, previous, actions }) {
  const [form, setForm] = useState("changes");
  const title = `Revision ${revision}`;
  if (!object) {
    const empty = operation === "deleted" ? "The object was deleted." : "The values of this Secret are hidden.";
    return html`<${Card} title=${title} actions=${actions} flush>
      <${Table} label="Changed fields" columns=${HIDDEN_COLUMNS} rows=${differences} empty=${empty} />
    <//>`;
  }
  const before = operation === "updated" && previous?.object;
  const text = textOf(object);
  const rounded = html`<span class="muted">Integers above 2^53 are rounded here</span>`;
  const controls = html`${actions}
    ${before && html`<${Segmented} label="Form" options=${FORMS} value=${form} onChange=${setForm} />`}
    ${isRounded(object) ? rounded : html`<${CopyButton} text=${text} label="Copy this version" />`}`;
  return html`<${Card} title=${title} actions=${controls}>
    ${before && form === "changes" ? html`<${Diff} key=${revision} before=${textOf(before)} after=${text} />` : html`<pre class="history-text">${text}</pre>`}
  <//>`;
}

/**
 * Leaves out the fields that change with each write, repeat others, or keep a copy from being applied.
 * @param {KubeObject} object
 */
function textOf(object) {
  const copy = structuredClone(object);
  for (const field of ["resourceVersion", "generation", "uid"]) Reflect.deleteProperty(copy.metadata, field);
  Reflect.deleteProperty(copy.metadata.annotations ?? {}, LAST_APPLIED);
  return toYaml(copy);
}
