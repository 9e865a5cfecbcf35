// `kubectl cordon` and `kubectl uncordon`.
import { html } from "../core/view.js";
import { Confirmation } from "./confirmation.js";
import { patchSpec } from "./target.js";

/** @param {import("./target.js").DialogProps} props */
export function Cordon(props) {
  const unschedulable = !props.object.spec?.unschedulable;
  const [verb, done, effect] = unschedulable
    ? ["Cordon", "cordoned", "The scheduler places no new Pods on this node. Its Pods keep running."]
    : ["Uncordon", "uncordoned", "The scheduler places Pods on this node again."];
  return html`<${Confirmation} ...${props} verb=${verb} done=${done} run=${() => patchSpec(props, { unschedulable })}>
    <p>${effect}</p>
  <//>`;
}
