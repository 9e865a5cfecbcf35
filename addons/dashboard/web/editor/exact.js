// Requests for objects that are written back. JavaScript's numbers would round their 64-bit integers.
import { ApiError, k8s } from "../core/api.js";

/** @import {Json, Options} from "../core/api.js" */

/** The API server's limit for a request. */
export const MAX_BYTES = 3 << 20;
const MAX_ATTEMPTS = 20;
const OLD_BROWSER = "This browser would round an integer above 2^53 in the object. Use a newer one, or kubectl.";

/**
 * Like `k8s`, with large integers as BigInt.
 * @param {string} path
 * @param {Options} [options]
 * @returns {Promise<Json>}
 */
export async function exact(path, options = {}) {
  const body = options.body === undefined ? undefined : toJson(options.body);
  return JSON.parse(await k8s(path, { ...options, body, text: true }), revive);
}

/**
 * Runs a read and its conditional write again if another write came between them, like client-go's RetryOnConflict.
 * @template T
 * @param {() => Promise<T>} readAndWrite
 * @returns {Promise<T>}
 */
export async function retryOnConflict(readAndWrite) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await readAndWrite();
    } catch (error) {
      if (!(error instanceof ApiError && error.reason === "Conflict") || attempt === MAX_ATTEMPTS) throw error;
    }
  }
}

/**
 * Counts the size while it writes, because a few YAML aliases can expand to gigabytes.
 * @param {Json} object
 */
export function toJson(object) {
  let size = 0;
  return JSON.stringify(object, (key, value) => {
    size += 1 + key.length + (typeof value === "string" ? value.length : 1);
    if (size > MAX_BYTES) throw new Error("The object is larger than the limit of 3 MiB.");
    if (Number.isNaN(value)) throw new Error(`${key}: .inf and .nan have no form in JSON.`);
    if (typeof value !== "bigint") return value;
    if ("rawJSON" in JSON && typeof JSON.rawJSON === "function") return JSON.rawJSON(String(value));
    throw new Error(OLD_BROWSER);
  });
}

/**
 * Whether plain JSON parsing may have rounded a number in a value.
 * @param {Json} value
 * @returns {boolean}
 */
export function isRounded(value) {
  if (typeof value === "number") return Math.abs(value) > Number.MAX_SAFE_INTEGER;
  return typeof value === "object" && Object.values(value ?? {}).some(isRounded);
}

/**
 * @param {string} _key
 * @param {Json} value
 * @param {{source: string}} [context]
 */
function revive(_key, value, context) {
  if (typeof value !== "number" || !isRounded(value)) return value;
  if (!context) throw new Error(OLD_BROWSER);
  return /^-?\d{1,19}$/.test(context.source) ? BigInt(context.source) : value;
}
