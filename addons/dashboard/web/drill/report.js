// The report of a drill, as in drill/src/report/mod.rs, and the words for its parts.

/**
 * @typedef {"passed" | "failed" | "inconclusive" | "planned" | "refused" | "skipped" | "running"} Outcome
 * @typedef {{title: string, fault: string, status: Outcome, reason: string, warnings: string[],
 *   times: {startMs: number, healedMs: number} | null, pauses: {probe: string, ms: number}[]}} Step
 * @typedef {{probe: string, usualMs: number, gapsMs: number[]}} Lane
 * @typedef {{title: string, status: Outcome, reason: string, violations: string[]}} Check
 * @typedef {{verdict: Outcome, reason: string, cluster: string, scenario: string, seed: number, startedAt: string,
 *   durationMs: number, members: number, mayFail: number, steps: Step[], checks: Check[], notes: string[],
 *   timeline: Lane[]}} Report
 * @typedef {{id: number, user: string, phase: "running" | "stopping" | "finished", activity: string,
 *   finishedSteps: number, report: Report}} Run
 */

export const DRILLS_PATH = "/gateway/drills";

/** @type {Record<Outcome, import("../core/status.js").Tone>} */
export const TONES = {
  passed: "ok",
  failed: "bad",
  refused: "bad",
  inconclusive: "warn",
  running: "info",
  planned: "neutral",
  skipped: "neutral",
};

/** @param {number} ms */
export function timeText(ms) {
  return ms < 1000 ? `${ms} ms` : `${(ms / 1000).toFixed(1)} s`;
}

/** @param {string} text */
export function capitalized(text) {
  return text === "dns" ? "DNS" : text.charAt(0).toUpperCase() + text.slice(1);
}

/**
 * The colours of the HTML report (drill/src/report/html.rs).
 * @param {number} ms
 * @param {Lane} lane
 */
export function pauseTone(ms, lane) {
  if (ms >= 1000) return "bad";
  return ms > Math.max(3 * lane.usualMs, 100) ? "warn" : "ok";
}
