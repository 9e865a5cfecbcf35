// Modal dialogs. The browser's <dialog> traps the focus and gives it back.
import { secret } from "../core/api.js";
import { currentLocation } from "../core/router.js";
import { html, render, useLayoutEffect, useRef, useState } from "../core/view.js";
import { Button, Field } from "./controls.js";

/** @import {View} from "../core/view.js" */
/** @import {Input} from "./controls.js" */
/** @typedef {{title: string, message: View, action: string, danger?: boolean, typed?: string}} Question */

/**
 * A bare modal, open while it is rendered.
 * @param {{label: string, class: string, onClose: () => void, children?: View}} props Others go to the element.
 */
export function Modal({ label, onClose, children, ...rest }) {
  const element = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useLayoutEffect(() => {
    const dialog = element.current;
    dialog?.showModal();
    return () => dialog?.close();
  }, []);
  /** @param {Event} event */
  const cancel = (event) => {
    if (event.target !== element.current) return;
    event.preventDefault();
    onClose();
  };
  // A second Escape closes the element even if its owner is busy and keeps it.
  const reopen = () => element.current?.showModal();
  return html`<dialog ref=${element} aria-label=${label} onCancel=${cancel} onClose=${reopen}
    ...${rest}>${children}</dialog>`;
}

/**
 * @param {{title: string, onClose: () => void, wide?: boolean, footer?: View, onSubmit?: () => void,
 *   children?: View}} props
 */
export function Dialog({ title, onClose, wide, footer, onSubmit, children }) {
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault();
    onSubmit?.();
  };
  return html`<${Modal} class=${wide ? "dialog wide" : "dialog"} label=${title} onClose=${onClose}>
    <form onSubmit=${submit}>
      <h2>${title}</h2>
      <div class="dialog-body">${children}</div>
      ${footer && html`<footer class="row" onClickCapture=${ignoreRepeat}>${footer}</footer>`}
      <${Button} class="dialog-dismiss" small variant="ghost" icon="x" label="Dismiss" onClick=${onClose} />
    </form>
  <//>`;
}

/**
 * The second half of a double click would answer, unseen, the question that the first has brought up.
 * @param {MouseEvent} event
 */
function ignoreRepeat(event) {
  if (event.detail <= 1) return;
  event.preventDefault();
  event.stopPropagation();
}

/**
 * Shows a dialog until it closes itself, or its view or the session ends: a question about one object must not
 * stay open over another.
 * @param {(close: () => void) => View} content
 * @param {() => void} [onClosed]
 */
export function openDialog(content, onClosed) {
  const host = document.body.appendChild(document.createElement("div"));
  const { path } = currentLocation.get();
  const close = () => {
    for (const stop of listeners) stop();
    render(null, host);
    host.remove();
    onClosed?.();
  };
  const listeners = [
    secret.listen(close),
    currentLocation.listen(() => currentLocation.get().path === path || close()),
  ];
  render(content(close), host);
}

/**
 * Asks before an action. The focus starts on Cancel, or on the field for the text in `typed`.
 * @param {Question} question
 * @returns {Promise<boolean>}
 */
export function confirm(question) {
  return new Promise((resolve) => {
    openDialog(
      (close) => html`<${Confirmation} ...${question} onAgree=${() => resolve(true)} onClose=${close} />`,
      () => resolve(false),
    );
  });
}

/** @param {Question & {onAgree: () => void, onClose: () => void}} props */
function Confirmation({ title, message, action, danger, typed, onAgree, onClose }) {
  const [text, setText] = useState("");
  const ready = !typed || text.trim() === typed;
  const submit = () => {
    if (!ready) return;
    onAgree();
    onClose();
  };
  const footer = html`<${Button} autofocus=${!typed} onClick=${onClose}>Cancel<//>
    <${Button} type="submit" variant=${danger ? "danger" : "primary"} disabled=${!ready}>${action}<//>`;
  const field = html`<${Field} label=${html`Type <code>${typed}</code> to confirm`}>
    <input autofocus autocomplete="off" spellcheck=${false} value=${text}
      onInput=${(/** @type {Input} */ event) => setText(event.currentTarget.value)} />
  <//>`;
  return html`<${Dialog} title=${title} onClose=${onClose} onSubmit=${submit} footer=${footer}>
    <div>${message}</div>${typed && field}
  <//>`;
}
