// Status words and their colours.

/** @import {Json, KubeObject} from "./api.js" */
/** @typedef {"ok" | "warn" | "bad" | "info" | "neutral"} Tone */

/**
 * The first match decides.
 * @type {[RegExp, Tone][]}
 */
const TONES = [
  [/Err|Fail|BackOff|OOM|Evicted|NotReady|Lost|Invalid|Denied|Exceeded|Unhealthy|ExitCode|Signal|Cannot|^OutOf/, "bad"],
  [/Pending|Creating|Init|Terminating|Unknown|Warning|Scheduling|Unschedulable|Suspended|Released|^False/, "warn"],
  [/^(Running|Ready|Active|Bound|Available|Healthy|Established|Approved|True)\b/, "ok"],
];

/**
 * @param {string} status
 * @returns {Tone}
 */
export function toneOf(status) {
  return TONES.find(([pattern]) => pattern.test(status))?.[1] ?? "neutral";
}

/**
 * Returns the Status column of `kubectl get pods`, by the rules of `printPod` in pkg/printers/internalversion.
 * @param {KubeObject} pod
 * @returns {string}
 */
export function podStatus({ metadata, spec, status = {} }) {
  if (metadata.deletionTimestamp && !["Succeeded", "Failed"].includes(status.phase)) return "Terminating";
  /** @type {Record<string, Json[]>} */
  const { conditions = [], initContainerStatuses = [], containerStatuses = [] } = status;
  const holds = (/** @type {string} */ type) => conditions.some((it) => it.type === type && it.status === "True");
  if (conditions.some(({ reason }) => reason === "SchedulingGated")) return "SchedulingGated";
  for (const [index, { state, started }] of holds("Initialized") ? [] : initContainerStatuses.entries()) {
    const sidecar = spec.initContainers[index]?.restartPolicy === "Always";
    if (state?.terminated?.exitCode === 0 || (sidecar && started)) continue;
    const reason = stateReason(state);
    return `Init:${reason && reason !== "PodInitializing" ? reason : `${index}/${spec.initContainers.length}`}`;
  }
  const reason = containerStatuses.map(({ state }) => stateReason(state)).find(Boolean);
  if (reason === "Completed" && containerStatuses.some(({ ready }) => ready)) {
    return holds("Ready") ? "Running" : "NotReady";
  }
  return reason ?? status.reason ?? status.phase ?? "Unknown";
}

/**
 * Returns why a container is not running.
 * @param {Json} state
 * @returns {string | undefined}
 */
export function stateReason({ waiting, terminated } = {}) {
  if (!terminated) return waiting?.reason;
  return terminated.reason ?? (terminated.signal ? `Signal:${terminated.signal}` : `ExitCode:${terminated.exitCode}`);
}

/**
 * @param {number} ready
 * @param {number} wanted
 * @returns {Tone}
 */
export function readinessTone(ready, wanted) {
  if (ready >= wanted) return wanted ? "ok" : "neutral";
  return ready ? "warn" : "bad";
}
