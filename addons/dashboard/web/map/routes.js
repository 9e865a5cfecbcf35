// Curves of links and places of their captions. Dagre's own routes end with the first added or dragged vertex; these
// depend on nothing but the positions.

import { BOX, boxAt, overlap } from "./geometry.js";
import { troubleFirst } from "./link.js";

/** @typedef {import("./geometry.js").Point} Point */
/** @typedef {import("./geometry.js").Rectangle} Rectangle */
/** @typedef {import("./link.js").Link} Link */
/** @typedef {Point & {side: number, towards: number}} Anchor End of a link on the left (-1) or right (1) of a box. */
/** @typedef {[Point, Point, Point, Point]} Curve Cubic Bézier curve. */
/** @typedef {{path: string, arrow: string, caption: Rectangle, crowded: boolean}} Route */

const ARROW = 9;
/** Resolution of the index of links. */
const CELL = 16;
/** Distance at which a link passes a box. */
const CLEARANCE = 20;
/** Reach of a link that returns to the column where it began. */
const BULGE = 76;
const LOOPS = {
  Allowed: { inset: 32, reach: -34 },
  Denied: { inset: 26, reach: 34 },
  Failed: { inset: 12, reach: 82 },
};
/** Largest distance of neighbouring anchors. */
const ANCHOR_GAP = 14;
/** Places on a curve that a caption tries. */
const CAPTION_PLACES = [0.5, 0.6, 0.4, 0.68, 0.32, 0.78, 0.22];
/** A caption sits on its link, or else just above or below it, as between two boxes that call each other. */
const CAPTION_LIFTS = [16, 32, 0, 40, -8];

/**
 * @param {Link[]} links
 * @param {Map<string, Point>} positions Of the visible vertices.
 * @returns {Map<string, Route>}
 */
export function route(links, positions) {
  const boxes = [...positions.values()].map(boxAt).sort((a, b) => a.x - b.x);
  const taken = [...boxes];
  const routes = new Map();
  const all = [...lines(troubleFirst(links), positions, boxes), ...loops(links, positions)];
  const linksUnder = indexLinks(all.map(({ curves }) => curves));
  for (const { link, curves, arrow } of all) {
    const width = link.verdict === "Denied" ? 100 : 70;
    const places = CAPTION_PLACES.flatMap((t) => curves.map((curve) => pointOn(curve, t)));
    const captions = CAPTION_LIFTS.flatMap((lift) =>
      places.map(({ x, y }) => ({ x: x - width / 2, y: y - lift, width, height: 32 })),
    );
    // In a tangle, a caption would not say to which link it belongs.
    const freeAmong = (/** @type {number} */ most, choices = captions) =>
      choices.find((caption) => linksUnder(caption) <= most && !taken.some((other) => overlap(caption, other, 1)));
    const free =
      freeAmong(1, captions.slice(0, places.length)) ?? freeAmong(link.verdict === "Allowed" ? 3 : links.length);
    if (free) taken.push(free);
    routes.set(link.id, {
      path: curves.map(([start, ...rest]) => `M${pair(start)}C${rest.map(pair).join(" ")}`).join(""),
      arrow,
      caption: free ?? captions[0],
      crowded: !free,
    });
  }
  return routes;
}

/**
 * Returns a function that estimates the number of links that pass an area.
 * @param {Curve[][]} paths
 * @returns {(area: Rectangle) => number}
 */
function indexLinks(paths) {
  /** @type {Map<number, Set<Curve[]>>} */
  const cells = new Map();
  /** @type {(point: Point) => number} */
  const cellOf = ({ x, y }) => Math.floor(x / CELL) * 4096 + Math.floor(y / CELL);
  for (const path of paths) {
    for (const curve of path) {
      for (let t = 0; t <= 1; t += 1 / 16) {
        const cell = cellOf(pointOn(curve, t));
        cells.set(cell, (cells.get(cell) ?? new Set()).add(path));
      }
    }
  }
  return ({ x, y, width, height }) => {
    const found = new Set();
    for (let dx = CELL / 2; dx < width; dx += CELL) {
      for (let dy = CELL / 2; dy < height; dy += CELL) {
        for (const path of cells.get(cellOf({ x: x + dx, y: y + dy })) ?? []) found.add(path);
      }
    }
    return found.size;
  };
}

/**
 * Links between two vertices.
 * @param {Link[]} links
 * @param {Map<string, Point>} positions
 * @param {Rectangle[]} boxes
 */
function lines(links, positions, boxes) {
  return anchors(links, positions).map(({ link, start, tip }) => {
    const end = { x: tip.x + tip.side * ARROW, y: tip.y };
    const curves = start.side === tip.side ? [bow(start, end)] : between(start, end, boxes);
    return { link, curves, arrow: `M${pair(tip)}l${tip.side * ARROW},-5v10z` };
  });
}

/**
 * Links from a vertex to itself: an arch over the box for allowed traffic, and under it for the rest.
 * @param {Link[]} links
 * @param {Map<string, Point>} positions
 */
function loops(links, positions) {
  return links.flatMap((link) => {
    const box = link.source === link.destination && positions.get(link.source);
    if (!box) return [];
    const { inset, reach } = LOOPS[link.verdict];
    const [left, right, y] = [box.x + inset, box.x + BOX.width - inset, box.y + (reach > 0 ? BOX.height : 0)];
    const head = Math.sign(reach) * ARROW;
    /** @type {Curve} */
    const curve = [
      { x: left, y },
      { x: left, y: y + reach },
      { x: right, y: y + reach },
      { x: right, y: y + head },
    ];
    return { link, curves: [curve], arrow: `M${right},${y}l-5,${head}h10z` };
  });
}

/** @param {Point} point */
function pair({ x, y }) {
  return `${x.toFixed(1)},${y.toFixed(1)}`;
}

/**
 * Spreads the links over the sides of their boxes, in an order in which they don't cross there.
 * @param {Link[]} links
 * @param {Map<string, Point>} positions
 */
function anchors(links, positions) {
  /** @type {Map<string, Anchor[]>} */
  const sides = new Map();
  /** @type {(box: Point, side: number, other: Point) => Anchor} */
  const add = (box, side, other) => {
    const anchor = { x: box.x + (side > 0 ? BOX.width : 0), y: box.y + BOX.height / 2, side, towards: other.y };
    sides.set(pair(anchor), [...(sides.get(pair(anchor)) ?? []), anchor]);
    return anchor;
  };
  const all = links.flatMap((link) => {
    const [from, to] = [positions.get(link.source), positions.get(link.destination)];
    if (!from || !to || from === to) return [];
    const direction = Math.abs(to.x - from.x) > BOX.width + 2 * ARROW ? Math.sign(to.x - from.x) : 0;
    return { link, start: add(from, direction || 1, to), tip: add(to, -direction || 1, from) };
  });
  for (const side of sides.values()) {
    const gap = Math.min(ANCHOR_GAP, (BOX.height - ANCHOR_GAP) / side.length);
    side.sort((a, b) => a.towards - b.towards);
    for (const [index, anchor] of side.entries()) anchor.y += (index - (side.length - 1) / 2) * gap;
  }
  return all;
}

/**
 * @param {Point} start
 * @param {Point} end
 * @returns {Curve}
 */
function bow(start, end) {
  const x = Math.max(start.x, end.x) + BULGE;
  return [start, { x, y: start.y }, { x, y: end.y }, end];
}

/**
 * Curves that pass each column on the way through its nearest gap.
 * @param {Point} start
 * @param {Point} end
 * @param {Rectangle[]} boxes From left to right.
 * @returns {Curve[]}
 */
function between(start, end, boxes) {
  const [left, right] = start.x < end.x ? [start, end] : [end, start];
  const stops = [];
  let last = left;
  for (const { x } of boxes) {
    if (x < last.x + CLEARANCE || x + BOX.width > right.x - CLEARANCE) continue;
    const column = boxes.filter((box) => Math.abs(box.x - x) < BOX.width);
    const isClear = (/** @type {number} */ y) =>
      column.every((box) => y <= box.y - CLEARANCE || y >= box.y + BOX.height + CLEARANCE);
    const straight = (last.y + right.y) / 2;
    const gaps = column.flatMap((box) => [box.y - CLEARANCE, box.y + BOX.height + CLEARANCE]);
    gaps.sort((a, b) => Math.abs(a - straight) - Math.abs(b - straight));
    const y = [last.y, right.y, straight, ...gaps].find(isClear) ?? straight;
    last = { x: x + BOX.width, y };
    stops.push({ x, y }, last);
  }
  if (left !== start) stops.reverse();
  return [...stops, end].map((to, index, all) => {
    const from = all[index - 1] ?? start;
    const x = (from.x + to.x) / 2;
    return [from, { x, y: from.y }, { x, y: to.y }, to];
  });
}

/**
 * @param {Curve} curve
 * @param {number} t From 0 to 1.
 * @returns {Point}
 */
function pointOn([a, b, c, d], t) {
  const u = 1 - t;
  const mix = (/** @type {"x" | "y"} */ axis) =>
    u ** 3 * a[axis] + 3 * u * u * t * b[axis] + 3 * u * t * t * c[axis] + t ** 3 * d[axis];
  return { x: mix("x"), y: mix("y") };
}
