// CPU and memory from metrics.k8s.io, as `kubectl top` reads them.
import { bytes, cores, quantity } from "./format.js";

/** @import {Json} from "./api.js" */

export const RESOURCES = [
  { name: "cpu", title: "CPU", format: cores },
  { name: "memory", title: "Memory", format: bytes },
];

/**
 * @param {string} plural `pods` or `nodes`.
 * @param {string} [namespace]
 */
export function metricsPath(plural, namespace) {
  const scope = namespace && plural === "pods" ? `/namespaces/${encodeURIComponent(namespace)}` : "";
  return `/k8s/apis/metrics.k8s.io/v1beta1${scope}/${plural}`;
}

/**
 * Adds up one resource in PodMetrics or NodeMetrics.
 * @param {Json[]} metrics
 * @param {string} resource
 * @returns {number}
 */
export function usageOf(metrics, resource) {
  return metrics
    .flatMap((item) => item.containers ?? [item])
    .reduce((sum, { usage }) => sum + quantity(usage?.[resource]), 0);
}
