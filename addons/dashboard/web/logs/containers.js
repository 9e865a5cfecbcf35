// The containers of a Pod, for choosing one.

/** @import {Json} from "../core/api.js" */

/**
 * @param {Json} pod A Pod or a Pod template.
 * @returns {{id: string, label: string}[]}
 */
export function containersOf({ spec }) {
  const suffixes = { containers: "", initContainers: " (init)", ephemeralContainers: " (ephemeral)" };
  return Object.entries(suffixes).flatMap(([field, suffix]) =>
    (spec[field] ?? []).map((/** @type {Json} */ { name }) => ({ id: name, label: name + suffix })),
  );
}

/**
 * Chooses as kubectl does (podcmd.FindOrDefaultContainerByName).
 * @param {Json} pod
 */
export function defaultContainer(pod) {
  const annotated = pod.metadata?.annotations?.["kubectl.kubernetes.io/default-container"];
  const containers = containersOf(pod);
  return (containers.find(({ id }) => id === annotated) ?? containers[0]).id;
}

/**
 * @param {Json} pod
 * @param {string} container
 * @returns {Json}
 */
export function statusOf({ status }, container) {
  const all = [status?.containerStatuses, status?.initContainerStatuses, status?.ephemeralContainerStatuses];
  return all.flat().find((one) => one?.name === container);
}
