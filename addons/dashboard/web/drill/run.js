// A running or finished drill.
import { request } from "../core/api.js";
import { dateTime, plural } from "../core/format.js";
import { html } from "../core/view.js";
import { download } from "../editor/files.js";
import { Button } from "../ui/controls.js";
import { Badge, Status } from "../ui/indicators.js";
import { Card, PageHeader, Stat } from "../ui/layout.js";
import { Notice } from "../ui/states.js";
import { toast } from "../ui/toast.js";
import { capitalized, DRILLS_PATH, TONES, timeText } from "./report.js";
import { Checks, Steps } from "./steps.js";
import { Timeline } from "./timeline.js";

/** @import {Report, Run} from "./report.js" */

const LEGEND = Object.entries({ info: "fault", ok: "working", warn: "pause under 1 s", bad: "longer pause" });

/** @param {{run: Run}} props */
export function RunView({ run }) {
  const { report, phase, user, activity, finishedSteps } = run;
  const isLive = phase !== "finished";
  const steps = report.steps.map((step, index) =>
    isLive && index === finishedSteps && step.status !== "planned" ? { ...step, status: "running", reason: "" } : step,
  );
  const tone = TONES[isLive ? "running" : report.verdict];
  const badge = html`<${Badge} tone=${tone}>${capitalized(isLive ? phase : report.verdict)}<//>`;
  const facts = [report.scenario, `seed ${report.seed}`, `started by ${user}`, dateTime(report.startedAt)];
  const heading = isLive
    ? `Step ${Math.min(finishedSteps + 1, steps.length)} of ${steps.length}`
    : `Drill ${report.verdict}`;
  const legend = LEGEND.map(([color, text]) => html`<${Status} tone=${color} text=${text} />`);
  const timeline = html`<${Card} title="Timeline" actions=${legend}><${Timeline} report=${report} isLive=${isLive} /><//>`;
  return html`
    <${PageHeader} title="Drill" badge=${badge} subtitle=${facts.filter(Boolean).join(" · ")}><${Controls} ...${run} /><//>
    <${Notice} tone=${tone} title=${heading}>
      ${isLive ? html`<div class="truncate" aria-live="off" title=${activity}>${activity}</div>` : report.reason}
    <//>
    ${!isLive && report.checks.length > 0 && html`<${Answers} ...${report} />`}
    ${report.timeline.length > 0 && timeline}
    <${Card} title="Steps" flush><${Steps} steps=${steps} lanes=${report.timeline} /><//>
    <${Card} title="Checks" flush><${Checks} checks=${report.checks} /><//>
    ${report.notes.map((note) => html`<${Notice}>${note}<//>`)}`;
}

/** @param {Run} props */
function Controls({ id, phase }) {
  const query = { id };
  const fail = (/** @type {Error} */ error) => toast(error.message, "bad");
  if (phase !== "finished") {
    const stop = () => request(DRILLS_PATH, { method: "DELETE", query }).catch(fail);
    return html`<${Button} variant="danger" icon="square" busy=${phase === "stopping"} onClick=${stop}>Stop drill<//>`;
  }
  const save = (/** @type {"html" | "json"} */ format) => () =>
    request(`${DRILLS_PATH}/report`, { query }).then((files) => download(`drill.${format}`, files[format]), fail);
  return html`
    <${Button} icon="download" onClick=${save("html")}>Report<//>
    <${Button} icon="download" onClick=${save("json")}>JSON<//>
    <${Button} variant="primary" icon="plus" href="/drill/new">New drill<//>`;
}

/** @param {Report} props */
function Answers({ mayFail, members, steps, checks }) {
  const writes = steps.flatMap(({ pauses }) => pauses.filter(({ probe }) => probe === "writes").map(({ ms }) => ms));
  const made = checks.filter(({ status }) => status !== "skipped");
  const passed = made.filter(({ status }) => status === "passed").length;
  const open = made.some(({ status }) => status === "failed") ? ["Check violated", "bad"] : ["Unknown", "warn"];
  const [lost, tone] = passed && passed === made.length ? ["Nothing", "ok"] : open;
  return html`<div class="stats">
    <${Stat} label="What can I lose?" value="${mayFail} of ${plural(members, "master")}" hint="and the store keeps its quorum" />
    <${Stat} label="How long is the pause?" value=${writes.length ? timeText(Math.max(...writes)) : "Unknown"} hint="for writes, in the worst step" />
    <${Stat} label="Was anything lost?" value=${lost} tone=${tone} hint="${passed} of ${plural(made.length, "check")} passed" />
  </div>`;
}
