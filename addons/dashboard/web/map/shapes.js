// Drawing of vertices, links and the legend.

import { html } from "../core/view.js";
import { Icon } from "../ui/icon.js";
import { BOX } from "./geometry.js";
import { caption, isIdle, portNames, throughput } from "./link.js";
import { describe, fullName, healthOf } from "./vertex.js";

/** @typedef {"selected" | "near" | "faded" | undefined} Emphasis */
/** @typedef {{link: import("./link.js").Link, route: import("./routes.js").Route, emphasis: Emphasis}} LinkProps */

/** Length of a Pod's random suffix, which stays visible when its name is cut. */
const SUFFIX = 5;

/** @param {{text: string, class: string}} props */
function Name({ text, class: className }) {
  return html`<span class=${className}><span>${text.slice(0, -SUFFIX)}</span>${text.slice(-SUFFIX)}</span>`;
}

/**
 * @param {object} props
 * @param {import("./vertex.js").Vertex} props.vertex
 * @param {import("./geometry.js").Point} props.position
 * @param {Emphasis} props.emphasis
 * @param {string} props.home Namespace that goes without saying.
 */
export function Box({ vertex, position, emphasis, home }) {
  const { name, kind, icon, namespace, within, object } = describe(vertex.id);
  const health = healthOf(vertex);
  const label = [fullName(vertex.id), kind, health?.text].filter(Boolean).join(", ");
  const style = { left: `${position.x}px`, top: `${position.y}px`, width: `${BOX.width}px`, height: `${BOX.height}px` };
  const isCounted = vertex.members > 0 && !within && (kind !== "Pod" || vertex.ready === 0);
  return html`<button type="button" style=${style} title=${label} aria-label=${label}
    class="map-vertex tone-${health?.tone ?? "neutral"} ${object ? "" : "map-foreign"} ${vertex.isMatch ? "map-match" : ""}"
    aria-pressed=${emphasis === "selected"} data-id=${vertex.id} data-emphasis=${emphasis}>
    <span class="map-icon"><${Icon} name=${icon} size=${18} /></span>
    <${Name} class="map-name" text=${name} />
    <${Name} class="map-place" text=${within ?? (namespace && namespace !== home ? namespace : kind)} />
    ${isCounted && html`<span class="map-count">${vertex.ready}/${vertex.members}</span>`}
  </button>`;
}

/** @param {import("./link.js").Link} link */
function linkClass({ verdict, traffic }) {
  return verdict === "Allowed" && isIdle(traffic) ? "map-idle" : `map-${verdict.toLowerCase()}`;
}

/** @param {LinkProps} props */
export function Line({ link, route, emphasis }) {
  // One step for each power of ten from a kilobyte a second, so that a steady link is not painted again.
  const steps = Math.max(0, Math.min(4, Math.floor(Math.log10(1 + throughput(link.traffic))) - 2));
  return html`<g class="map-link ${linkClass(link)}" data-id=${link.id} data-emphasis=${emphasis}>
    <path class="map-target" d=${route.path} />
    <path class="map-line" d=${route.path} stroke-width=${1.5 + steps * 0.7} />
    <path class="map-arrow" d=${route.arrow} />
  </g>`;
}

/** @param {LinkProps} props */
export function Caption({ link, route, emphasis }) {
  if (route.crowded && link.verdict !== "Denied" && emphasis !== "selected" && emphasis !== "near") return null;
  const { x, y, width, height } = route.caption;
  const [first, second] = caption(link);
  return html`<div class="map-caption ${linkClass(link)}" data-id=${link.id} data-emphasis=${emphasis}
    title="${fullName(link.source)} → ${fullName(link.destination)}, ${portNames(link)}"
    style=${{ left: `${x + width / 2}px`, top: `${y + height / 2}px` }}>
    <span>${first}</span> <span>${second}</span>
  </div>`;
}

const LEGEND = {
  allowed: "Client to server",
  idle: "Idle",
  failed: "Refused or unanswered",
  denied: "Denied by a policy",
};

export function Legend() {
  return html`<ul class="map-legend" aria-label="Legend">
    ${Object.entries(LEGEND).map(
      ([name, text]) => html`<li>
        <svg class="map-${name}" width="28" height="10" aria-hidden="true">
          <path class="map-line" d="M0,5H21" stroke-width="2" /><path class="map-arrow" d="M28,5l-7,-4v8z" />
        </svg>${text}
      </li>`,
    )}
  </ul>`;
}
