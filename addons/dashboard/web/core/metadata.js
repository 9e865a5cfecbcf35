// Looks through several kinds at once, reading only the objects' metadata.
import { k8s } from "./api.js";
import { apiPath } from "./kinds.js";
import { useEffect, useState } from "./view.js";

/** @import {Json} from "./api.js" */
/** @import {Kind} from "./kinds.js" */

const ACCEPT = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1, application/json";
const MAX_PER_KIND = 1000;

/**
 * Returns the first objects of each kind. A kind that cannot be listed contributes none.
 * @param {Kind[]} kinds
 * @param {string | undefined} namespace
 * @param {number} [refreshMs]
 */
export function useMetadata(kinds, namespace, refreshMs) {
  const [found, setFound] = useState(/** @type {{kind: Kind, metadata: Json}[]} */ ([]));
  useEffect(() => {
    if (!kinds.length) return undefined;
    const abort = new AbortController();
    const options = { accept: ACCEPT, query: { limit: MAX_PER_KIND }, signal: abort.signal };
    let timer = 0;
    /** @param {Kind} kind */
    const list = async (kind) => {
      const { items } = await k8s(apiPath(kind, namespace), options).catch(() => ({}));
      return (items ?? []).map((/** @type {Json} */ { metadata }) => ({ kind, metadata }));
    };
    const load = async () => {
      const lists = await Promise.all(kinds.map(list));
      if (abort.signal.aborted) return;
      setFound(lists.flat());
      if (refreshMs) timer = setTimeout(load, refreshMs);
    };
    load();
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [kinds.map(({ id }) => id).join(), namespace, refreshMs]);
  return found;
}
