// Mouse, touch and keys on the map: pan, zoom, and dragging of vertices.

/** @typedef {import("./geometry.js").Point} Point */
/** @typedef {import("./camera.js").Camera} Camera */

export const ZOOM_STEP = 1.25;
const PAN_STEP = 80;
/** Pixels that a click may slip. */
const DRAG_THRESHOLD = 4;

/**
 * Lets pointers move the camera, and the mouse also vertices.
 * @param {Camera} camera
 * @param {(id: string, to: Point) => void} onDrag
 * @param {AbortSignal} signal
 */
export function followPointers(camera, onDrag, signal) {
  const { viewport } = camera;
  /** @type {Map<number, Point>} */
  const pointers = new Map();
  /** @type {(Point & {id: string}) | undefined} */
  let held;
  let hasMoved = false;
  /** @param {PointerEvent} event */
  const press = (event) => {
    if (event.button !== 0) return;
    pointers.set(event.pointerId, { x: event.clientX, y: event.clientY });
    const box = /** @type {Element} */ (event.target).closest(".map-vertex");
    const canDrag = box instanceof HTMLElement && event.pointerType === "mouse";
    held = canDrag ? { id: box.dataset.id ?? "", x: box.offsetLeft, y: box.offsetTop } : undefined;
    hasMoved = false;
  };
  /** @param {PointerEvent} event */
  const move = ({ pointerId, clientX: x, clientY: y }) => {
    const last = pointers.get(pointerId);
    if (!last || (!hasMoved && distance(last, { x, y }) < DRAG_THRESHOLD)) return;
    hasMoved = true;
    viewport.setPointerCapture(pointerId);
    const other = [...pointers.values()].find((pointer) => pointer !== last);
    pointers.set(pointerId, { x, y });
    if (other) camera.zoomBy(distance(other, { x, y }) / Math.max(1, distance(other, last)), other);
    else if (held) {
      held.x += (x - last.x) / camera.zoom;
      held.y += (y - last.y) / camera.zoom;
      onDrag(held.id, { x: Math.round(held.x), y: Math.round(held.y) });
    } else camera.pan(x - last.x, y - last.y);
  };
  /** @param {PointerEvent} event */
  const release = (event) => pointers.delete(event.pointerId);
  /** @param {MouseEvent} event */
  const ignoreAfterDrag = (event) => hasMoved && event.detail > 0 && event.stopImmediatePropagation();
  /** @param {WheelEvent} event */
  const wheel = (event) => {
    event.preventDefault();
    // A pinch on a touchpad arrives as small steps with the control key; some wheels count lines.
    const steps = event.deltaY * (event.ctrlKey || event.deltaMode !== 0 ? 0.06 : 0.01);
    camera.zoomBy(ZOOM_STEP ** -Math.max(-1, Math.min(1, steps)), { x: event.clientX, y: event.clientY });
  };
  viewport.addEventListener("pointerdown", press, { signal });
  viewport.addEventListener("pointermove", move, { signal });
  window.addEventListener("pointerup", release, { signal });
  window.addEventListener("pointercancel", release, { signal });
  viewport.addEventListener("click", ignoreAfterDrag, { signal, capture: true });
  viewport.addEventListener("wheel", wheel, { signal, passive: false });
}

/**
 * @param {Camera} camera
 * @param {() => void} onFit
 * @param {AbortSignal} signal
 */
export function followKeys(camera, onFit, signal) {
  /** @type {Record<string, () => void>} */
  const actions = {
    ArrowLeft: () => camera.pan(PAN_STEP, 0),
    ArrowRight: () => camera.pan(-PAN_STEP, 0),
    ArrowUp: () => camera.pan(0, PAN_STEP),
    ArrowDown: () => camera.pan(0, -PAN_STEP),
    "+": () => camera.zoomBy(ZOOM_STEP),
    "=": () => camera.zoomBy(ZOOM_STEP),
    "-": () => camera.zoomBy(1 / ZOOM_STEP),
    0: onFit,
  };
  /** @param {KeyboardEvent} event */
  const press = (event) => {
    const action = actions[event.key];
    if (!action || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    action();
  };
  camera.viewport.addEventListener("keydown", press, { signal });
}

/**
 * @param {Point} a
 * @param {Point} b
 */
function distance(a, b) {
  return Math.hypot(a.x - b.x, a.y - b.y);
}
