// Sizes and rectangles on the map, in pixels at full zoom.

/** @typedef {{x: number, y: number}} Point */
/** @typedef {Point & {width: number, height: number}} Rectangle */

/** Size of a vertex. */
export const BOX = { width: 184, height: 56 };
/** Distance of columns, which leaves space for a link's caption between them. */
export const COLUMN = BOX.width + 124;
export const ROW = BOX.height + 48;

/**
 * @param {Point} corner
 * @returns {Rectangle}
 */
export function boxAt({ x, y }) {
  return { x, y, width: BOX.width, height: BOX.height };
}

/**
 * @param {Rectangle} a
 * @param {Rectangle} b
 * @param {number} margin Distance that they must keep.
 */
export function overlap(a, b, margin = 0) {
  return (
    a.x < b.x + b.width + margin &&
    b.x < a.x + a.width + margin &&
    a.y < b.y + b.height + margin &&
    b.y < a.y + a.height + margin
  );
}

/**
 * Smallest rectangle around at least one.
 * @param {Rectangle[]} all
 * @returns {Rectangle}
 */
export function bounds(all) {
  const x = Math.min(...all.map((one) => one.x));
  const y = Math.min(...all.map((one) => one.y));
  const right = Math.max(...all.map((one) => one.x + one.width));
  const bottom = Math.max(...all.map((one) => one.y + one.height));
  return { x, y, width: right - x, height: bottom - y };
}
