// Hides the values of Secrets, for every view that shows one.

/** @import {Json} from "./api.js" */

export const MASK = "(hidden)";
const MASK_CHANGED = "(hidden, changed)";
const LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration";

/** @param {Json} object */
export function isSecret(object) {
  return object?.kind === "Secret" && object.apiVersion === "v1";
}

/**
 * Returns a copy of a Secret for display, and any other object as it is.
 * @param {Json} object
 * @param {Json} [previous] An earlier state: values that differ from it are marked, so that a diff shows them.
 * @returns {Json}
 */
export function maskSecret(object, previous) {
  if (!isSecret(object)) return object;
  const masked = { ...object };
  for (const field of ["data", "stringData"]) {
    if (object[field]) masked[field] = mask(object[field], previous?.[field], () => true);
  }
  if (object.metadata?.annotations) {
    const annotations = mask(object.metadata.annotations, previous?.metadata?.annotations, holdsManifest);
    masked.metadata = { ...object.metadata, annotations };
  }
  return masked;
}

/**
 * kubectl and other deployment tools keep the applied manifest, values included, in an annotation.
 * @param {string} key
 * @param {string} value
 */
function holdsManifest(key, value) {
  return key === LAST_APPLIED || /\b(data|stringData)"?\s*:/.test(value);
}

/**
 * @param {Record<string, string>} values
 * @param {Record<string, string> | undefined} before
 * @param {(key: string, value: string) => boolean} hides
 */
function mask(values, before, hides) {
  const entries = Object.entries(values).map(([key, value]) => {
    if (!hides(key, value)) return [key, value];
    return [key, before && Object.hasOwn(before, key) && before[key] !== value ? MASK_CHANGED : MASK];
  });
  return Object.fromEntries(entries);
}
