// The effect that a changed template has on a workload's Pods.
import { html } from "../core/view.js";
import { Notice } from "../ui/states.js";

/** @param {{object: import("../core/api.js").KubeObject}} props */
export function Strategy({ object: { spec } }) {
  const { type, rollingUpdate } = spec.strategy ?? spec.updateStrategy ?? {};
  const warning = [
    spec.paused && "The Deployment is paused. Resume it first, by removing spec.paused.",
    type === "Recreate" && "The strategy is Recreate: all Pods stop before new ones start.",
    type === "OnDelete" && "The strategy is OnDelete: a Pod is replaced only when you delete it.",
    rollingUpdate?.partition && `Only the Pods from ordinal ${rollingUpdate.partition} on are replaced.`,
  ].find(Boolean);
  return warning ? html`<${Notice} tone="warn">${warning}<//>` : html`<p>A rolling update replaces its Pods.</p>`;
}
