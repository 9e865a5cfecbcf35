// The summary of any kind, custom ones too. It assumes nothing about the fields' types.

/** @import {Json, KubeObject} from "../../core/api.js" */
/** @import {View} from "../../core/view.js" */
/**
 * @typedef {{id: string, namespace?: string, labelSelector?: string, fieldSelector?: string}} Relation
 * @typedef {{title: string, rows?: Json[], columns: Record<string, (row: Json) => View>, empty?: string}} Listing
 *
 * @typedef {object} Description
 * @property {[string, View][]} facts
 * @property {string} [status] Shown beside the name.
 * @property {import("../../core/status.js").Tone} [tone] Where the status text does not imply it.
 * @property {Listing[]} [tables]
 * @property {Relation[]} [related] Live lists of other objects.
 * @property {string[]} [owns] Kinds in which to look for owned objects.
 * @property {Json} [podSpec]
 * @property {import("../../core/api.js").Query} [onMap] Query of the map that shows the object.
 *
 * @typedef {(object: KubeObject) => Description} Describe
 */

const MAX_FACTS = 40;
const MAX_CHARACTERS = 300;
const MAX_DEPTH = 4;
const SHOWN_ELSEWHERE = ["apiVersion", "kind", "metadata", "status.conditions"];

/** @type {Describe} */
export function generic(object) {
  const all = flatten(object, []);
  const facts = all.slice(0, MAX_FACTS);
  if (all.length > MAX_FACTS) facts.push(["…", `${all.length - MAX_FACTS} more in the YAML`]);
  const phase = object.status?.phase;
  return { facts, status: typeof phase === "string" ? phase : readiness(object) };
}

/**
 * @param {KubeObject} object
 * @returns {Json[]}
 */
export function conditionsOf({ status }) {
  /** @type {Json[]} */
  const conditions = Array.isArray(status?.conditions) ? status.conditions : [];
  return conditions.filter((condition) => typeof condition?.type === "string");
}

/** @param {KubeObject} object */
export function readiness(object) {
  const ready = conditionsOf(object).find(({ type }) => type === "Ready");
  return ready && (ready.status === "True" ? "Ready" : "NotReady");
}

/**
 * @param {Json} value
 * @param {string[]} path
 * @returns {[string, View][]}
 */
function flatten(value, path) {
  if (value === null || SHOWN_ELSEWHERE.includes(path.join("."))) return [];
  const simple = [value].flat().every((item) => typeof item !== "object");
  if (!simple && path.length < MAX_DEPTH) {
    return Object.entries(value).flatMap(([key, inner]) => flatten(inner, [...path, key]));
  }
  const text = simple ? [value].flat().join(", ") : JSON.stringify(value);
  return [
    [path.join(".").replace(/^spec\./, ""), text.length > MAX_CHARACTERS ? `${text.slice(0, MAX_CHARACTERS)}…` : text],
  ];
}
