// Short messages about an action's outcome. A failure stays until it is dismissed.
import { createStore, useStore } from "../core/store.js";
import { html } from "../core/view.js";
import { Icon, TONE_ICONS } from "./icon.js";

/** @import {Tone} from "../core/status.js" */
/** @typedef {{text: string, tone: Tone}} Toast */

const VISIBLE_MS = 6000;
const MAX_TOASTS = 4;
const toasts = createStore(/** @type {Toast[]} */ ([]));

/**
 * @param {string} text
 * @param {Tone} [tone]
 */
export function toast(text, tone = "ok") {
  const added = { text, tone };
  toasts.set([...toasts.get().filter((other) => other.text !== text), added].slice(-MAX_TOASTS));
  if (tone !== "bad") setTimeout(dismiss, VISIBLE_MS, added);
}

export function Toasts() {
  return html`<div class="toasts" aria-live="polite">
    ${useStore(toasts).map(
      (shown) => html`<div class="toast tone-${shown.tone}" key=${shown.text}>
        <${Icon} name=${TONE_ICONS[shown.tone]} /><span class="spacer">${shown.text}</span>
        <button type="button" class="button ghost small icon-only" aria-label="Dismiss" onClick=${() => dismiss(shown)}>
          <${Icon} name="x" size=${14} />
        </button>
      </div>`,
    )}
  </div>`;
}

/** @param {Toast} shown */
function dismiss(shown) {
  toasts.set(toasts.get().filter((other) => other !== shown));
}
