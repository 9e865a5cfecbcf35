// Pan and zoom. The camera sets one transform itself, so that a frame renders no component.

/** @typedef {import("./geometry.js").Point} Point */
/** @typedef {import("./geometry.js").Rectangle} Rectangle */

const MIN_ZOOM = 0.08;
const MAX_ZOOM = 2.5;
/** Zoom below which captions can't be read. */
const FAR_ZOOM = 0.5;
const MARGIN = 28;
/** Milliseconds after which a movement counts as over. */
const REST_DELAY = 200;

export class Camera {
  x = 0;
  y = 0;
  zoom = 1;
  /** Whether the user has chosen the view. */
  isManual = false;
  #timer = 0;

  /**
   * @param {HTMLElement} viewport
   * @param {HTMLElement} world
   * @param {(view: string | null) => void} onRest Gets the text for `restore`, or null after `fit`.
   */
  constructor(viewport, world, onRest) {
    this.viewport = viewport;
    this.world = world;
    this.onRest = onRest;
  }

  /** @param {string} view Ignored if it is malformed. */
  restore(view) {
    const [x = Number.NaN, y = Number.NaN, zoom = 0] = view.split("_").map(Number);
    if (!(Number.isFinite(x + y) && zoom >= MIN_ZOOM && zoom <= MAX_ZOOM)) return;
    this.isManual = true;
    this.#set(x, y, zoom);
  }

  /** @param {Rectangle} area */
  fit(area) {
    const { clientWidth: width, clientHeight: height } = this.viewport;
    const fitting = Math.min(1, (width - 2 * MARGIN) / area.width, (height - 2 * MARGIN) / area.height);
    const zoom = Math.max(MIN_ZOOM, fitting);
    this.isManual = false;
    this.#set(width / 2 - (area.x + area.width / 2) * zoom, height / 2 - (area.y + area.height / 2) * zoom, zoom);
  }

  /** @param {Rectangle} area */
  shows(area) {
    const { x, y } = this.#distanceTo(area, 0);
    return x === 0 && y === 0;
  }

  /**
   * Pans just far enough to show an area.
   * @param {Rectangle} area
   */
  reveal(area) {
    if (this.shows(area)) return;
    const { x, y } = this.#distanceTo(area, MARGIN);
    this.#set(this.x + x, this.y + y, this.zoom);
  }

  /**
   * @param {number} x
   * @param {number} y
   */
  pan(x, y) {
    this.isManual = true;
    this.#set(this.x + x, this.y + y, this.zoom);
  }

  /**
   * @param {number} factor
   * @param {Point} [pivot] Point of the window that stays in place; by default the middle of the map.
   */
  zoomBy(factor, pivot) {
    const { left, top, width, height } = this.viewport.getBoundingClientRect();
    const [x, y] = pivot ? [pivot.x - left, pivot.y - top] : [width / 2, height / 2];
    const zoom = Math.max(MIN_ZOOM, Math.min(MAX_ZOOM, this.zoom * factor));
    this.isManual = true;
    this.#set(x - ((x - this.x) * zoom) / this.zoom, y - ((y - this.y) * zoom) / this.zoom, zoom);
  }

  stop() {
    clearTimeout(this.#timer);
  }

  /**
   * @param {Rectangle} area
   * @param {number} margin
   */
  #distanceTo(area, margin) {
    /** @type {(start: number, length: number, space: number) => number} */
    const shift = (start, length, space) =>
      start < margin ? margin - start : Math.min(0, space - margin - start - length * this.zoom);
    return {
      x: shift(this.x + area.x * this.zoom, area.width, this.viewport.clientWidth),
      y: shift(this.y + area.y * this.zoom, area.height, this.viewport.clientHeight),
    };
  }

  /**
   * @param {number} x
   * @param {number} y
   * @param {number} zoom
   */
  #set(x, y, zoom) {
    Object.assign(this, { x, y, zoom });
    const { style } = this.world;
    style.transform = `translate(${Math.round(x)}px, ${Math.round(y)}px) scale(${zoom})`;
    // A layer of its own moves without being painted again, but stays blurred after a zoom.
    style.willChange = this.isManual ? "transform" : "";
    this.world.toggleAttribute("data-far", zoom < FAR_ZOOM);
    this.stop();
    this.#timer = window.setTimeout(() => {
      style.willChange = "";
      this.onRest(this.isManual ? [Math.round(x), Math.round(y), zoom.toFixed(3)].join("_") : null);
    }, REST_DELAY);
  }
}
