// The states of a view without current data: loading, empty, failed, stale.
import { html } from "../core/view.js";
import { Button } from "./controls.js";
import { Icon, TONE_ICONS } from "./icon.js";

/** @import {Failure} from "../core/api.js" */
/** @import {View} from "../core/view.js" */

/** Title and icon by status code. */
const FAILURES = new Map([
  [0, ["Disconnected", "unplug"]],
  [400, ["Bad request", "circle-alert"]],
  [403, ["Forbidden", "lock"]],
  [404, ["Not found", "search-x"]],
  [503, ["Unavailable", "unplug"]],
]);

/** @param {{label?: string}} props */
export function Loading({ label = "Loading…" }) {
  return html`<div class="state loading" role="status"><span class="spinner" /><span class="muted">${label}</span></div>`;
}

/** @param {{title: string, icon?: string, role?: string, children?: View}} props */
export function Empty({ title, icon = "inbox", role, children }) {
  return html`<div class="state" role=${role}>
    <span class="state-icon"><${Icon} name=${icon} size=${22} /></span>
    <h3>${title}</h3>
    <div class="state-text">${children}</div>
  </div>`;
}

/** @param {{error: Failure, onRetry?: () => void, children?: View}} props */
export function Failed({ error, onRetry, children }) {
  const [title, icon] = FAILURES.get(error.code ?? -1) ?? ["Something went wrong", "circle-alert"];
  return html`<${Empty} title=${title} icon=${icon} role="alert">
    <p>${error.message}</p>
    ${children}${onRetry && html`<${Button} icon="refresh-cw" onClick=${() => onRetry()}>Try again<//>`}
  <//>`;
}

/** @param {{tone?: import("../core/status.js").Tone, title?: string, children?: View}} props */
export function Notice({ tone = "info", title, children }) {
  return html`<div class="notice tone-${tone}" role=${tone === "bad" ? "alert" : "status"}>
    <${Icon} name=${TONE_ICONS[tone]} />
    <div>${title && html`<strong class="notice-title">${title}</strong>`}${children}</div>
  </div>`;
}

/**
 * Marks data whose source fails.
 * @param {{error?: Failure}} props
 */
export function StaleNotice({ error }) {
  return error && html`<${Notice} tone="warn" title="Showing the last known state; retrying">${error.message}<//>`;
}
