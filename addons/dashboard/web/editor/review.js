// The dialog between editing and saving: the dry run's diff, or the conflicts to decide first.
import { isSecret, MASK, maskSecret } from "../core/secrets.js";
import { html } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { Dialog } from "../ui/dialog.js";
import { Notice } from "../ui/states.js";
import { Diff } from "./diff.js";
import { toYaml } from "./document.js";
import { equal } from "./merge.js";
import { editable } from "./update.js";

/** @import {Edit, Outcome} from "./update.js" */
/**
 * @typedef {{edit: Edit, outcome: Outcome, revealed: boolean, busy: boolean, onClose: () => void,
 *   write: (edit: Edit, reviewed?: Outcome) => void}} Props
 */

/** @param {{warnings: string[]}} props */
export function Warnings({ warnings }) {
  return warnings.map((warning) => html`<${Notice} tone="warn">Warning: ${warning}<//>`);
}

/** @param {Props} props */
export function Review(props) {
  const { edit, outcome, revealed, busy, onClose, write } = props;
  if (!outcome.result) return html`<${Conflict} ...${props} />`;
  const [base, before, after] = [edit.base, outcome.latest, outcome.result].map((one) => editable(edit.kind, one));
  const shown = (revealed ? [before, after] : [maskSecret(before), maskSecret(after, before)]).map(toYaml);
  const replaced = edit.base.metadata.uid !== outcome.latest.metadata.uid;
  const footer = html`<${Button} autofocus disabled=${busy} onClick=${onClose}>Back to editing<//>
    <${Button} type="submit" variant="primary" busy=${busy} disabled=${equal(before, after)}>Save<//>`;
  return html`<${Dialog} wide title="Review changes to ${edit.base.metadata.name}" footer=${footer} onClose=${onClose}
    onSubmit=${() => write(edit, outcome)}>
    <p class="muted">The result of a dry run on the server, with its defaults and admission.</p>
    ${replaced && html`<${Notice} tone="warn">The ${base.kind} was deleted and created again while you edited it.<//>`}
    ${!equal(base, before) && html`<${Notice}>It has changed meanwhile; this compares with its latest state.<//>`}
    <${Warnings} warnings=${outcome.warnings} />
    <${Diff} before=${shown[0]} after=${shown[1]} />
  <//>`;
}

/** @param {Props} props */
function Conflict({ edit, outcome, revealed, busy, onClose, write }) {
  const [conflict, ...others] = outcome.conflicts;
  /** @param {"mine" | "theirs"} keep */
  const decide = (keep) => () => write({ ...edit, decisions: [...edit.decisions, { ...conflict, keep }] });
  /** @param {unknown} value */
  const show = (value) => {
    if (value === undefined) return "(removed)";
    return isSecret(edit.base) && !revealed ? MASK : toYaml(value);
  };
  const footer = html`<${Button} autofocus disabled=${busy} onClick=${onClose}>Back to editing<//>
    <${Button} disabled=${busy} onClick=${decide("theirs")}>Keep the cluster's<//>
    <${Button} disabled=${busy} onClick=${decide("mine")}>Use mine<//>`;
  return html`<${Dialog} wide title="Conflicting change" footer=${footer} onClose=${onClose}>
    <${Notice} tone="warn" title="Nothing was saved">
      <code>${conflict.field}</code> was also changed in the cluster while you edited it.
      ${others.length > 0 && ` Further conflicts: ${others.length}.`}
    <//>
    <div class="editor-sides">
      <div><h3>In the cluster</h3><pre>${show(conflict.theirs)}</pre></div>
      <div><h3>Yours</h3><pre>${show(conflict.mine)}</pre></div>
    </div>
  <//>`;
}
