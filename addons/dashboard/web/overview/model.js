// The messages of the topic `overview`, and the facts that several cards derive from them.

/** @import {Failure} from "../core/api.js" */
/**
 * @template Data
 * @typedef {{data?: Data, error?: Failure}} Source
 */
/**
 * @typedef {{time: string | null, overdue: boolean}} LastBackup
 * @typedef {{name: string, role: string, api_url: string, errors: string[], db_size: number | null,
 *   db_size_quota: number | null,
 *   backup: {interval_seconds: number, local: LastBackup, s3: LastBackup | null} | null}} Member
 * @typedef {{time: string, role: string, from: string, to: string}} Failover
 * @typedef {{health: "healthy" | "degraded" | "no-quorum", summary: string, failure_tolerance: number | null,
 *   problems: {cause: string, remedy: string}[], members: Member[], unready_api_servers: string[],
 *   leaders: Record<string, string | null>, api_address: {address: string, holder: string | null} | null,
 *   failovers: Failover[] | null, reported_by: string}} Masters
 * @typedef {{namespace: string, name: string, status: string, detail: string, severe: boolean}} Problem
 * @typedef {{complete: boolean, total: number, failing: number, problems: Problem[]}} Tally
 * @typedef {Record<"cpu" | "memory", {usage: number}>} Load
 * @typedef {Tally & {ready: number, loadError: string | null,
 *   rows: {name: string, status: string, load: Load | null}[]}} Nodes
 * @typedef {Source<Tally> & {id: string, noun: string}} Census
 */

/** @type {Record<string, string>} */
export const ROLE_TITLES = { store: "Store", scheduler: "Scheduler", controllers: "Controllers", address: "Address" };

/**
 * Whether the user or the cluster lacks the source, which is no fault of the cluster.
 * @param {{error?: Failure}} source
 */
export function isAbsent({ error }) {
  return error?.code === 403 || error?.code === 404;
}

/** @param {Member} member */
export function works({ role }) {
  return role === "leader" || role === "follower";
}

/** @param {Member} member */
export function isBackupOverdue({ backup }) {
  return Boolean(backup?.local.overdue || backup?.s3?.overdue);
}
