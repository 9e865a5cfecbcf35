// Summaries of nodes, namespaces, events, quotas and CustomResourceDefinitions.
import { bytes, quantity } from "../../core/format.js";
import { listUrl } from "../../core/kinds.js";
import { html } from "../../core/view.js";
import { Meter } from "../../ui/indicators.js";
import { ago, code, lines, reference } from "../values.js";
import { readiness } from "./generic.js";

/** @import {Describe} from "./generic.js" */

/** @type {Describe} */
export function node(object) {
  const { metadata, spec, status } = object;
  const { allocatable: free, nodeInfo = {} } = status;
  return {
    status: `${readiness(object) ?? "Unknown"}${spec.unschedulable ? ",SchedulingDisabled" : ""}`,
    onMap: { level: "pod", focus: `host/${metadata.name}` },
    related: [{ id: "pods", fieldSelector: `spec.nodeName=${metadata.name}` }],
    facts: [
      ["Addresses", lines(status.addresses, (it) => html`${code(it.address)} <span class="muted">${it.type}</span>`)],
      ["Pod CIDR", lines(spec.podCIDRs, code)],
      ["Allocatable", free && `${free.cpu ?? 0} CPU, ${bytes(quantity(free.memory))}, ${free.pods ?? 0} Pods`],
      ["Taints", lines(spec.taints, ({ key, value, effect }) => code(`${key}${value ? `=${value}` : ""}:${effect}`))],
      ["Version", nodeInfo.kubeletVersion],
      ["Runtime", nodeInfo.containerRuntimeVersion],
      ["System", nodeInfo.osImage && `${nodeInfo.osImage}, ${nodeInfo.architecture}`],
      ["Kernel", nodeInfo.kernelVersion],
    ],
  };
}

/** @type {Describe} */
export function namespace({ metadata, status }) {
  const related = ["deployments.apps", "pods", "services", "resourcequotas"].map((id) => ({
    id,
    namespace: metadata.name,
  }));
  return { status: status.phase, related, facts: [], onMap: { namespace: metadata.name } };
}

/** @type {Describe} */
export function event(object) {
  return {
    status: object.type,
    facts: [
      ["Object", reference(object.involvedObject)],
      ["Reason", object.reason],
      ["Message", object.message],
      ["From", object.source?.component || object.reportingComponent],
      ["Count", object.series?.count ?? object.count],
      ["Last seen", ago(lastSeen(object))],
    ],
  };
}

/**
 * @param {import("../../core/api.js").KubeObject} object An Event.
 * @returns {string}
 */
export function lastSeen({ series, lastTimestamp, eventTime, metadata }) {
  return series?.lastObservedTime ?? lastTimestamp ?? eventTime ?? metadata.creationTimestamp;
}

/** @type {Describe} */
export function quota({ spec, status }) {
  const rows = Object.entries(spec.hard ?? {}).map(([name, hard]) => ({ name, hard, used: status.used?.[name] }));
  return {
    facts: [["Scopes", spec.scopes?.join(", ")]],
    tables: [
      {
        title: "Limits",
        rows,
        columns: {
          Resource: (it) => it.name,
          Used: (it) => it.used,
          Hard: (it) => it.hard,
          Share: (it) => html`<${Meter} label=${it.name} value=${quantity(it.used)} max=${quantity(it.hard)} />`,
        },
      },
    ],
  };
}

/** @type {Describe} */
export function definition({ metadata, spec }) {
  return {
    facts: [
      ["Kind", html`<a href=${listUrl(metadata.name)}>${spec.names.kind}</a>`],
      ["Group", spec.group],
      ["Scope", spec.scope],
      ["Short names", spec.names.shortNames?.join(", ")],
      [
        "Versions",
        lines(spec.versions, (it) => `${it.name}${it.storage ? ", stored" : ""}${it.served ? "" : ", not served"}`),
      ],
      ["Conversion", spec.conversion?.strategy],
    ],
  };
}
