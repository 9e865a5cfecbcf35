// `kubectl rollout restart` (polymorphichelpers/objectrestarter.go).
import { html, useState } from "../core/view.js";
import { Confirmation } from "./confirmation.js";
import { Strategy } from "./strategy.js";
import { patchSpec } from "./target.js";

/** @param {import("./target.js").DialogProps} props */
export function Restart(props) {
  // One time for the dialog: another attempt after a lost response must not start a second rollout.
  const [annotations] = useState({ "kubectl.kubernetes.io/restartedAt": new Date().toISOString() });
  const run = () => patchSpec(props, { template: { metadata: { annotations } } });
  return html`<${Confirmation} ...${props} verb="Restart" done="restarted" danger run=${run}
    disabled=${props.object.spec.paused}>
    <${Strategy} object=${props.object} />
  <//>`;
}
