// Keeps the placeholders of hidden Secret values out of the cluster.
import { isSecret } from "../core/secrets.js";
import { isMapping, lineOf, TextError } from "./document.js";

/** @import {Json, KubeObject} from "../core/api.js" */

const PLACEHOLDER = /^\(hidden(, changed)?\)\s*$/;

/**
 * Puts the stored values in place of their placeholders. A placeholder under a key without one is an error.
 * @param {import("./document.js").Manifest} manifest
 * @param {KubeObject} [stored]
 * @returns {KubeObject}
 */
export function unmask({ object, node }, stored) {
  if (!isSecret(object)) return object;
  const copy = structuredClone(object);
  /** @type {[string, Json, Json][]} */
  const maps = [
    ["data", copy.data, stored?.data],
    ["stringData", copy.stringData, undefined],
    ["metadata.annotations", copy.metadata.annotations, stored?.metadata.annotations],
  ];
  for (const [field, values, originals = {}] of maps) {
    for (const [key, value] of Object.entries(isMapping(values) ? values : {})) {
      if (typeof value !== "string" || !PLACEHOLDER.test(value)) continue;
      if (!Object.hasOwn(originals, key)) {
        const message = `${field}.${key} is the placeholder of a hidden value. Enter the value itself.`;
        throw new TextError(message, lineOf(node, `${field}[${key}]`));
      }
      values[key] = originals[key];
    }
  }
  return copy;
}
