// Small displays of a state, an amount or an age.
import { age, dateTime } from "../core/format.js";
import { toneOf } from "../core/status.js";
import { createStore, useStore } from "../core/store.js";
import { html } from "../core/view.js";

/** @import {View} from "../core/view.js" */
/** @import {Tone} from "../core/status.js" */

const clock = createStore(0);
setInterval(() => document.hidden || clock.set(Date.now()), 1000);

/** Returns the time in milliseconds, and renders again every second. */
export function useNow() {
  useStore(clock);
  return Date.now();
}

/** @param {{time?: import("../core/format.js").Time}} props */
export function Age({ time }) {
  return html`<time title=${dateTime(time)}>${age(time, useNow())}</time>`;
}

/** @param {{tone?: Tone, title?: string, children?: View}} props */
export function Badge({ tone = "neutral", title, children }) {
  return html`<span class="badge tone-${tone}" title=${title}>${children}</span>`;
}

/** @param {{text: string, tone?: Tone}} props */
export function Status({ text, tone = toneOf(text) }) {
  return html`<span class="status tone-${tone}">${text}</span>`;
}

/** @param {{value: number, max: number, label: string, text?: string, tone?: Tone}} props */
export function Meter({ value, max, label, text, tone }) {
  const percent = max > 0 ? Math.round((100 * value) / max) : 0;
  const filled = Math.min(percent, 100);
  const high = percent >= 90 ? "bad" : "warn";
  return html`<div class="meter tone-${tone ?? (percent >= 75 ? high : "info")}" role="meter" aria-label=${label}
    aria-valuenow=${filled} aria-valuetext=${text}>
    <span class="meter-track"><span style=${{ width: `${filled}%` }} /></span>
    <span class="meter-text">${text ?? `${percent}%`}</span>
  </div>`;
}
