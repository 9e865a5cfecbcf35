// CPU and memory of a Pod, workload or node.
//
// The metrics API has only the latest sample, so a chart's past is what this tab has read.
import { useRequest } from "../core/api.js";
import { parseDuration, quantity } from "../core/format.js";
import { kindById } from "../core/kinds.js";
import { metricsPath, RESOURCES, usageOf } from "../core/metrics.js";
import { podSelector } from "../core/selectors.js";
import { html, useMemo } from "../core/view.js";
import { Card } from "../ui/layout.js";
import { Chart } from "./chart.js";

/** @import {Json, KubeObject} from "../core/api.js" */
/** @typedef {{time: number, values: (number | null)[]}} Sample Seconds, and one value for each of RESOURCES. */

const POLL_INTERVAL_MS = 5000;
const NODE_PODS_INTERVAL_MS = 30_000;
const HISTORY_SECONDS = 1800;
/** Samples further apart are not joined by a line. */
const GAP_SECONDS = 90;
const MAX_HISTORIES = 50;

/**
 * Samples by the object's UID, least recently used first.
 * @type {Map<string, Sample[]>}
 */
const histories = new Map();

/** @param {{object: KubeObject, podSpec?: Json}} props A node has no `podSpec`. */
export function Usage({ object, podSpec }) {
  const { name, namespace, uid } = object.metadata;
  const labelSelector = podSelector(object);
  const path = metricsPath(podSpec ? "pods" : "nodes", namespace) + (labelSelector ? "" : `/${name}`);
  const { data, error } = useRequest(path, { query: { labelSelector }, refreshMs: POLL_INTERVAL_MS });
  const onNode = useRequest(podSpec ? null : "/k8s/api/v1/pods", {
    query: { fieldSelector: `spec.nodeName=${name},status.phase!=Succeeded,status.phase!=Failed` },
    refreshMs: NODE_PODS_INTERVAL_MS,
  });
  /** @type {Json[]} */
  const metrics = (data && !error && (labelSelector ? data.items : [data])) || [];
  const samples = useMemo(() => record(uid, metrics), [data]);
  /** @type {Json[]} */
  const specs = podSpec
    ? metrics.map(() => podSpec)
    : (onNode.data?.items ?? []).map((/** @type {Json} */ pod) => pod.spec);
  const cards = RESOURCES.map(({ name: resource, title, format }, at) => {
    const ceiling = podSpec ? total(specs, "limits", resource) : quantity(object.status?.allocatable?.[resource]);
    const marks = [
      { label: "Requests", value: total(specs, "requests", resource), tone: "neutral" },
      { label: podSpec ? "Limits" : "Allocatable", value: ceiling, tone: "bad" },
    ].filter(({ value }) => value > 0);
    const legend = marks.map(
      ({ label, value, tone }) => html`<span class="object-mark tone-${tone}">${label} ${format(value)}</span>`,
    );
    if (!metrics.length)
      return html`<${Card} title=${title}><div class="object-chart table-note">${absence(error)}</div><//>`;
    return html`<${Card} title=${title} actions=${html`${legend}<strong class="object-usage">${format(usageOf(metrics, resource))}</strong>`}>
      <${Chart} label="${title} usage" times=${samples.map(({ time }) => time)} values=${samples.map(({ values }) => values[at] ?? null)}
        marks=${marks} format=${format} binary=${resource === "memory"} colour="--series-${at + 1}" />
    <//>`;
  });
  return html`<div class="grid">${cards}</div>`;
}

/** @param {import("../core/api.js").Failure} [error] */
function absence(error) {
  if (error && error.code !== 404) return `No metrics: ${error.message}`;
  return !error || kindById("pods.metrics.k8s.io") ? "No sample yet" : "The cluster does not serve metrics.k8s.io.";
}

/**
 * @param {string} uid
 * @param {Json[]} metrics
 */
function record(uid, metrics) {
  const time = Date.now() / 1000;
  const samples = (histories.get(uid) ?? []).filter((sample) => sample.time > time - HISTORY_SECONDS);
  if (!metrics.length) return samples;
  if (time - (samples.at(-1)?.time ?? time) > GAP_SECONDS) samples.push({ time: time - 1, values: [] });
  const values = RESOURCES.map(({ name }) => usageOf(metrics, name));
  // A sample stands for its whole window, so the first one is a line already.
  const windowSeconds = parseDuration(String(metrics[0].window).replace(/\.\d+/, ""));
  if (!samples.length && windowSeconds) samples.push({ time: time - windowSeconds, values });
  samples.push({ time, values });
  histories.delete(uid);
  histories.set(uid, samples);
  for (const old of [...histories.keys()].slice(0, -MAX_HISTORIES)) histories.delete(old);
  return samples;
}

/**
 * Adds up the lasting containers of Pods. One container without a limit leaves the whole without one: 0.
 * @param {Json[]} specs
 * @param {"requests" | "limits"} field
 * @param {string} resource
 */
function total(specs, field, resource) {
  const amount = (/** @type {Json} */ holder) => quantity(holder.resources?.[field]?.[resource]);
  const amounts = specs.flatMap((spec) => {
    const sidecars = (spec.initContainers ?? []).filter((/** @type {Json} */ it) => it.restartPolicy === "Always");
    return amount(spec) || [...spec.containers, ...sidecars].map(amount);
  });
  return field === "limits" && amounts.includes(0) ? 0 : amounts.reduce((sum, value) => sum + value, 0);
}
