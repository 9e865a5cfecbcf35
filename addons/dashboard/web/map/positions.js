// Positions of a map's vertices, kept across updates and reloads.
//
// They are in the tab's session storage: ids name objects of the cluster, which shouldn't stay in a browser's profile.

import { useEffect, useMemo, useState } from "../core/view.js";
import { arrange } from "./layout.js";

/** @typedef {import("./layout.js").Positions} Positions */

const STORAGE_KEY = "trireme.map";
/** Number of maps whose positions are kept, the most recently used. */
const MAX_MAPS = 30;

/** @returns {[string, [string, import("./geometry.js").Point][]][]} */
function savedMaps() {
  try {
    return JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "[]");
  } catch {
    return [];
  }
}

/**
 * @param {string} name
 * @param {Positions} positions
 */
function save(name, positions) {
  const others = savedMaps().filter(([other]) => other !== name);
  try {
    sessionStorage.setItem(STORAGE_KEY, JSON.stringify([[name, [...positions]], ...others].slice(0, MAX_MAPS)));
  } catch {
    // With a full or blocked storage, positions last until the reload.
  }
}

/**
 * @param {string} name Identity of the map; constant for a component.
 * @param {import("./live.js").Graph} graph
 */
export function usePositions(name, graph) {
  const [fixed, setFixed] = useState(() => /** @type {Positions} */ (new Map(new Map(savedMaps()).get(name))));
  const shape = [...graph.vertices, ...graph.links].map(({ id }) => id).join("\n");
  const positions = useMemo(() => arrange(fixed, graph), [fixed, shape]);
  useEffect(() => {
    // The first seconds show only some of the links, and a layout for those would be a bad one for all.
    if (graph.starting) return;
    setFixed((current) => (current === fixed ? positions : current));
    save(name, positions);
  }, [positions, graph.starting]);
  return {
    positions,
    /** Changes with the vertices and links, but not with their figures. */
    shape,
    /** @type {(id: string, to: import("./geometry.js").Point) => void} */
    move: (id, to) => setFixed(new Map(positions).set(id, to)),
    reset: () => setFixed(new Map()),
  };
}
