// The map as a picture. Nothing in it is animated, so an open map costs the browser one render for each update.

import { setQuery } from "../core/router.js";
import { html, stylesheet, useLayoutEffect, useMemo, useRef } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { Camera } from "./camera.js";
import { bounds, boxAt } from "./geometry.js";
import { followKeys, followPointers, ZOOM_STEP } from "./gestures.js";
import { usePositions } from "./positions.js";
import { route } from "./routes.js";
import { Box, Caption, Legend, Line } from "./shapes.js";

/** @typedef {import("./live.js").Graph} Graph */
/** @typedef {ReturnType<typeof useScene>} Scene */

await stylesheet(new URL("./canvas.css", import.meta.url));

const SHELF_TITLE = { x: 0, y: -28, width: 0, height: 0 };

/**
 * Geometry of a graph with at least one vertex.
 * @param {string} name
 * @param {Graph} graph
 */
function useScene(name, graph) {
  const { positions, shape, move, reset } = usePositions(name, graph);
  const geometry = useMemo(() => {
    const ids = new Set(graph.vertices.map(({ id }) => id));
    const visible = new Map([...positions].filter(([id]) => ids.has(id)));
    const routes = route(graph.links, visible);
    const hasShelf = [...visible.values()].some(({ shelved }) => shelved);
    const captions = [...routes.values()].map(({ caption }) => caption);
    const area = bounds([...[...visible.values()].map(boxAt), ...captions, ...(hasShelf ? [SHELF_TITLE] : [])]);
    return { visible, routes, hasShelf, area };
  }, [positions, shape]);
  return { ...geometry, shape, move, reset };
}

/**
 * Until the user pans or zooms, the camera keeps the whole scene in view, and moves only if it must.
 * @param {Scene} scene
 * @param {string} selected
 * @param {boolean} starting
 * @param {string} home Part of the view in the URL, because the namespace picker keeps all other parameters.
 */
function useCamera(scene, selected, starting, home) {
  const world = useRef(/** @type {HTMLElement | null} */ (null));
  const camera = useRef(/** @type {Camera | null} */ (null));
  const needsFit = useRef(true);
  const latest = useRef(scene);
  latest.current = scene;
  const fit = () => camera.current?.fit(latest.current.area);
  /** @param {string} id */
  const reveal = (id) => {
    const position = scene.visible.get(id);
    const area = position ? boxAt(position) : scene.routes.get(id)?.caption;
    if (area) camera.current?.reveal(area);
  };
  useLayoutEffect(() => {
    if (!world.current?.parentElement) return undefined;
    const created = new Camera(world.current.parentElement, world.current, (at) =>
      setQuery({ at: at && `${home}_${at}` }),
    );
    const listeners = new AbortController();
    camera.current = created;
    const at = new URLSearchParams(location.search).get("at");
    if (at?.startsWith(`${home}_`)) created.restore(at.slice(home.length + 1));
    followPointers(created, (id, to) => latest.current.move(id, to), listeners.signal);
    followKeys(created, fit, listeners.signal);
    window.addEventListener("resize", () => created.isManual || fit(), { signal: listeners.signal });
    return () => {
      listeners.abort();
      created.stop();
    };
  }, []);
  useLayoutEffect(() => {
    const isCutOff = !selected && !camera.current?.shows(scene.area);
    if (!camera.current?.isManual && (needsFit.current || isCutOff)) fit();
    needsFit.current = starting;
  }, [scene.shape, starting, selected]);
  useLayoutEffect(() => reveal(selected), [selected]);
  return { world, fit, reveal, zoomBy: (/** @type {number} */ factor) => camera.current?.zoomBy(factor) };
}

/**
 * @param {Graph} graph
 * @param {string} selected
 * @returns {(id: string) => import("./shapes.js").Emphasis}
 */
function emphasisAround(graph, selected) {
  const triples = graph.links.map((link) => [link.id, link.source, link.destination]);
  const near = new Set(triples.filter((ids) => ids.includes(selected)).flat());
  return (id) => {
    if (id === selected) return "selected";
    if (near.size === 0) return undefined;
    return near.has(id) ? "near" : "faded";
  };
}

/**
 * Id of the vertex or link at which an event happened.
 * @param {Event} event
 * @param {string} condition Selector that its element must match.
 */
function idAt({ target }, condition = "") {
  return /** @type {Element} */ (target).closest(`[data-id]${condition}`)?.getAttribute("data-id") ?? "";
}

/** @param {{name: string, graph: Graph, home: string, selected: string, onSelect: (id: string) => void}} props */
export function Canvas({ name, graph, home, selected, onSelect }) {
  const scene = useScene(name, graph);
  const { world, fit, reveal, zoomBy } = useCamera(scene, selected, graph.starting, home);
  const emphasis = emphasisAround(graph, selected);
  const links = graph.links.map((link) => ({ link, route: scene.routes.get(link.id), emphasis: emphasis(link.id) }));
  const rearrange = () => {
    scene.reset();
    requestAnimationFrame(fit);
  };
  return html`<div class="map-canvas">
    <div class="map-viewport" tabindex="0" role="group" aria-busy=${graph.starting}
      aria-label="Map. Arrow keys pan, plus and minus zoom, zero fits."
      onClick=${(/** @type {Event} */ event) => onSelect(idAt(event))}
      onFocusIn=${(/** @type {Event} */ event) => reveal(idAt(event, ":focus-visible"))}>
      <div class="map-world" ref=${world}>
        <svg class="map-lines" aria-hidden="true">
          ${links.map((props) => html`<${Line} key=${props.link.id} ...${props} />`)}
        </svg>
        <div aria-hidden="true">${links.map((props) => html`<${Caption} key=${props.link.id} ...${props} />`)}</div>
        ${scene.hasShelf && html`<div class="map-shelf" style=${{ top: `${SHELF_TITLE.y}px` }}>No traffic seen</div>`}
        ${graph.vertices.map(
          (vertex) => html`<${Box} key=${vertex.id} vertex=${vertex} home=${home}
            position=${scene.visible.get(vertex.id)} emphasis=${emphasis(vertex.id)} />`,
        )}
      </div>
    </div>
    <div class="map-footer">
      <${Legend} />
      <${Button} small variant="ghost" icon="network" title="Lay the map out anew" onClick=${rearrange}>Arrange<//>
      <${Button} small variant="ghost" icon="zoom-out" label="Zoom out" onClick=${() => zoomBy(1 / ZOOM_STEP)} />
      <${Button} small variant="ghost" icon="zoom-in" label="Zoom in" onClick=${() => zoomBy(ZOOM_STEP)} />
      <${Button} small variant="ghost" icon="maximize" label="Fit to window" onClick=${fit} />
    </div>
  </div>`;
}
