// The picked namespace, and the namespaces on offer.
import { can } from "./access.js";
import { currentLocation, navigate, setQuery } from "./router.js";
import { session } from "./session.js";
import { createStore, useStore } from "./store.js";
import { watch } from "./watch.js";

const VISITED_KEY = "trireme.namespaces";
const MAX_VISITED = 20;

export const pickedNamespace = createStore("");
/** The cluster's namespaces; null for a user without the right to list them. */
export const listedNamespaces = createStore(/** @type {string[] | null} */ (null));
const visited = createStore(sessionStorage.getItem(VISITED_KEY)?.split(",") ?? []);

/** Returns the picked namespace; empty means all. */
export function useNamespace() {
  return useStore(pickedNamespace);
}

export function useNamespaces() {
  const own = useStore(visited);
  return useStore(listedNamespaces) ?? own;
}

/**
 * On an object's page, this leads to the list of its kind.
 * @param {string} namespace
 */
export function pickNamespace(namespace) {
  const { segments } = currentLocation.get();
  if (showsObject()) navigate(`/resources/${segments[1]}?${new URLSearchParams({ namespace })}`);
  else setQuery({ namespace }, { replace: false });
}

/** Follows the URL and the cluster until the returned function is called. */
export function followNamespaces() {
  let fallback = "";
  const follow = () => {
    const { query, segments } = currentLocation.get();
    // An object's page keeps the pick, but never shows another namespace than the object's.
    const kept = showsObject() && pickedNamespace.get();
    const implied = kept && segments.length > 3 ? segments[2] : kept;
    const namespace = query.get("namespace") ?? (implied || fallback);
    pickedNamespace.set(namespace);
    if (!namespace || visited.get().includes(namespace)) return;
    visited.set([namespace, ...visited.get()].slice(0, MAX_VISITED));
    sessionStorage.setItem(VISITED_KEY, visited.get().join());
  };
  follow();
  can({ verb: "list", resource: "pods" }).then((everywhere) => {
    const { user, namespace } = session.get();
    const ofAccount = /^system:serviceaccount:([^:]+):/.exec(user)?.[1];
    if (!everywhere) fallback = (namespace !== "default" && namespace) || ofAccount || "default";
    follow();
  });
  const stopListening = currentLocation.listen(follow);
  const stopWatching = watch({ path: "/api/v1/namespaces", as: "table" }, ({ items }) =>
    listedNamespaces.set(items.length ? items.map((row) => row.name).sort() : null),
  );
  return () => {
    stopListening();
    stopWatching();
  };
}

function showsObject() {
  const { segments } = currentLocation.get();
  return segments[0] === "resources" && segments.length > 2;
}
