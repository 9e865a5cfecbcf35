// Positions of vertices.
//
// Linked vertices stand above y = 0 in columns, clients left of their servers. Quiet ones fill a grid, the shelf, below
// it, so both can grow without pushing the other. A vertex leaves the shelf with its first link and never moves again.
// A group of new vertices is laid out by dagre; a new peer of a placed vertex gets the nearest free place beside it.

import { graphlib, layout } from "../vendor/dagre/dagre.js";
import { BOX, bounds, boxAt, COLUMN, overlap, ROW } from "./geometry.js";

/** @typedef {import("./geometry.js").Point} Point */
/** @typedef {Map<string, Point & {shelved?: boolean}>} Positions Top left corners by id. */
/** @typedef {{source: string, destination: string}} Pair */

const SHELF = { columns: 5, gap: 12 };
/** Lower edge of linked vertices. */
const FLOOR = -72;
/** Dagre needs seconds for hundreds of tangled links. Beyond this number it gets a spanning tree. */
const MAX_DAGRE_LINKS = 80;
/** Height beyond which a column is folded into several. */
const MAX_ROWS = 16;
/** Positions that are kept for vertices that may come back. */
const MAX_ABSENT = 300;

/**
 * Adds positions for the vertices that need one.
 * @param {Positions} known
 * @param {{vertices: {id: string}[], links: Pair[]}} graph
 * @returns {Positions}
 */
export function arrange(known, { vertices, links }) {
  const linked = new Set(links.flatMap((link) => [link.source, link.destination]));
  /** @type {Positions} */
  const placed = new Map();
  for (const { id } of vertices) {
    const position = known.get(id);
    if (position && !(position.shelved && linked.has(id))) placed.set(id, position);
  }
  if (placed.size === vertices.length) return known;
  // The iterator also visits the vertices that are added on the way.
  for (const id of placed.keys()) {
    for (const peer of peersOf(id, links)) {
      if (!placed.has(peer)) placed.set(peer, besidePeers(peer, links, placed));
    }
  }
  const columns = Math.max(4, Math.ceil(Math.sqrt(1.5 * linked.size)));
  for (const id of linked) {
    if (!placed.has(id)) placeGroup(foldColumns(layOutGroup(id, links)), columns, placed);
  }
  for (const { id } of vertices) {
    if (!placed.has(id)) placed.set(id, { ...freeShelfPlace(placed), shelved: true });
  }
  const absent = [...known].filter(([id, position]) => !placed.has(id) && isFree(boxAt(position), placed, 0));
  return new Map([...placed, ...absent.slice(0, MAX_ABSENT)]);
}

/**
 * @param {string} id
 * @param {Pair[]} links
 */
function peersOf(id, links) {
  const own = links.filter((link) => link.source === id || link.destination === id);
  return own.map((link) => (link.source === id ? link.destination : link.source));
}

/**
 * @param {import("./geometry.js").Rectangle} area
 * @param {Positions} placed
 * @param {number} margin
 */
function isFree(area, placed, margin = ROW - BOX.height) {
  for (const position of placed.values()) if (overlap(area, boxAt(position), margin)) return false;
  return true;
}

/**
 * Free place right of a vertex's clients, or else left of its servers.
 * @param {string} id
 * @param {Pair[]} links
 * @param {Positions} placed
 * @returns {Point}
 */
function besidePeers(id, links, placed) {
  const clients = links.flatMap((link) => (link.destination === id && placed.get(link.source)) || []);
  const servers = links.flatMap((link) => (link.source === id && placed.get(link.destination)) || []);
  const [peers, side] = clients.length > 0 ? [clients, 1] : [servers, -1];
  const nearest = peers.reduce((best, peer) => (peer.x * side > best.x * side ? peer : best));
  const lowest = Math.max(nearest.y, FLOOR - BOX.height);
  for (let x = nearest.x + side * COLUMN; ; x += side * COLUMN) {
    for (let distance = 0; distance < (MAX_ROWS * ROW) / 2; distance += ROW / 4) {
      const heights = [nearest.y + distance, nearest.y - distance];
      const y = heights.find((y) => y <= lowest && isFree(boxAt({ x, y }), placed));
      if (y !== undefined) return { x, y };
    }
  }
}

/**
 * Lays out all vertices that are connected with `first`.
 * @param {string} first
 * @param {Pair[]} links
 * @returns {Positions}
 */
function layOutGroup(first, links) {
  const members = new Set([first]);
  const tree = [];
  for (const id of members) {
    for (const link of links.filter((link) => link.source === id || link.destination === id)) {
      if (!members.has(link.source) || !members.has(link.destination)) tree.push(link);
      members.add(link.source).add(link.destination);
    }
  }
  const all = links.filter((link) => members.has(link.source) && link.source !== link.destination);
  // Links that cross, as between two sets of replicas, need more space to be told apart.
  const ranksep = (COLUMN - BOX.width) * (all.length > 1.25 * members.size ? 1.75 : 1);
  const graph = new graphlib.Graph();
  graph.setGraph({ rankdir: "LR", ranksep, nodesep: ROW - BOX.height, edgesep: 32 });
  for (const id of members) graph.setNode(id, { ...BOX });
  for (const link of all.length > MAX_DAGRE_LINKS ? tree : all) graph.setEdge(link.source, link.destination, {});
  layout(graph);
  return new Map([...members].map((id) => [id, { x: graph.node(id).x, y: Math.round(graph.node(id).y) }]));
}

/**
 * Packs a tall group, such as a hundred clients of one server, into a shape that fits a window.
 * @param {Positions} group
 * @returns {Positions}
 */
function foldColumns(group) {
  if (bounds([...group.values()].map(boxAt)).height <= MAX_ROWS * ROW) return group;
  const waiting = [...group].sort(([, a], [, b]) => a.x - b.x || a.y - b.y);
  /** @type {Positions} */
  const folded = new Map();
  for (let x = 0; waiting.length > 0; x += COLUMN) {
    const rank = waiting.filter(([, position]) => position.x === waiting[0]?.[1].x).length;
    const rows = Math.ceil(rank / Math.ceil(rank / MAX_ROWS));
    for (const [row, [id]] of waiting.splice(0, rows).entries()) folded.set(id, { x, y: (row - rows / 2) * ROW });
  }
  return folded;
}

/**
 * Puts a group at the lowest free place within a number of columns.
 * @param {Positions} group
 * @param {number} columns
 * @param {Positions} placed
 */
function placeGroup(group, columns, placed) {
  const area = bounds([...group.values()].map(boxAt));
  for (let y = FLOOR - area.height; ; y -= ROW / 2) {
    for (let x = 0; x === 0 || x + area.width <= columns * COLUMN; x += COLUMN) {
      if (!isFree({ ...area, x, y }, placed)) continue;
      for (const [id, own] of group) placed.set(id, { x: x + own.x - area.x, y: y + own.y - area.y });
      return;
    }
  }
}

/**
 * @param {Positions} placed
 * @returns {Point}
 */
function freeShelfPlace(placed) {
  for (let slot = 0; ; slot++) {
    const x = (slot % SHELF.columns) * (BOX.width + SHELF.gap);
    const y = Math.floor(slot / SHELF.columns) * (BOX.height + SHELF.gap);
    if (isFree(boxAt({ x, y }), placed, 0)) return { x, y };
  }
}
