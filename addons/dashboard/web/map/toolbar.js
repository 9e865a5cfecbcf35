// Controls that choose what the map shows. Their state is the URL.

import { useNamespace } from "../core/namespaces.js";
import { setQuery, useLocation } from "../core/router.js";
import { html, useEffect, useLayoutEffect, useState } from "../core/view.js";
import { Button, Checkbox, SearchBox, Segmented } from "../ui/controls.js";
import { describe } from "./vertex.js";

const LEVELS = [
  { id: "namespace", label: "Namespaces" },
  { id: "workload", label: "Workloads" },
  { id: "pod", label: "Pods" },
  { id: "container", label: "Containers" },
  { id: "process", label: "Processes" },
  { id: "host", label: "Hosts" },
];
const SEARCH_DELAY_MS = 200;

/** @returns {import("./live.js").Selection} */
export function useSelection() {
  const { query } = useLocation();
  return {
    namespace: useNamespace(),
    level: LEVELS.find(({ id }) => id === query.get("level"))?.id ?? "workload",
    focus: query.get("focus") ?? "",
    search: query.get("q") ?? "",
    system: query.get("system") === "true",
  };
}

/**
 * Goes to another map, to which the selected vertex and the camera don't apply.
 * @param {Record<string, string | null>} changes
 */
export function showMap(changes, replace = false) {
  setQuery({ ...changes, selected: null, at: null }, { replace });
}

/** @param {import("./live.js").Selection} props */
export function Toolbar({ level, focus, search, system }) {
  const [typed, setTyped] = useState(search);
  useLayoutEffect(() => setTyped(search), [search]);
  useEffect(() => {
    const timer = setTimeout(() => typed !== search && showMap({ q: typed || null }, true), SEARCH_DELAY_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  return html`<div class="row map-toolbar">
    <${Segmented} label="Level" options=${LEVELS} value=${level}
      onChange=${(/** @type {string} */ id) => showMap({ level: id })} />
    ${
      focus &&
      html`<${Button} class="map-focus" icon="x" title="Show everything again" onClick=${() => showMap({ focus: null })}>
        Only ${describe(focus).name} and its peers
      <//>`
    }
    <span class="spacer" />
    <${Checkbox} label="DNS and system" checked=${system}
      onChange=${(/** @type {boolean} */ checked) => showMap({ system: checked ? "true" : null })} />
    <${SearchBox} label="Search the map" value=${typed} onChange=${setTyped} />
  </div>`;
}
