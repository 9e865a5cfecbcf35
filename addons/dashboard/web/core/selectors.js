// Label and field selectors in the syntax of kubectl.

/** @import {Json, KubeObject} from "./api.js" */

/** Kinds whose `spec.selector` selects the Pods that they run. */
const WORKLOADS = [
  "apps/v1/Deployment",
  "apps/v1/StatefulSet",
  "apps/v1/DaemonSet",
  "apps/v1/ReplicaSet",
  "batch/v1/Job",
  "v1/ReplicationController",
];

/**
 * @param {Json} selector A LabelSelector, or a map of labels as in a Service.
 * @returns {string}
 */
export function selectorText(selector) {
  const structured = typeof (selector?.matchLabels ?? selector?.matchExpressions) === "object";
  const labels = (structured ? selector.matchLabels : selector) ?? {};
  const terms = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
  for (const { key, operator, values = [] } of (structured && selector.matchExpressions) || []) {
    if (operator === "Exists") terms.push(key);
    else if (operator === "DoesNotExist") terms.push(`!${key}`);
    else terms.push(`${key} ${operator.toLowerCase()} (${values.join()})`);
  }
  return terms.join();
}

/**
 * Returns the selector of a workload's Pods; undefined for other kinds.
 * @param {KubeObject} object
 */
export function podSelector({ apiVersion, kind, spec }) {
  return (WORKLOADS.includes(`${apiVersion}/${kind}`) && selectorText(spec?.selector)) || undefined;
}

/**
 * Returns a field selector, escaped like `EscapeValue` in k8s.io/apimachinery/pkg/fields.
 * @param {string} field
 * @param {string} value
 */
export function fieldIs(field, value) {
  return `${field}=${value.replace(/[\\,=]/g, "\\$&")}`;
}
