// The forms that a fact's value takes. Each is empty for an absent value, so that its row is left out.
import { dateTime } from "../core/format.js";
import { kindOf, objectUrl } from "../core/kinds.js";
import { html } from "../core/view.js";
import { Age } from "../ui/indicators.js";

/** @import {Json} from "../core/api.js" */
/** @import {View} from "../core/view.js" */

/**
 * @param {string} kindId
 * @param {string | undefined} namespace
 * @param {string | undefined} name
 */
export function link(kindId, namespace, name) {
  return name && html`<a href=${objectUrl(kindId, namespace, name)}>${name}</a>`;
}

/**
 * @param {Json} target An owner, subject or other reference with a kind and a name.
 * @param {string} [namespace] For a reference without its own.
 */
export function reference(target, namespace) {
  if (!target?.name) return undefined;
  const kind = kindOf(target.apiVersion ?? `${target.apiGroup ?? ""}/v1`, target.kind);
  const name = kind ? link(kind.id, target.namespace ?? namespace, target.name) : target.name;
  return html`<span class="muted">${target.kind}</span> ${name}`;
}

/**
 * @param {Json[] | undefined} items
 * @param {(item: Json) => View} [show]
 */
export function lines(items, show = String) {
  return items?.map((item) => html`<div>${show(item)}</div>`);
}

/** @param {Record<string, unknown> | undefined} map */
export function pairs(map) {
  return Object.entries(map ?? {})
    .map(([key, value]) => `${key}: ${value}`)
    .join(", ");
}

/** @param {string | undefined} text */
export function code(text) {
  return text && html`<code>${text}</code>`;
}

/** @param {string | undefined} time */
export function ago(time) {
  return time && html`<${Age} time=${time} /> ago <span class="muted">· ${dateTime(time)}</span>`;
}
