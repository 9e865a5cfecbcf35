// The subscription to the topic `map` (src/map/mod.rs).

import { listedNamespaces, useNamespaces } from "../core/namespaces.js";
import { createStore, useStore } from "../core/store.js";
import { subscribe } from "../core/stream.js";
import { useEffect, useState } from "../core/view.js";

/**
 * @typedef {object} Graph
 * @property {import("./vertex.js").Vertex[]} vertices
 * @property {import("./link.js").Link[]} links
 * @property {boolean} starting Pods or connections may still be missing.
 * @property {number} omittedVertices
 * @property {number} omittedLinks
 * @property {number} omittedFlows
 * @property {string[]} limitedTo
 * @property {{reason: string, message: string, count: number, nodes: string[]}[]} problems
 */

/** @typedef {{namespace: string, level: string, focus: string, search: string, system: boolean}} Selection */
/** @typedef {{name: string, graph?: Graph, error?: import("../core/api.js").Failure}} State */

/** Limit of the gateway. */
const MAX_CANDIDATES = 500;

const hidden = createStore(document.hidden);
document.addEventListener("visibilitychange", () => hidden.set(document.hidden));

/**
 * Follows a map while the tab is visible. A hidden tab keeps its last graph and lets the agents stop collecting.
 * @param {Selection} selection
 * @returns {State & {retry: () => void}}
 */
export function useGraph(selection) {
  const name = JSON.stringify(selection);
  const isHidden = useStore(hidden);
  const candidates = useNamespaces().slice(0, selection.namespace ? 0 : MAX_CANDIDATES);
  // Later namespaces wait for the next subscription: where they come and go, the map would start over all the time.
  const areListed = useStore(listedNamespaces) !== null && !selection.namespace;
  const [state, setState] = useState(/** @type {State} */ ({ name }));
  const [attempt, setAttempt] = useState(0);
  useEffect(() => {
    if (isHidden) return undefined;
    return subscribe(
      "map",
      { ...selection, candidates },
      {
        onData: (graph) => setState({ name, graph }),
        onError: (error, retrying) =>
          setState((last) => ({ name, error, graph: retrying && last.name === name ? last.graph : undefined })),
      },
    );
  }, [name, isHidden, areListed, attempt]);
  return { ...(state.name === name ? state : { name }), retry: () => setAttempt(attempt + 1) };
}
