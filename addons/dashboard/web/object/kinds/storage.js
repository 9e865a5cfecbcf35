// Summaries of volumes, ConfigMaps and Secrets.
import { code, link, reference } from "../values.js";

/** @import {Describe} from "./generic.js" */

/** @type {Describe} */
export function keyValues({ type, immutable, data, binaryData }) {
  return {
    facts: [
      ["Type", type],
      ["Keys", Object.keys({ ...data, ...binaryData }).length],
      ["Immutable", immutable ? "Yes" : "No"],
    ],
  };
}

/** @type {Describe} */
export function claim({ spec, status }) {
  return {
    status: status.phase,
    facts: [
      ["Volume", link("persistentvolumes", "", spec.volumeName)],
      ["Requested", spec.resources?.requests?.storage],
      ["Capacity", status.capacity?.storage],
      ["Storage class", link("storageclasses.storage.k8s.io", "", spec.storageClassName)],
      ["Access modes", spec.accessModes?.join(", ")],
      ["Volume mode", spec.volumeMode],
    ],
  };
}

/** @type {Describe} */
export function volume({ spec, status }) {
  return {
    status: status.phase,
    facts: [
      ["Message", status.message],
      ["Claim", reference({ kind: "PersistentVolumeClaim", ...spec.claimRef })],
      ["Capacity", spec.capacity?.storage],
      ["Storage class", link("storageclasses.storage.k8s.io", "", spec.storageClassName)],
      ["Access modes", spec.accessModes?.join(", ")],
      ["Reclaim policy", spec.persistentVolumeReclaimPolicy],
      ["Driver", spec.csi?.driver],
      ["Server", spec.nfs?.server],
      ["Source", code(spec.csi?.volumeHandle ?? (spec.local ?? spec.hostPath ?? spec.nfs)?.path)],
    ],
  };
}
