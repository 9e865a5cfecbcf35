// Requests to the gateway, with the session's secret.
import { createStore } from "./store.js";
import { useCallback, useEffect, useState } from "./view.js";

/**
 * @typedef {any} Json A part of an API object; its schema is the cluster's.
 * @typedef {{apiVersion: string, kind: string, metadata: Json, [field: string]: Json}} KubeObject
 * @typedef {{code?: number, reason?: string, message: string, details?: Json}} Failure
 * @typedef {Record<string, string | number | boolean | null | undefined>} Query
 *
 * @typedef {object} Options
 * @property {string} [method]
 * @property {unknown} [body] Sent as JSON unless it is a string.
 * @property {string} [contentType]
 * @property {string} [accept]
 * @property {Query} [query]
 * @property {AbortSignal} [signal]
 * @property {boolean} [text] Returns the response unparsed.
 * @property {(warning: string) => void} [onWarning]
 */

const NO_RESPONSE = "The dashboard's server does not respond.";
const OUTCOME_UNKNOWN = "The change may or may not have been made; check before you try again.";

/** Secret of the session; null before login and once the gateway has rejected it. */
export const secret = createStore(/** @type {string | null} */ (null));

/** A Kubernetes `Status`. Code 0 means that the gateway did not respond. */
export class ApiError extends Error {
  /** @param {Failure} status */
  constructor({ code = 0, reason = "", message, details }) {
    super(message);
    this.code = code;
    this.reason = reason;
    this.details = details;
  }
}

/**
 * @param {string} path
 * @param {Options} [options]
 * @returns {Promise<Json>}
 */
export async function request(path, options = {}) {
  const { method = "GET", body, signal } = options;
  const bearer = secret.get();
  const headers = new Headers({ Accept: options.accept ?? "application/json, */*" });
  if (bearer) headers.set("Authorization", `Bearer ${bearer}`);
  if (body !== undefined) {
    const usual = method === "PATCH" ? "application/merge-patch+json" : "application/json";
    headers.set("Content-Type", options.contentType ?? usual);
  }
  const writes = method !== "GET" && path.startsWith("/k8s/") && !options.query?.dryRun;
  /** @type {(error: unknown) => never} */
  const unreachable = (error) => {
    throw signal?.aborted
      ? error
      : new ApiError({ message: writes ? `${NO_RESPONSE} ${OUTCOME_UNKNOWN}` : NO_RESPONSE });
  };
  const sent = { method, headers, signal, body: typeof body === "string" ? body : JSON.stringify(body) };
  const send = () => fetch(withQuery(path, options.query), sent);
  // Chromium aborts its requests when the machine's addresses change, as with a VPN or a new container.
  const response = await (method === "GET" ? send().catch(send) : send()).catch(unreachable);
  const text = await response.text().catch(unreachable);
  for (const [, warning = ""] of (response.headers.get("Warning") ?? "").matchAll(/299 \S+ "((?:[^"\\]|\\.)*)"/g)) {
    options.onWarning?.(warning.replace(/\\(.)/g, "$1"));
  }
  if (response.status === 401 && secret.get() === bearer) secret.set(null);
  if (!response.ok) throw errorOf(response, text);
  return options.text ? text : JSON.parse(text || "null");
}

/**
 * Sends a request to the API server.
 * @param {string} path
 * @param {Options} [options]
 */
export function k8s(path, options) {
  return request(`/k8s${path}`, options);
}

/**
 * Opens a WebSocket. Browsers set no headers on one, so the secret is a subprotocol, as in Kubernetes.
 * @param {string} path
 * @param {string[]} protocols
 */
export function openSocket(path, protocols) {
  const base64 = btoa(secret.get() ?? "");
  const encoded = base64.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
  const url = location.origin.replace(/^http/, "ws") + path;
  return new WebSocket(url, [...protocols, `base64url.bearer.authorization.k8s.io.${encoded}`]);
}

/**
 * Reads a path, again every `refreshMs` and when `version` changes. A failure keeps the last data.
 * @param {string | null} path
 * @param {{query?: Query, refreshMs?: number, version?: unknown}} [options]
 * @returns {{data: Json, error: ApiError | undefined, loading: boolean, reload: () => void}}
 */
export function useRequest(path, { query, refreshMs, version } = {}) {
  const url = path && withQuery(path, query);
  const [result, setResult] = useState(/** @type {{url?: string, data?: Json, error?: ApiError}} */ ({}));
  const [attempt, setAttempt] = useState(0);
  useEffect(() => {
    if (!url) return undefined;
    const abort = new AbortController();
    let timer = 0;
    const load = async () => {
      const outcome = await request(url, { signal: abort.signal }).then(
        (data) => ({ data }),
        (error) => ({ error }),
      );
      if (abort.signal.aborted) return;
      setResult((last) => ({ url, data: last.url === url ? last.data : undefined, ...outcome }));
      if (refreshMs) timer = setTimeout(load, refreshMs);
    };
    load();
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [url, refreshMs, version, attempt]);
  const reload = useCallback(() => setAttempt((last) => last + 1), []);
  const current = result.url === url ? result : undefined;
  return { data: current?.data, error: current?.error, loading: Boolean(url) && !current, reload };
}

/**
 * Appends the parameters that have a value.
 * @param {string} path
 * @param {Query} [query]
 */
export function withQuery(path, query = {}) {
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if ((value ?? "") !== "") parameters.set(name, String(value));
  }
  return parameters.size ? `${path}${path.includes("?") ? "&" : "?"}${parameters}` : path;
}

/**
 * @param {Response} response
 * @param {string} text
 */
function errorOf({ status: code }, text) {
  const message = text.slice(0, 500).trim() || `HTTP status ${code}`;
  try {
    return new ApiError({ message, ...JSON.parse(text), code });
  } catch {
    return new ApiError({ message, code });
  }
}
