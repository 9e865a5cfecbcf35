// Lucide's icons. They are decoration: the text or label beside one carries the meaning.
import { html } from "../core/view.js";
import { ICONS } from "../vendor/lucide/icons.js";

export const TONE_ICONS = {
  ok: "circle-check",
  warn: "triangle-alert",
  bad: "circle-alert",
  info: "info",
  neutral: "info",
};

/** @param {{name: string, size?: number}} props */
export function Icon({ name, size = 16 }) {
  return html`<svg class="icon" width=${size} height=${size} viewBox="0 0 24 24" aria-hidden="true">
    ${ICONS[name]?.map(([shape, attributes]) => html`<${shape} ...${attributes} />`)}
  </svg>`;
}
