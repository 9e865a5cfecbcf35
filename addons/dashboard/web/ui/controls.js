// Buttons and form controls.
import { html } from "../core/view.js";
import { moveFocus } from "./focus.js";
import { Icon } from "./icon.js";
import { toast } from "./toast.js";

/** @import {View} from "../core/view.js" */
/**
 * @typedef {{currentTarget: HTMLInputElement}} Input
 * @typedef {{label: string, options: {id: string, label: string}[], value: string,
 *   onChange: (id: string) => void}} Choice
 */

/**
 * @param {{icon?: string, variant?: "primary" | "danger" | "ghost", small?: boolean, label?: string, busy?: boolean,
 *   disabled?: boolean, href?: string, class?: string, children?: View}} props Others go to the element.
 */
export function Button({ icon, variant, small, label, busy, disabled, href, class: extra, children, ...rest }) {
  const classes = ["button", variant, small && "small", !children && "icon-only", extra].filter(Boolean).join(" ");
  const link = href && !disabled;
  const own = link ? { href } : { type: "button", disabled: disabled || busy };
  return html`<${link ? "a" : "button"} class=${classes} aria-label=${label} title=${label} ...${own} ...${rest}>
    ${busy ? html`<span class="spinner" />` : icon && html`<${Icon} name=${icon} size=${small ? 14 : 16} />`}${children}
  <//>`;
}

/** @param {Choice} props */
export function Segmented({ label, options, value, onChange }) {
  return html`<div class="segmented" role="group" aria-label=${label} onKeyDown=${moveFocus}>
    ${options.map(
      (option) => html`<button type="button" key=${option.id} aria-pressed=${option.id === value}
        onClick=${() => onChange(option.id)}>${option.label}</button>`,
    )}
  </div>`;
}

/** @param {Choice} props */
export function Select({ label, options, value, onChange }) {
  return html`<select aria-label=${label} title=${label} value=${value}
    onChange=${(/** @type {Input} */ event) => onChange(event.currentTarget.value)}>
    ${options.map((option) => html`<option key=${option.id} value=${option.id}>${option.label}</option>`)}
  </select>`;
}

/** @param {{label: View, checked: boolean, disabled?: boolean, onChange: (checked: boolean) => void}} props */
export function Checkbox({ label, checked, disabled, onChange }) {
  return html`<label class="checkbox">
    <input type="checkbox" checked=${checked} disabled=${disabled}
      onChange=${(/** @type {Input} */ event) => onChange(event.currentTarget.checked)} />
    <span>${label}</span>
  </label>`;
}

/** @param {{value: string, onChange: (text: string) => void, label: string, placeholder?: string}} props */
export function SearchBox({ value, onChange, label, placeholder = label, ...rest }) {
  return html`<div class="search-box">
    <${Icon} name="search" />
    <input type="search" aria-label=${label} placeholder=${placeholder} value=${value} maxlength="1000"
      autocomplete="off" spellcheck=${false} ...${rest}
      onInput=${(/** @type {Input} */ event) => onChange(event.currentTarget.value)} />
    ${!value && html`<kbd aria-hidden="true">/</kbd>`}
  </div>`;
}

/** @param {{label: View, hint?: View, children?: View}} props */
export function Field({ label, hint, children }) {
  return html`<div class="field">
    <label><span>${label}</span>${children}</label>
    ${hint && html`<small class="muted">${hint}</small>`}
  </div>`;
}

/** @param {{text: string, label?: string}} props */
export function CopyButton({ text, label = "Copy" }) {
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      toast("Copied");
    } catch {
      toast("The browser denied access to the clipboard.", "bad");
    }
  };
  return html`<${Button} small variant="ghost" icon="copy" label=${label} onClick=${copy} />`;
}
