// The dialog of an action with one request. It stays open with the error if that fails.
import { k8s } from "../core/api.js";
import { html, useEffect, useState } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { Dialog } from "../ui/dialog.js";
import { Notice } from "../ui/states.js";
import { toast } from "../ui/toast.js";
import { nameOf, pathOf } from "./target.js";

/** @import {Failure} from "../core/api.js" */
/** @import {DialogProps, Target} from "./target.js" */

/**
 * @param {DialogProps & {verb: string, done: string, run: () => Promise<unknown>, danger?: boolean,
 *   disabled?: boolean, wide?: boolean, children?: import("../core/view.js").View}} props
 */
export function Confirmation({ verb, done, run, danger, disabled, wide, onClose, children, ...target }) {
  const [{ busy, error }, setState] = useState(/** @type {{busy?: boolean, error?: string}} */ ({}));
  const [dialog] = useState({ open: true });
  useEffect(() => () => Object.assign(dialog, { open: false }), []);
  const submit = async () => {
    if (busy || disabled) return;
    setState({ busy: true });
    try {
      await run();
      toast(`${nameOf(target)} ${done}`);
      onClose();
    } catch (failure) {
      const message = await explain(target, /** @type {Failure} */ (failure));
      if (dialog.open) setState({ error: message });
      else toast(`${verb} ${nameOf(target)}: ${message}`, "bad");
    }
  };
  const { namespace } = target.object.metadata;
  const footer = html`<${Button} autofocus disabled=${busy} onClick=${onClose}>Cancel<//>
    <${Button} type="submit" variant=${danger ? "danger" : "primary"} busy=${busy} disabled=${disabled}>${verb}<//>`;
  return html`<${Dialog} title="${verb} ${nameOf(target)}" wide=${wide} footer=${footer} onClose=${onClose}
    onSubmit=${submit}>
    ${namespace && html`<p class="muted">In namespace ${namespace}</p>`}
    ${error && html`<${Notice} tone="bad">${error}<//>`}
    ${children}
  <//>`;
}

/**
 * The server reports another UID as a failed precondition or as an immutable field.
 * @param {Target} target
 * @param {Failure} failure
 */
async function explain(target, { code, message }) {
  const current = (code === 409 || code === 422) && (await k8s(pathOf(target)).catch(() => undefined));
  if (!current || current.metadata.uid === target.object.metadata.uid) return message;
  return `${nameOf(target)} was deleted and created again. The new one was not changed.`;
}

/**
 * Loads the data of a dialog once, so that nothing changes under the user's eyes before they confirm it.
 * @template T
 * @param {() => Promise<T>} load
 */
export function useLoaded(load) {
  const [state, setState] = useState(/** @type {{data?: T, error?: Failure}} */ ({}));
  useEffect(() => {
    load().then(
      (data) => setState({ data }),
      (error) => setState({ error }),
    );
  }, []);
  return state;
}
