// `kubectl delete`, with its default of a cascade in the background.
import { k8s } from "../core/api.js";
import { html, useState } from "../core/view.js";
import { Checkbox, Field } from "../ui/controls.js";
import { Notice } from "../ui/states.js";
import { Confirmation, useLoaded } from "./confirmation.js";
import { consequencesOf, RULES } from "./consequences.js";
import { pathOf } from "./target.js";

/** @param {import("./target.js").DialogProps} props */
export function Delete(props) {
  const { name, uid, deletionTimestamp } = props.object.metadata;
  const rule = RULES[props.kind.id];
  const grave = rule?.grave?.(props.object);
  const { data, error } = useLoaded(() => consequencesOf(props));
  const [orphan, setOrphan] = useState(false);
  const [typed, setTyped] = useState("");
  // A policy would replace that of a deletion under way, and delete the dependents that it is orphaning.
  const propagationPolicy = deletionTimestamp ? undefined : orphan ? "Orphan" : "Background";
  const body = { apiVersion: "v1", kind: "DeleteOptions", preconditions: { uid }, propagationPolicy };
  const dependents = data?.dependents.join(", ");
  const field = html`<${Field} label=${html`Type <code>${name}</code> to confirm`}>
    <input autofocus autocomplete="off" spellcheck=${false} value=${typed}
      onInput=${(/** @type {import("../ui/controls.js").Input} */ event) => setTyped(event.currentTarget.value)} />
  <//>`;
  return html`<${Confirmation} ...${props} danger verb="Delete" done="is being deleted"
    disabled=${!(data || error) || (grave && typed.trim() !== name)}
    run=${() => k8s(pathOf(props), { method: "DELETE", body })}>
    <p>${data ? [...data.notes, "This cannot be undone."].join(" ") : (error?.message ?? "Looking for dependents…")}</p>
    ${
      dependents &&
      html`<${Notice} tone=${orphan ? "info" : "warn"}
      title=${orphan ? "Kept" : "Deleted with it"}>${dependents}<//>`
    }
    ${
      rule?.owns &&
      !deletionTimestamp &&
      html`<${Checkbox} label="Keep its dependents (--cascade=orphan)"
      checked=${orphan} onChange=${setOrphan} />`
    }
    ${grave && field}
  <//>`;
}
