// YAML text to objects and back, and the line of the text that an error refers to.
import { dump, loadAll, YAMLException } from "../vendor/js-yaml/js-yaml.js";
import { MAX_BYTES, toJson } from "./exact.js";
import { schema } from "./scalars.js";

/** @import {Failure, Json, KubeObject} from "../core/api.js" */
/**
 * @typedef {{value: Json, line: number, children: Node[]}} Node A mapping's children are keys and values in turn.
 * @typedef {{object: KubeObject, node: Node}} Manifest
 * @typedef {{message: string, line?: number}} Problem
 */

const MAX_OBJECTS = 500;

/** A fault of the text. Lines count from 1. */
export class TextError extends Error {
  /**
   * @param {string} message
   * @param {number} [line]
   */
  constructor(message, line) {
    super(message);
    this.line = line;
  }
}

/** @param {Json} value */
export function toYaml(value) {
  return dump(value, { schema, sortKeys: true, lineWidth: -1, noRefs: true, noArrayIndent: true, quotingType: '"' });
}

/**
 * @param {Json} value
 * @returns {boolean}
 */
export function isMapping(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/**
 * Reads all documents. As in kubectl, empty ones are skipped and a List stands for its items.
 * @param {string} text
 * @returns {Manifest[]}
 */
export function parseManifests(text) {
  if (text.length > MAX_BYTES) throw new TextError("The text is larger than the limit of 3 MiB.");
  const nodes = parseNodes(text)
    .filter(({ value }) => value !== null)
    .flatMap(itemsOf);
  if (!nodes.length) throw new TextError("The text contains no object.");
  if (nodes.length > MAX_OBJECTS) throw new TextError(`The text has more than the limit of ${MAX_OBJECTS} objects.`);
  return nodes.map(manifestOf);
}

/**
 * Returns the line of a field such as `spec.containers[0].image`, or of its nearest parent in the text.
 * @param {Node} root
 * @param {string} field
 */
export function lineOf(root, field) {
  let [node, line] = [root, root.line];
  for (const [name, subscript] of field.matchAll(/\[([^\]]*)\]|[^.[]+/g)) {
    const [start, child] = entryOf(node, subscript ?? name);
    if (!start || !child) break;
    [node, line] = [child, start.line];
  }
  return line;
}

/**
 * Splits an error into its causes. Decoding errors name their field only in the message.
 * @param {unknown} error
 * @param {Node} [node] The document that was sent.
 * @returns {Problem[]}
 */
export function problemsOf(error, node) {
  if (error instanceof TextError) return [error];
  const { message, details } = /** @type {Failure} */ (error);
  /** @type {{field?: string, message: string}[]} */
  const causes = details?.causes ?? [];
  /** @type {(text: string, field?: string) => Problem} */
  const at = (text, field) => ({ message: text, line: node && field ? lineOf(node, field) : undefined });
  if (causes.length && causes.every(({ field }) => field)) {
    return causes.map((cause) => at(`${cause.field}: ${cause.message}`, cause.field));
  }
  const unknown = [...message.matchAll(/unknown field "([^"]+)"/g)].map(([text, field]) => at(text, field));
  return unknown.length ? unknown : [at(message, /Go struct field \w*\.(\S+)/.exec(message)?.[1])];
}

/** @param {string} text */
function parseNodes(text) {
  /** @type {Omit<Node, "value">[]} */
  const open = [{ line: 1, children: [] }];
  /** @type {import("../vendor/js-yaml/js-yaml.js").LoadOptions["listener"]} */
  const listener = (event, { result: value, line }) => {
    if (event === "open") {
      open.push({ line: line + 1, children: [] });
      return;
    }
    const [{ children, line: start }] = open.splice(-1);
    // The parser first tries a node as the key of a mapping, and then reports it a second time.
    const repeated = children.length === 1 && children[0].value === value;
    open.at(-1)?.children.push(repeated ? children[0] : { value, children, line: children[0]?.line ?? start });
  };
  try {
    loadAll(text, null, { schema, listener });
  } catch (error) {
    if (!(error instanceof YAMLException)) throw error;
    throw new TextError(error.reason, error.mark && Math.min(error.mark.line + 1, text.split("\n").length));
  }
  return open[0].children;
}

/**
 * Returns the node at which an entry starts, and that of its value.
 * @param {Node} node
 * @param {string} key
 * @returns {(Node | undefined)[]}
 */
function entryOf({ value, children }, key) {
  if (Array.isArray(value)) return [children[Number(key)], children[Number(key)]];
  const found = children.findIndex((child, index) => index % 2 === 0 && child.value === key);
  return found < 0 ? [] : children.slice(found, found + 2);
}

/**
 * @param {Node} node
 * @returns {Node[]}
 */
function itemsOf(node) {
  const { apiVersion, kind, items } = node.value;
  if (typeof kind !== "string" || !kind.endsWith("List") || !Array.isArray(items)) return [node];
  const nodes = entryOf(node, "items")[1]?.children;
  const type = { apiVersion, kind: kind.slice(0, -"List".length) };
  return items.map((item, index) => ({ ...(nodes?.[index] ?? node), value: isMapping(item) && { ...type, ...item } }));
}

/**
 * @param {Node} node
 * @returns {Manifest}
 */
function manifestOf(node) {
  const { value, line } = node;
  if (!isMapping(value)) throw new TextError("Expected an object with apiVersion, kind and metadata.", line);
  try {
    toJson(value);
  } catch (error) {
    throw new TextError(error instanceof TypeError ? "An anchor contains itself." : problemsOf(error)[0].message, line);
  }
  for (const field of ["apiVersion", "kind"]) {
    if (typeof value[field] !== "string" || !value[field]) throw new TextError(`${field} not set`, lineOf(node, field));
  }
  if (!isMapping(value.metadata)) throw new TextError("metadata.name not set", lineOf(node, "metadata"));
  for (const field of ["name", "generateName", "namespace"]) {
    if (typeof (value.metadata[field] ?? "") === "string") continue;
    throw new TextError(`metadata.${field} must be a string: put it in quotes.`, lineOf(node, `metadata.${field}`));
  }
  return { object: value, node };
}
