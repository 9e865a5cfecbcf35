// The parts that structure a view.
import { html, useEffect } from "../core/view.js";
import { moveFocus } from "./focus.js";
import { Icon } from "./icon.js";

/** @import {View} from "../core/view.js" */

/**
 * @param {{title: string, subtitle?: View, crumbs?: {label: string, href: string}[], badge?: View,
 *   children?: View}} props
 */
export function PageHeader({ title, subtitle, crumbs, badge, children }) {
  useEffect(() => {
    document.title = `${title} · Trireme`;
  }, [title]);
  const links = crumbs?.map(
    ({ label, href }) => html`<a href=${href}>${label}</a><${Icon} name="chevron-right" size=${12} />`,
  );
  return html`<header class="page-header">
    <div class="page-heading">
      ${links && html`<nav class="crumbs" aria-label="Breadcrumb">${links}</nav>`}
      <div class="row"><h1>${title}</h1>${badge}</div>
      ${subtitle && html`<div class="muted">${subtitle}</div>`}
    </div>
    <div class="row">${children}</div>
  </header>`;
}

/** @param {{title?: string, actions?: View, flush?: boolean, class?: string, children?: View}} props */
export function Card({ title, actions, flush, class: extra = "", children }) {
  return html`<section class="card ${extra}" aria-label=${title}>
    ${(title || actions) && html`<header class="card-header"><h2>${title}</h2><div class="row">${actions}</div></header>`}
    <div class=${flush ? "card-body flush" : "card-body"}>${children}</div>
  </section>`;
}

/**
 * Labels with values. A row without a value is left out.
 * @param {{rows: [string, View][]}} props
 */
export function Facts({ rows }) {
  const filled = rows.filter(([, value]) => (Array.isArray(value) ? value.length : value || value === 0));
  return html`<dl class="facts">${filled.map(([label, value]) => html`<dt>${label}</dt><dd>${value}</dd>`)}</dl>`;
}

/** @param {{label: string, value: View, hint?: View, tone?: string, href?: string}} props */
export function Stat({ label, value, hint, tone, href }) {
  return html`<${href ? "a" : "div"} class="card stat ${tone ? `tone-${tone}` : ""}" href=${href}>
    <span class="stat-label">${label}</span>
    <span class="stat-value">${value}</span>
    ${hint && html`<span class="stat-hint">${hint}</span>`}
  <//>`;
}

/**
 * Arrows only move the focus: selecting a tab may start a terminal.
 * @param {{tabs: {id: string, label: View}[], current: string, onSelect: (id: string) => void, label: string}} props
 */
export function Tabs({ tabs, current, onSelect, label }) {
  return html`<div class="tabs" role="tablist" aria-label=${label} onKeyDown=${moveFocus}>
    ${tabs.map(
      (tab) => html`<button type="button" role="tab" key=${tab.id} aria-selected=${tab.id === current}
        tabindex=${tab.id === current ? 0 : -1} onClick=${() => onSelect(tab.id)}>${tab.label}</button>`,
    )}
  </div>`;
}
