// `kubectl drain --ignore-daemonsets` (drain/filters.go, drain/drain.go). Pods are only ever evicted, never deleted.
import { k8s } from "../core/api.js";
import { controllerOf, patchSpec, pathOf } from "./target.js";

/** @import {Failure, Json, KubeObject} from "../core/api.js" */
/** @import {Target} from "./target.js" */
/**
 * @typedef {"force" | "delete-emptydir-data"} Consent
 * @typedef {"Stays" | "To evict" | "Waiting" | "Terminating" | "Evicted" | "Failed"} State
 * @typedef {{pod: KubeObject, state: State, needs: Consent[], detail: string, retryAt?: number}} Entry
 */

const POLL_INTERVAL_MS = 1000;
const RETRY_DELAY_MS = 5000;
/** No response, a conflict over the budget, its refusal, and a master that fails. */
const TRANSIENT_CODES = [0, 409, 429, 502, 503, 504];

/**
 * Decides about each Pod of a node; those that stay come last.
 * @param {Target} node
 */
export async function plan(node) {
  const entries = await Promise.all((await podsOn(node)).map(classify));
  return entries.sort((a, b) => Number(a.state === "Stays") - Number(b.state === "Stays"));
}

/**
 * @param {Entry} entry
 * @param {Consent[]} consents
 */
export function isBlocked({ needs }, consents) {
  return needs.some((need) => !consents.includes(need));
}

/**
 * Cordons a node, evicts its Pods and waits until they are gone. After an abort it sends no further eviction.
 * @param {Target} node
 * @param {Entry[]} agreed The plan that the user has consented to.
 * @param {AbortSignal} signal
 * @param {(entries: Entry[], outage?: string) => void} report
 */
export async function drain(node, agreed, signal, report) {
  await patchSpec(node, { unschedulable: true });
  // Pods may have arrived between the plan that the user saw and the cordon.
  const entries = await plan(node);
  report(entries);
  const consents = new Map(agreed.map(({ pod, needs }) => [pod.metadata.uid, needs]));
  if (entries.some((entry) => isBlocked(entry, consents.get(entry.pod.metadata.uid) ?? []))) {
    throw new Error("A new Pod needs your consent. The node is cordoned, and nothing was evicted. Check the list.");
  }
  const remaining = () => entries.filter(({ state }) => ["To evict", "Waiting", "Terminating"].includes(state));
  while (remaining().length) {
    signal.throwIfAborted();
    const outage = await observe(node, remaining());
    report(entries, outage);
    for (const entry of outage ? [] : remaining()) {
      if (entry.state === "Terminating" || (entry.retryAt ?? 0) > performance.now()) continue;
      signal.throwIfAborted();
      Object.assign(entry, await evict(entry.pod));
      report(entries);
    }
    if (remaining().length) await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
  }
  if (entries.some(({ state }) => state === "Failed"))
    throw new Error("Some Pods could not be evicted. The node stays cordoned.");
}

/**
 * @param {Target} node
 * @returns {Promise<KubeObject[]>}
 */
async function podsOn({ object }) {
  return (await k8s("/api/v1/pods", { query: { fieldSelector: `spec.nodeName=${object.metadata.name}` } })).items;
}

/**
 * @param {KubeObject} pod
 * @returns {Promise<Entry>}
 */
async function classify(pod) {
  const { metadata, spec, status } = pod;
  /** @type {(state: State, detail: string, needs?: Consent[]) => Entry} */
  const entry = (state, detail, needs = []) => ({ pod, state, detail, needs });
  if (metadata.annotations?.["kubernetes.io/config.mirror"] !== undefined) return entry("Stays", "Static Pod");
  if (["Succeeded", "Failed"].includes(status?.phase)) return entry("To evict", "Finished");
  let controller = controllerOf(pod);
  if (controller?.kind === "DaemonSet") {
    try {
      await k8s(`/apis/apps/v1/namespaces/${metadata.namespace}/daemonsets/${encodeURIComponent(controller.name)}`);
      return entry("Stays", `DaemonSet ${controller.name}`);
    } catch (error) {
      if (/** @type {Failure} */ (error).code !== 404) throw error;
      controller = undefined;
    }
  }
  const owner = controller ? `${controller.kind} ${controller.name}` : "No controller";
  /** @type {Consent[]} */
  const needs = controller ? [] : ["force"];
  if (!spec.volumes?.some((/** @type {Json} */ volume) => volume.emptyDir)) return entry("To evict", owner, needs);
  return entry("To evict", `${owner}; has emptyDir data`, [...needs, "delete-emptydir-data"]);
}

/**
 * Marks the Pods that are gone. Returns the cause while the cluster does not respond.
 * @param {Target} node
 * @param {Entry[]} entries
 */
async function observe(node, entries) {
  try {
    const [{ spec }, pods] = await Promise.all([k8s(pathOf(node)), podsOn(node)]);
    if (!spec.unschedulable) throw new Error("The node was uncordoned meanwhile, so the drain has stopped.");
    const present = new Set(pods.map(({ metadata }) => metadata.uid));
    for (const entry of entries) {
      if (!present.has(entry.pod.metadata.uid)) Object.assign(entry, { state: "Evicted", detail: "" });
    }
    return undefined;
  } catch (error) {
    const { code = -1, message } = /** @type {Failure} */ (error);
    if (code !== 500 && !TRANSIENT_CODES.includes(code)) throw error;
    return message;
  }
}

/**
 * The UID makes a retry safe: a StatefulSet's next Pod has the same name.
 * @param {KubeObject} pod
 * @returns {Promise<Partial<Entry>>}
 */
async function evict({ metadata: { namespace, name, uid } }) {
  const body = {
    apiVersion: "policy/v1",
    kind: "Eviction",
    metadata: { namespace, name },
    deleteOptions: { preconditions: { uid } },
  };
  try {
    await k8s(`/api/v1/namespaces/${namespace}/pods/${name}/eviction`, { method: "POST", body });
    return { state: "Terminating", detail: "" };
  } catch (error) {
    const { code = -1, message, details } = /** @type {Failure} */ (error);
    const cause = details?.causes?.[0];
    if (code === 404 || cause?.reason === "NamespaceTerminating") return { state: "Terminating", detail: "" };
    if (!TRANSIENT_CODES.includes(code)) return { state: "Failed", detail: message };
    return { state: "Waiting", detail: cause?.message ?? message, retryAt: performance.now() + RETRY_DELAY_MS };
  }
}
