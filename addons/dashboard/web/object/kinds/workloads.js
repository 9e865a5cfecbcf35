// Summaries of Pods and their controllers.
import { duration } from "../../core/format.js";
import { podSelector } from "../../core/selectors.js";
import { podStatus, readinessTone } from "../../core/status.js";
import { ago, code, lines, link, pairs, reference } from "../values.js";
import { conditionsOf, readiness } from "./generic.js";

/** @import {Json, KubeObject} from "../../core/api.js" */
/** @import {Describe} from "./generic.js" */

/** @type {Describe} */
export function pod(object) {
  const { metadata, spec, status } = object;
  const { namespace, name } = metadata;
  const word = podStatus(object);
  return {
    ...(word === "Running" && readiness(object) !== "Ready"
      ? { status: "Running, not ready", tone: "warn" }
      : { status: word }),
    onMap: status.phase === "Running" ? { namespace, level: "pod", selected: `pod/${namespace}/${name}` } : undefined,
    podSpec: spec,
    facts: [
      ["Message", status.message],
      ["Node", link("nodes", "", spec.nodeName) ?? "Not scheduled"],
      ["Pod IP", lines(status.podIPs, ({ ip }) => code(ip))],
      ["Network", spec.hostNetwork && "The host's"],
      ["Started", ago(status.startTime)],
      ["Service account", link("serviceaccounts", namespace, spec.serviceAccountName)],
      ["QoS class", status.qosClass],
      ["Priority class", link("priorityclasses.scheduling.k8s.io", "", spec.priorityClassName)],
      ["Restart policy", spec.restartPolicy],
      ["Node selector", pairs(spec.nodeSelector)],
    ],
  };
}

/** @type {Describe} */
export function replicated(object) {
  const { metadata, spec, status } = object;
  const wanted = spec.replicas ?? status.desiredNumberScheduled ?? 0;
  const ready = status.readyReplicas ?? status.numberReady ?? 0;
  const strategy = spec.strategy ?? spec.updateStrategy;
  const { namespace, name } = metadata;
  return {
    // The map shows a ReplicaSet as its Deployment.
    onMap:
      object.kind === "ReplicaSet"
        ? undefined
        : { namespace, selected: `workload/${namespace}/${object.kind}/${name}` },
    status: `${ready}/${wanted} ready`,
    tone: readinessTone(ready, wanted),
    podSpec: spec.template?.spec,
    related: selected("pods", object),
    facts: [
      [
        "Replicas",
        `${wanted} desired, ${ready} ready, ${status.availableReplicas ?? status.numberAvailable ?? 0} available`,
      ],
      ["Up to date", strategy && (status.updatedReplicas ?? status.updatedNumberScheduled ?? 0)],
      ["Rollout", spec.paused && "Paused"],
      ["Revision", metadata.annotations?.["deployment.kubernetes.io/revision"] ?? status.updateRevision],
      ["Strategy", strategy?.type],
      ["Rolling update", pairs(strategy?.rollingUpdate)],
      ["Service", link("services", namespace, spec.serviceName)],
      ["Selector", code(podSelector(object))],
      ["Node selector", pairs(spec.template?.spec?.nodeSelector)],
    ],
  };
}

/** @type {Describe} */
export function deployment(object) {
  return { ...replicated(object), related: ["pods", "replicasets.apps"].flatMap((id) => selected(id, object)) };
}

/** @type {Describe} */
export function job(object) {
  const { spec, status } = object;
  const holding = conditionsOf(object).flatMap((condition) => (condition.status === "True" ? [condition.type] : []));
  const seconds = (Date.parse(status.completionTime) - Date.parse(status.startTime)) / 1000;
  return {
    status: ["Complete", "Failed", "Suspended"].find((type) => holding.includes(type)) ?? "Running",
    podSpec: spec.template.spec,
    related: selected("pods", object),
    facts: [
      ["Completions", `${status.succeeded ?? 0} of ${spec.completions ?? 1}`],
      ["Pods", `${status.active ?? 0} active, ${status.failed ?? 0} failed`],
      ["Parallelism", spec.parallelism],
      ["Backoff limit", spec.backoffLimit],
      ["Started", ago(status.startTime)],
      ["Duration", seconds >= 0 && duration(seconds)],
    ],
  };
}

/** @type {Describe} */
export function cronJob({ spec, status }) {
  return {
    status: spec.suspend ? "Suspended" : undefined,
    podSpec: spec.jobTemplate.spec.template.spec,
    owns: ["jobs.batch"],
    facts: [
      ["Schedule", code(spec.schedule)],
      ["Time zone", spec.timeZone],
      ["Concurrency", spec.concurrencyPolicy],
      ["Active Jobs", status.active?.length ?? 0],
      ["Last scheduled", ago(status.lastScheduleTime) ?? "Never"],
      ["Last successful", ago(status.lastSuccessfulTime)],
    ],
  };
}

/** @type {Describe} */
export function autoscaler({ metadata, spec, status }) {
  /** @param {Json} entry */
  const metric = (entry) => {
    const source = Object.values(entry).find((value) => typeof value === "object");
    if (!source) return "unknown";
    const { averageUtilization: percent, averageValue, value } = source.target ?? source.current;
    return `${source.name ?? source.metric?.name}: ${percent === undefined ? (averageValue ?? value) : `${percent}%`}`;
  };
  return {
    facts: [
      ["Scales", reference(spec.scaleTargetRef, metadata.namespace)],
      ["Range", `${spec.minReplicas} to ${spec.maxReplicas} replicas`],
      ["Replicas", `${status.currentReplicas ?? 0} current, ${status.desiredReplicas ?? 0} desired`],
      ["Targets", lines(spec.metrics, metric)],
      ["Current", lines(status.currentMetrics, metric)],
      ["Last scaled", ago(status.lastScaleTime)],
    ],
  };
}

/**
 * @param {string} id
 * @param {KubeObject} workload
 */
function selected(id, workload) {
  const labelSelector = podSelector(workload);
  return labelSelector ? [{ id, labelSelector }] : [];
}
