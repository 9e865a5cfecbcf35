// The object of an action. Every write names its UID, so that it cannot hit a successor of the same name.
import { k8s } from "../core/api.js";
import { apiPath, isBuiltIn } from "../core/kinds.js";
import { toast } from "../ui/toast.js";

/** @import {KubeObject, Options} from "../core/api.js" */
/**
 * @typedef {{kind: import("../core/kinds.js").Kind, object: KubeObject}} Target
 * @typedef {Target & {onClose: () => void}} DialogProps
 */

/** @type {Options} */
export const PATCH = {
  method: "PATCH",
  query: { fieldManager: "trireme-dashboard" },
  onWarning: (warning) => toast(`Warning: ${warning}`, "warn"),
};

/**
 * @param {Target} target
 * @param {string} [subresource]
 */
export function pathOf({ kind, object }, subresource) {
  return apiPath(kind, object.metadata.namespace, object.metadata.name, subresource);
}

/**
 * A custom kind has its group, since it may be called Service or Node too.
 * @param {Target} target
 */
export function nameOf({ kind, object }) {
  return `${kind.kind}${isBuiltIn(kind) ? "" : `.${kind.group}`} ${object.metadata.name}`;
}

/**
 * @param {Target} target
 * @param {object} spec
 */
export function patchSpec(target, spec) {
  return k8s(pathOf(target), { ...PATCH, body: { metadata: { uid: target.object.metadata.uid }, spec } });
}

/**
 * @param {KubeObject} object
 * @returns {{apiVersion: string, kind: string, name: string, uid: string} | undefined}
 */
export function controllerOf({ metadata }) {
  return metadata.ownerReferences?.find((/** @type {{controller?: boolean}} */ owner) => owner.controller);
}
