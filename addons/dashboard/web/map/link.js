// Links of the map (`Link` in src/map/graph.rs) as text.

import { bytes, count } from "../core/format.js";

/**
 * @typedef {object} Traffic
 * @property {number} connections
 * @property {number} open
 * @property {number} sentBytes
 * @property {number} receivedBytes
 * @property {number} connectionsPerSecond
 * @property {number} sentBytesPerSecond
 * @property {number} receivedBytesPerSecond
 */

/**
 * @typedef {object} Port
 * @property {string} protocol
 * @property {number | null} port
 * @property {{namespace: string, name: string, port: number} | null} service
 * @property {Traffic} traffic
 */

/**
 * @typedef {object} Link
 * @property {string} id
 * @property {string} source
 * @property {string} destination
 * @property {"Allowed" | "Denied" | "Failed"} verdict
 * @property {Traffic} traffic
 * @property {Port[]} ports
 * @property {number} omittedPorts
 * @property {{namespace: string, name: string, direction: string}[]} policies
 */

export const VERDICT_TONES = { Allowed: "ok", Denied: "bad", Failed: "warn" };

/** @param {number} perSecond */
export function rate(perSecond) {
  return `${perSecond < 10 ? Number(perSecond.toFixed(1)) : count(Math.round(perSecond))}/s`;
}

/** @param {number} perSecond */
export function byteRate(perSecond) {
  return `${bytes(Math.round(perSecond))}/s`;
}

/**
 * Bytes a second in both directions.
 * @param {Traffic} traffic
 */
export function throughput(traffic) {
  return traffic.sentBytesPerSecond + traffic.receivedBytesPerSecond;
}

/** @param {Traffic} traffic */
export function isIdle(traffic) {
  return traffic.connectionsPerSecond + traffic.open + throughput(traffic) === 0;
}

/**
 * The one or two lines on a link.
 * @param {Link} link
 * @returns {string[]}
 */
export function caption({ verdict, policies, traffic }) {
  const connections = rate(traffic.connectionsPerSecond).replace("/", " conn/");
  if (verdict === "Denied") return ["Denied by", policies.map(({ name }) => name).join(", ") || "a policy"];
  if (verdict === "Failed") return ["Failed", connections];
  if (isIdle(traffic)) return ["Idle"];
  const isLasting = traffic.open > traffic.connectionsPerSecond;
  return [byteRate(throughput(traffic)), isLasting ? `${count(traffic.open)} open` : connections];
}

/** @param {Port} port */
export function portName({ port, protocol }) {
  return port === null ? protocol : `${port}/${protocol}`;
}

/** @param {Link} link */
export function portNames({ ports, omittedPorts }) {
  const names = [...new Set(ports.map(portName))].join(", ");
  return omittedPorts ? `${names} and ${count(omittedPorts)} more` : names;
}

/**
 * Sorts denied and failed links before the others.
 * @param {Link[]} links
 */
export function troubleFirst(links) {
  return [...links].sort((a, b) => Number(a.verdict === "Allowed") - Number(b.verdict === "Allowed"));
}
