// Three-way merge of the user's edit with the changes that the cluster has seen since the edit began.
//
// A field that one side changed takes that side's value. A field that both changed differently is a conflict.
// A list is one value, unless it has the same named items on all sides, as containers and variables mostly do.
import { isMapping } from "./document.js";

/** @import {Json} from "../core/api.js" */
/** @typedef {{field: string, mine: Json, theirs: Json}} Conflict */

/**
 * @param {Json} a
 * @param {Json} b
 * @returns {boolean}
 */
export function equal(a, b) {
  if (!(isMapping(a) && isMapping(b)) && !(Array.isArray(a) && Array.isArray(b))) return a === b;
  const keys = Object.keys(a);
  return keys.length === Object.keys(b).length && keys.every((key) => equal(a[key], own(b, key)));
}

/**
 * @param {{base: Json, mine: Json, theirs: Json}} sides
 * @param {(conflict: Conflict) => Json} resolve Returns the value to take; undefined removes the field.
 * @returns {Json}
 */
export function merge({ base, mine, theirs }, resolve, field = "") {
  if (equal(base, mine)) return theirs;
  if (equal(base, theirs) || equal(mine, theirs)) return mine;
  /** @type {(key: string | number, path: string) => Json} */
  const child = (key, path) =>
    merge({ base: own(base, key), mine: own(mine, key), theirs: own(theirs, key) }, resolve, path);
  if ([base ?? {}, mine, theirs].every(isMapping)) {
    const entries = Object.keys({ ...theirs, ...mine }).map((key) => [
      key,
      child(key, field ? `${field}.${key}` : key),
    ]);
    return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
  }
  const names = namesOf(base);
  if (names && equal(names, namesOf(mine)) && equal(names, namesOf(theirs))) {
    return names.map((_, index) => child(index, `${field}[${index}]`));
  }
  return resolve({ field, mine, theirs });
}

/**
 * Keys are the user's, and may be `constructor`.
 * @param {Json} value
 * @param {string | number} key
 */
function own(value, key) {
  return value && Object.hasOwn(value, key) ? value[key] : undefined;
}

/** @param {Json} list */
function namesOf(list) {
  if (!Array.isArray(list)) return undefined;
  const names = list.map((item) => item?.name);
  return names.every(Boolean) && new Set(names).size === names.length ? names : undefined;
}
