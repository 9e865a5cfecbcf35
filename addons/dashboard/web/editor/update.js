// Saving an edit. Each write merges it into the latest object and names that resourceVersion, so it replaces only
// values that the user has seen.
import { apiPath } from "../core/kinds.js";
import { isSecret } from "../core/secrets.js";
import { isMapping, lineOf, parseManifests, TextError } from "./document.js";
import { exact, retryOnConflict } from "./exact.js";
import { equal, merge } from "./merge.js";
import { unmask } from "./unmask.js";

/** @import {KubeObject} from "../core/api.js" */
/** @import {Kind} from "../core/kinds.js" */
/** @import {Conflict} from "./merge.js" */
/**
 * @typedef {Conflict & {keep: "mine" | "theirs"}} Decision Holds only while the cluster's value is `theirs`.
 * @typedef {{kind: Kind, base: KubeObject, mine: KubeObject, node: import("./document.js").Node,
 *   decisions: Decision[]}} Edit
 * @typedef {{latest: KubeObject, conflicts: Conflict[], warnings: string[], merged?: KubeObject,
 *   result?: KubeObject}} Outcome With conflicts there was no write and is no result.
 */

export const WRITE_OPTIONS = { fieldManager: "trireme-dashboard", fieldValidation: "Strict" };

/**
 * Leaves out the fields that the server owns.
 * @param {Kind} kind
 * @param {KubeObject} object
 * @returns {KubeObject}
 */
export function editable(kind, object) {
  const { managedFields, resourceVersion, generation, uid, creationTimestamp, ...metadata } = object.metadata;
  const { status, ...withoutStatus } = object;
  return { ...(kind.subresources.includes("status") ? withoutStatus : object), metadata };
}

/**
 * @param {Kind} kind
 * @param {KubeObject} base The object at the start of the edit.
 * @param {string} text
 * @returns {Edit}
 */
export function parseEdit(kind, base, text) {
  const [manifest, second] = parseManifests(text);
  if (second) throw new TextError("Only one object can be edited here. Use Create for others.", second.node.line);
  const { object, node } = manifest;
  const identity = [
    ["apiVersion", base.apiVersion, object.apiVersion],
    ["kind", base.kind, object.kind],
    ["metadata.name", base.metadata.name, object.metadata.name],
    ["metadata.namespace", base.metadata.namespace, object.metadata.namespace ?? base.metadata.namespace],
  ];
  for (const [field, before, after] of identity) {
    if (before !== after)
      throw new TextError(`${field} cannot be changed. Use Create for a copy.`, lineOf(node, field));
  }
  return { kind, base, node, mine: editable(kind, withoutStringData(unmask(manifest, base))), decisions: [] };
}

/**
 * Moves a Secret's `stringData` into `data` as the server would, so that the merge sees which values it replaces.
 * Malformed fields are left for the server to reject.
 * @param {KubeObject} object
 * @returns {KubeObject}
 */
function withoutStringData(object) {
  const { stringData, ...rest } = object;
  if (!isSecret(object) || !isMapping(stringData) || !isMapping(object.data ?? {})) return object;
  const entries = Object.entries(stringData);
  if (entries.some(([, text]) => typeof (text ?? "") !== "string")) return object;
  const encoded = entries.map(([key, text]) => {
    const bytes = Array.from(new TextEncoder().encode(text ?? ""), (byte) => String.fromCharCode(byte));
    return [key, btoa(bytes.join(""))];
  });
  return { ...rest, data: { ...object.data, ...Object.fromEntries(encoded) } };
}

/**
 * Writes an edit: as a dry run, or for real with just the changes that an earlier dry run has shown.
 * @param {Edit} edit
 * @param {Outcome} [reviewed]
 * @returns {Promise<Outcome>}
 */
export function update({ kind, base, mine, decisions }, reviewed) {
  const path = apiPath(kind, base.metadata.namespace, base.metadata.name);
  const change = { base: editable(kind, reviewed?.latest ?? base), mine: reviewed?.merged ?? mine };
  return retryOnConflict(async () => {
    const latest = await exact(path);
    const { uid, resourceVersion } = latest.metadata;
    if (reviewed && reviewed.latest.metadata.uid !== uid) {
      throw new Error(`The ${kind.kind} was deleted and created again. Review your changes once more.`);
    }
    /** @type {Outcome} */
    const outcome = { latest, conflicts: [], warnings: [] };
    const merged = merge({ ...change, theirs: editable(kind, latest) }, (conflict) => {
      const decision = decisions.find(
        ({ field, theirs }) => field === conflict.field && equal(theirs, conflict.theirs),
      );
      if (!decision) outcome.conflicts.push(conflict);
      return conflict[decision?.keep ?? "theirs"];
    });
    if (outcome.conflicts.length) return outcome;
    const status = kind.subresources.includes("status") ? latest.status : merged.status;
    outcome.result = await exact(path, {
      method: "PUT",
      body: { ...merged, status, metadata: { ...merged.metadata, uid, resourceVersion } },
      query: { ...WRITE_OPTIONS, dryRun: reviewed ? null : "All" },
      onWarning: (warning) => outcome.warnings.push(warning),
    });
    return { ...outcome, merged };
  });
}
