// The effects of deleting an object, in sentences for its confirmation.
import { k8s } from "../core/api.js";
import { count } from "../core/format.js";
import { apiPath, kindById } from "../core/kinds.js";
import { podSelector } from "../core/selectors.js";
import { controllerOf } from "./target.js";

/** @import {KubeObject} from "../core/api.js" */
/** @import {Target} from "./target.js" */
/**
 * @typedef {object} Rule
 * @property {(object: KubeObject) => boolean} [grave] Whether the user must type the name.
 * @property {string[]} [owns] Kinds that the garbage collector deletes with it, owners first.
 * @property {(object: KubeObject) => string[]} [contains] Kinds whose objects all go with it.
 * @property {(object: KubeObject) => string | Promise<string>} [note]
 */

const METADATA = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1, application/json";
const MAX_COUNTED = 500;
const LOOKUP_TIMEOUT_MS = 5000;

/** @type {Record<string, Rule | undefined>} */
export const RULES = {
  "deployments.apps": { owns: ["replicasets.apps", "pods"] },
  "replicasets.apps": { owns: ["pods"] },
  replicationcontrollers: { owns: ["pods"] },
  "daemonsets.apps": { owns: ["pods"] },
  "jobs.batch": { owns: ["pods"] },
  "cronjobs.batch": { owns: ["jobs.batch", "pods"] },
  "statefulsets.apps": {
    owns: ["pods"],
    grave: deletesClaims,
    note: (object) => {
      const fate = deletesClaims(object) ? "deleted too, unless you keep its dependents" : "kept";
      return object.spec.volumeClaimTemplates ? `Its PersistentVolumeClaims are ${fate}.` : "";
    },
  },
  pods: {
    note: ({ metadata }) =>
      metadata.annotations?.["kubernetes.io/config.mirror"]
        ? "This only mirrors a static Pod, which keeps running."
        : "Its containers stop whatever a disruption budget says, and its logs and ephemeral volumes are lost.",
  },
  services: { note: () => "Its addresses and its DNS name are released. Its Pods keep running." },
  nodes: { grave: () => true, note: () => "Its Pods are deleted whatever a disruption budget says. Drain it first." },
  namespaces: {
    grave: () => true,
    note: () => "Everything in the namespace is deleted, of all kinds.",
    contains: () => [
      "deployments.apps",
      "statefulsets.apps",
      "pods",
      "services",
      "persistentvolumeclaims",
      "configmaps",
    ],
  },
  "customresourcedefinitions.apiextensions.k8s.io": {
    grave: () => true,
    note: ({ spec }) => `Every ${spec.names.kind} in the cluster is deleted.`,
    contains: ({ metadata }) => [metadata.name],
  },
  persistentvolumes: { grave: () => true, note: reclaiming },
  persistentvolumeclaims: {
    grave: () => true,
    note: ({ spec: { volumeName } }) =>
      volumeName &&
      lookUp(`/api/v1/persistentvolumes/${encodeURIComponent(volumeName)}`).then(
        reclaiming,
        () => `The data of volume ${volumeName} is deleted, unless its reclaim policy is Retain.`,
      ),
  },
};

/**
 * @param {Target} target
 * @returns {Promise<{notes: string[], dependents: string[]}>}
 */
export async function consequencesOf(target) {
  const { kind, object } = target;
  const rule = RULES[kind.id];
  const controller = controllerOf(object);
  const { finalizers, deletionTimestamp } = object.metadata;
  const notes = [
    rule ? await rule.note?.(object) : "Any objects that it owns are deleted with it.",
    controller && `${controller.kind} ${controller.name} controls it and may replace it.`,
    !controller && kind.id === "pods" && "No controller replaces it.",
    deletionTimestamp && "Its deletion has already begun.",
    finalizers?.length && `It stays until these finalizers are done: ${finalizers.join(", ")}.`,
  ];
  return { notes: notes.filter(Boolean), dependents: await dependentsOf(target, rule ?? {}) };
}

/** @type {typeof k8s} */
function lookUp(path, options) {
  return k8s(path, { ...options, signal: AbortSignal.timeout(LOOKUP_TIMEOUT_MS) });
}

/** @param {KubeObject} statefulSet */
function deletesClaims({ spec }) {
  return spec.volumeClaimTemplates?.length > 0 && spec.persistentVolumeClaimRetentionPolicy?.whenDeleted === "Delete";
}

/** @param {KubeObject} volume */
function reclaiming({ metadata, spec: { persistentVolumeReclaimPolicy: policy } }) {
  const fate = policy === "Retain" ? "kept" : "deleted";
  return `The data of volume ${metadata.name} is ${fate}: its reclaim policy is ${policy}.`;
}

/**
 * Counts by kind. A kind that cannot be counted is named without a number.
 * @param {Target} target
 * @param {Rule} rule
 */
async function dependentsOf({ kind: { id }, object }, { owns, contains }) {
  const namespace = id === "namespaces" ? object.metadata.name : object.metadata.namespace;
  const kinds = (owns ?? contains?.(object) ?? []).flatMap((one) => kindById(one) ?? []);
  const options = { accept: METADATA, query: { limit: MAX_COUNTED, labelSelector: podSelector(object) } };
  const lists = await Promise.all(
    kinds.map((kind) => lookUp(apiPath(kind, namespace), options).catch(() => undefined)),
  );
  const owners = new Set([object.metadata.uid]);
  /** @param {KubeObject} item */
  const goes = ({ metadata }) =>
    !owns || metadata.ownerReferences?.some((/** @type {{uid: string}} */ { uid }) => owners.has(uid));
  let countable = true;
  return kinds.flatMap((kind, index) => {
    const list = lists[index];
    countable = (countable || !owns) && list && !list.metadata.continue;
    if (!countable) return `all its ${kind.title}`;
    const items = (list.items ?? []).filter(goes);
    for (const { metadata } of items) owners.add(metadata.uid);
    return items.length ? `${count(items.length)} ${items.length === 1 ? kind.kind : kind.title}` : [];
  });
}
