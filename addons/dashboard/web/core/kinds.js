// The cluster's kinds, from aggregated discovery, and their paths in the API and in the page.
import { k8s, withQuery } from "./api.js";
import { createStore, useStore } from "./store.js";
import { watch } from "./watch.js";

/** @import {Failure, Json, Query} from "./api.js" */
/**
 * @typedef {object} Kind
 * @property {string} id Resource and group as kubectl takes them: `pods`, `deployments.apps`.
 * @property {string} group
 * @property {string} version
 * @property {string} apiVersion
 * @property {string} kind
 * @property {string} plural
 * @property {string} title The plural with the kind's capitals: `NetworkPolicies`.
 * @property {boolean} namespaced
 * @property {string[]} verbs
 * @property {string[]} shortNames
 * @property {string[]} subresources
 */

const ACCEPT = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
/** For aggregated APIs, and for users without the right to watch CustomResourceDefinitions. */
const POLL_INTERVAL_MS = 30_000;
/** Discovery lags behind a definition's last change, so it is read a second time. */
const RETRY_MS = 3000;

const kinds = createStore(/** @type {Kind[]} */ ([]));
export const discoveryError = createStore(/** @type {Failure | undefined} */ (undefined));
let lastStarted = 0;
let lastApplied = 0;

/** Returns all kinds in their preferred versions; empty until discovery has been read. */
export function useKinds() {
  return useStore(kinds);
}

/** @param {string} id */
export function kindById(id) {
  return kinds.get().find((kind) => kind.id === id);
}

/**
 * Finds a kind by any name that kubectl takes for it.
 * @param {string} name
 */
export function kindByName(name) {
  return (
    kindById(name) ?? kinds.get().find((it) => [it.plural, it.kind.toLowerCase(), ...it.shortNames].includes(name))
  );
}

/**
 * Finds a kind by its group and name, and returns it in the given version.
 * @param {string} apiVersion
 * @param {string} name
 * @returns {Kind | undefined}
 */
export function kindOf(apiVersion, name) {
  const [version = "", group = ""] = apiVersion.split("/").reverse();
  const found = kinds.get().find((kind) => kind.group === group && kind.kind === name);
  return found && found.version !== version ? { ...found, version, apiVersion } : found;
}

/**
 * Whether the kind's group is reserved for the Kubernetes project.
 * @param {Kind} kind
 */
export function isBuiltIn({ group }) {
  return !group.includes(".") || group.endsWith(".k8s.io");
}

export async function refreshKinds() {
  const number = ++lastStarted;
  try {
    const documents = await Promise.all(["/api", "/apis"].map((path) => k8s(path, { accept: ACCEPT })));
    if (number < lastApplied) return;
    lastApplied = number;
    if (documents.some(({ items }) => !items)) throw new Error("The API server offers no aggregated discovery.");
    const found = documents.flatMap(({ items }) => items).flatMap(kindsOfGroup);
    if (JSON.stringify(found) !== JSON.stringify(kinds.get())) kinds.set(found);
    discoveryError.set(undefined);
  } catch (error) {
    discoveryError.set(/** @type {Failure} */ (error));
  }
}

/** Keeps the kinds current until the returned function is called. */
export function followKinds() {
  let timer = 0;
  let stopped = false;
  let listed = false;
  /** @type {(delayMs: number, thenMs?: number) => void} */
  const refreshIn = (delayMs, thenMs = POLL_INTERVAL_MS) => {
    clearTimeout(timer);
    const own = setTimeout(async () => {
      await refreshKinds();
      if (!stopped && timer === own) refreshIn(discoveryError.get() ? RETRY_MS : thenMs);
    }, delayMs);
    timer = own;
  };
  refreshKinds();
  refreshIn(RETRY_MS);
  const cancel = watch({ path: "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", as: "table" }, (state) => {
    if (state.loading || state.error) return;
    if (listed) refreshIn(200, RETRY_MS);
    else refreshIn(RETRY_MS);
    listed = true;
  });
  return () => {
    stopped = true;
    clearTimeout(timer);
    cancel();
  };
}

/**
 * @param {Kind} kind
 * @param {string | null} [namespace]
 * @param {string} [name]
 * @param {string} [subresource]
 */
export function apiPath(kind, namespace, name, subresource) {
  const scope = kind.namespaced && namespace ? ["namespaces", namespace] : [];
  return pathOf([kind.group ? "apis" : "api", kind.group, kind.version, ...scope, kind.plural, name, subresource]);
}

/**
 * @param {Kind | string} kind
 * @param {Query} [query]
 */
export function listUrl(kind, query) {
  return withQuery(pathOf(["resources", typeof kind === "string" ? kind : kind.id]), query);
}

/**
 * @param {Kind | string} kind
 * @param {string | null | undefined} namespace Ignored for a kind without namespaces.
 * @param {string} name
 * @param {string} [tab]
 */
export function objectUrl(kind, namespace, name, tab) {
  const namespaced = (typeof kind === "string" ? kindById(kind) : kind)?.namespaced ?? true;
  return withQuery(listUrl(kind) + pathOf([namespaced ? namespace : "", name]), { tab });
}

/** @param {(string | null | undefined)[]} segments */
function pathOf(segments) {
  return segments.map((segment) => (segment ? `/${encodeURIComponent(segment)}` : "")).join("");
}

/**
 * Discovery lists a group's versions by preference; a resource counts in the first that has it.
 * @param {Json} discovered
 */
function kindsOfGroup(discovered) {
  const group = discovered.metadata?.name ?? "";
  /** @type {Map<string, Kind>} */
  const found = new Map();
  for (const { version, resources } of discovered.versions ?? []) {
    for (const { resource: plural, responseKind, scope, verbs, shortNames, subresources } of resources ?? []) {
      const kind = responseKind?.kind;
      if (!kind || found.has(plural)) continue;
      found.set(plural, {
        id: group ? `${plural}.${group}` : plural,
        apiVersion: group ? `${group}/${version}` : version,
        group,
        version,
        kind,
        plural,
        title: titleOf(kind, plural),
        namespaced: scope === "Namespaced",
        verbs: verbs ?? [],
        shortNames: shortNames ?? [],
        subresources: (subresources ?? []).map((/** @type {Json} */ entry) => entry.subresource),
      });
    }
  }
  return [...found.values()];
}

/**
 * @param {string} kind
 * @param {string} plural
 */
function titleOf(kind, plural) {
  const stem = [kind, kind.slice(0, -1)].find((start) => plural.startsWith(start.toLowerCase()));
  return stem ? stem + plural.slice(stem.length) : kind;
}
