// Follows one object.
import { useRequest } from "../core/api.js";
import { apiPath } from "../core/kinds.js";
import { fieldIs } from "../core/selectors.js";
import { useMemo, useRef } from "../core/view.js";
import { useWatch } from "../core/watch.js";

/** @import {Failure, KubeObject} from "../core/api.js" */

const POLL_INTERVAL_MS = 3000;

/**
 * Watches the object, or polls it for a user with only `get`. A deleted object keeps its last state.
 * @param {import("../core/kinds.js").Kind} kind
 * @param {string | undefined} namespace
 * @param {string} name
 * @returns {{object?: KubeObject, missing: boolean, error?: Failure}}
 */
export function useObject(kind, namespace, name) {
  const watchable = kind.verbs.includes("watch");
  const watched = useWatch(
    watchable ? { path: apiPath(kind, namespace), fieldSelector: fieldIs("metadata.name", name) } : null,
  );
  const polling = !watchable || Boolean(watched.error && !watched.stale && !watched.loading);
  const polled = useRequest(polling ? `/k8s${apiPath(kind, namespace, name)}` : null, { refreshMs: POLL_INTERVAL_MS });
  const found = polling ? polled.data : watched.items.find(({ metadata }) => metadata.name === name);
  const { error } = polling ? polled : watched;
  const missing = polling ? error?.code === 404 : !watched.loading && !found;
  const last = useRef(found);
  last.current = error?.code === 403 ? undefined : (found ?? last.current);
  // The items of a list lack these two fields.
  const object = useMemo(
    () => last.current && { apiVersion: kind.apiVersion, kind: kind.kind, ...last.current },
    [last.current],
  );
  return { object, missing, error: missing ? undefined : error };
}
