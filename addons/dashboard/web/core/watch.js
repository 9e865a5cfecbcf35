// Live collections of objects or table rows, from the gateway's `watch` topic.
import { useStore } from "./store.js";
import { disconnected, subscribe } from "./stream.js";
import { useLayoutEffect, useState } from "./view.js";

/** @import {Failure, Json} from "./api.js" */
/**
 * @typedef {{path: string, labelSelector?: string, fieldSelector?: string, as?: "table" | "objects"}} Target
 * @typedef {{name: string, type: string, format?: string, description?: string, priority?: number}} ColumnDefinition
 *
 * @typedef {object} Collection
 * @property {Json[]} items An item that has not changed keeps its identity.
 * @property {ColumnDefinition[]} columns
 * @property {Failure} [error]
 * @property {boolean} loading The first list is not complete.
 * @property {boolean} stale The items are the last known ones.
 */

/** @type {Collection} */
const IDLE = { items: [], columns: [], loading: false, stale: false };
const LOADING = { ...IDLE, loading: true };
/** Large collections are published less often: 50,000 items twice a second. */
const DELAY_PER_ITEM_MS = 0.01;

/**
 * @param {Target | null} target
 * @returns {Collection}
 */
export function useWatch(target) {
  const key = JSON.stringify(target);
  const [state, setState] = useState({ key: "", collection: IDLE });
  const lost = useStore(disconnected);
  useLayoutEffect(() => (target ? watch(target, (collection) => setState({ key, collection })) : undefined), [key]);
  if (!target) return IDLE;
  if (state.key !== key) return LOADING;
  return lost ? { ...state.collection, stale: true } : state.collection;
}

/**
 * Follows a collection until the returned function is called. While it is listed anew, the old items stay.
 * @param {Target} target
 * @param {(collection: Collection) => void} onChange
 */
export function watch(target, onChange) {
  /** @type {Map<string, Json>} */
  const byKey = new Map();
  let state = LOADING;
  let columns = state.columns;
  let synced = false;
  let timer = 0;
  /** @param {Partial<Collection>} change */
  const publish = (change) => {
    state = { ...state, ...change };
    timer ||= setTimeout(() => {
      timer = 0;
      if (synced || state.loading) state = { ...state, columns, items: [...byKey.values()] };
      onChange(state);
    }, byKey.size * DELAY_PER_ITEM_MS);
  };
  /** @param {Json} batch */
  const onData = (batch) => {
    if (batch.reset) byKey.clear();
    synced = Boolean(batch.synced) || (synced && !batch.reset);
    columns = batch.columns ?? columns;
    const received = Date.now();
    for (const key of batch.removed ?? []) byKey.delete(key);
    for (const item of batch.put ?? []) {
      if (target.as === "table") byKey.set(item.key, Object.assign(item, { received }));
      else byKey.set(`${item.metadata.namespace ?? ""}/${item.metadata.name}`, item);
    }
    publish({ error: undefined, loading: state.loading && !synced, stale: state.stale && !synced });
  };
  /** @type {(error: Failure, retrying: boolean) => void} */
  const onError = (error, retrying) => {
    if (!retrying) byKey.clear();
    publish(retrying ? { error, stale: !state.loading } : { ...IDLE, error });
  };
  const onRestart = () => publish({ stale: !state.loading });
  const cancel = subscribe("watch", { as: "objects", ...target }, { onData, onError, onRestart });
  return () => {
    cancel();
    clearTimeout(timer);
  };
}
