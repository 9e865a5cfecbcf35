// `kubectl create` for the objects of a text: a dry run of all, then one by one in their order.
import { apiPath, kindOf, refreshKinds } from "../core/kinds.js";
import { lineOf, parseManifests, problemsOf, TextError } from "./document.js";
import { exact, toJson } from "./exact.js";
import { unmask } from "./unmask.js";
import { WRITE_OPTIONS } from "./update.js";

/** @import {KubeObject} from "../core/api.js" */
/**
 * @typedef {object} Item
 * @property {KubeObject} object
 * @property {import("./document.js").Node} node
 * @property {string} namespace Ignored for a kind without namespaces.
 * @property {string} key Recognises an object that an earlier attempt has created.
 * @property {string[]} warnings
 * @property {KubeObject} [result]
 * @property {KubeObject} [needs] An earlier object without which no dry run can succeed.
 * @property {boolean} [created]
 */

const DISCOVERY_ATTEMPTS = 30;
const DISCOVERY_INTERVAL_MS = 500;

/**
 * @param {string} text
 * @param {string} defaultNamespace
 * @param {Item[]} created By earlier attempts; these are not sent again.
 */
export async function dryRun(text, defaultNamespace, created) {
  /** @type {Item[]} */
  const items = [];
  const problems = [];
  for (const manifest of parseManifests(text)) {
    const object = unmask(manifest);
    const namespace = object.metadata.namespace || defaultNamespace;
    const key = toJson([namespace, object]);
    const done = created.find((one) => one.key === key && !items.includes(one));
    /** @type {Item} */
    const item = done ?? { object, node: manifest.node, namespace, key, warnings: [] };
    if (!done) {
      item.needs = items.find((earlier) => !earlier.created && dependsOn(item, earlier.object))?.object;
      if (!item.needs) problems.push(...(await post(item, "All")));
    }
    items.push(item);
  }
  return { items, problems };
}

/**
 * Creates the remaining items, and stops at the first that fails.
 * @param {Item[]} items
 * @param {(item: Item) => void} onCreated
 */
export async function createAll(items, onCreated) {
  for (const item of items.filter(({ created }) => !created)) {
    const problems = await post(item);
    if (problems.length) return problems;
    item.created = true;
    onCreated(item);
  }
  return [];
}

/** @param {KubeObject} object */
export function titleOf({ kind, metadata }) {
  return `${kind} ${metadata.name ?? metadata.generateName ?? ""}`.trim();
}

/**
 * @param {Item} item
 * @param {KubeObject} earlier
 */
function dependsOn({ object, namespace }, { kind, metadata, spec }) {
  if (kind === "CustomResourceDefinition") {
    return object.kind === spec?.names?.kind && object.apiVersion.startsWith(`${spec.group}/`);
  }
  const pod = object.kind === "Pod" ? object.spec : undefined;
  const references = [
    ["Namespace", kindOf(object.apiVersion, object.kind)?.namespaced && namespace],
    ["ServiceAccount", pod?.serviceAccountName],
    ["PriorityClass", pod?.priorityClassName],
    ["RuntimeClass", pod?.runtimeClassName],
    [object.roleRef?.kind, object.roleRef?.name],
  ];
  return references.some(([wanted, name]) => name && wanted === kind && name === metadata.name);
}

/**
 * Sends an item, records the response in it, and returns its problems.
 * @param {Item} item
 * @param {"All"} [dryRun]
 */
async function post(item, dryRun) {
  const { object, node } = item;
  // kubectl drops it too, so that an exported object can be created.
  const { resourceVersion, ...metadata } = object.metadata;
  try {
    item.warnings = [];
    item.result = await exact(apiPath(await discover(item), item.namespace), {
      method: "POST",
      body: { ...object, metadata },
      query: { ...WRITE_OPTIONS, dryRun },
      onWarning: (warning) => item.warnings.push(warning),
    });
    return [];
  } catch (error) {
    return problemsOf(error, node).map(({ message, line = node.line }) => ({
      line,
      message: `${titleOf(object)}: ${message}`,
    }));
  }
}

/**
 * Finds an item's kind, and waits for it if its definition may just have been created.
 * @param {Item} item
 */
async function discover({ object: { apiVersion, kind }, node, needs }) {
  for (let attempt = 0; !kindOf(apiVersion, kind) && attempt < (needs ? DISCOVERY_ATTEMPTS : 1); attempt++) {
    if (attempt) await new Promise((resolve) => setTimeout(resolve, DISCOVERY_INTERVAL_MS));
    await refreshKinds();
  }
  const found = /^([\w.-]+\/)?[\w-]+$/.test(apiVersion) && kindOf(apiVersion, kind);
  if (!found) throw new TextError(`no matches for kind "${kind}" in version "${apiVersion}"`, lineOf(node, "kind"));
  return found;
}
