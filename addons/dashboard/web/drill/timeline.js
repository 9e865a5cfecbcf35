// The pauses of each probe over time, under the faults.
import { html } from "../core/view.js";
import { capitalized, pauseTone, timeText } from "./report.js";

/** @import {Lane, Report} from "./report.js" */

const TICK_SECONDS = [1, 2, 5, 10, 30, 60, 300, 600];
const MAX_TICKS = 8;
/** The axis of a running drill grows in steps, so that the bars mostly stand still. */
const AXIS_STEP_MS = 15_000;

/** @param {{report: Report, isLive: boolean}} props */
export function Timeline({ report: { timeline, steps, durationMs }, isLive }) {
  const spanMs = Math.max(1, isLive ? Math.ceil(durationMs / AXIS_STEP_MS) * AXIS_STEP_MS : durationMs);
  const percent = (/** @type {number} */ ms) => `${(100 * ms) / spanMs}%`;
  const tick = TICK_SECONDS.find((seconds) => spanMs / 1000 / seconds < MAX_TICKS) ?? 1800;
  const ticks = Array.from({ length: Math.floor(spanMs / 1000 / tick) + 1 }, (_, index) => index * tick);
  const faults = steps.map(
    ({ times, title }, index) =>
      times &&
      html`<div class="drill-fault" title=${title} style=${{ left: percent(times.startMs), width: percent(times.healedMs - times.startMs) }}>
        ${index + 1}. ${title}
      </div>`,
  );
  return html`<div class="drill-timeline" role="img" aria-label="Pauses of each probe over time">
    <div>${timeline.map(({ probe }) => html`<div class="drill-probe">${capitalized(probe)}</div>`)}</div>
    <div class="drill-plot">
      ${faults}
      ${timeline.map(
        (lane) => html`<div class="drill-lane" key=${lane.probe}>
          <svg width=${percent(durationMs)} viewBox="0 0 ${lane.gapsMs.length} 1" preserveAspectRatio="none">${bars(lane)}</svg>
        </div>`,
      )}
      ${isLive && html`<div class="drill-now" style=${{ left: percent(durationMs) }} />`}
      ${ticks.map((second) => html`<span class="drill-tick" style=${{ left: percent(1000 * second) }}>${second} s</span>`)}
    </div>
  </div>`;
}

/**
 * One bar for each run of equal pauses, on a logarithmic scale from 10 ms to 10 s.
 * @param {Lane} lane
 */
function bars(lane) {
  const runs = lane.gapsMs.flatMap((ms, x) => (ms === lane.gapsMs[x - 1] ? [] : [{ ms, x }]));
  return runs.map(({ ms, x }, index) => {
    const width = (runs[index + 1]?.x ?? lane.gapsMs.length) - x;
    const height = Math.min(1, Math.max(0.05, (Math.log10(ms) - 1) / 3));
    const bar = html`<rect class="tone-${pauseTone(ms, lane)}" x=${x} y=${1 - height} width=${width} height=${height}>
      <title>${timeText(ms)}</title>
    </rect>`;
    return ms > 0 && bar;
  });
}
