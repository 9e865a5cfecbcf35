// The plan of a drill, its confirmation and its start.
import { request } from "../core/api.js";
import { plural } from "../core/format.js";
import { navigate } from "../core/router.js";
import { html, useEffect, useState } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { confirm } from "../ui/dialog.js";
import { Card } from "../ui/layout.js";
import { Loading, Notice } from "../ui/states.js";
import { capitalized, DRILLS_PATH } from "./report.js";
import { Steps } from "./steps.js";

/**
 * @typedef {{scenario: string, intervalMs: number, maxPause: string, probesServices: boolean}} Draft
 * @typedef {{report?: import("./report.js").Report, refusal?: string | null}} Answer
 */

/** @param {{draft: Draft}} props */
export function Plan({ draft }) {
  const [answer, setAnswer] = useState(/** @type {Answer | null} */ (null));
  const [isStarting, setStarting] = useState(false);
  useEffect(() => {
    if (answer) return undefined;
    const abort = new AbortController();
    request(`${DRILLS_PATH}/plan`, { method: "POST", body: draft, signal: abort.signal }).then(
      setAnswer,
      (error) => abort.signal.aborted || setAnswer({ refusal: error.message }),
    );
    return () => abort.abort();
  }, [draft, answer]);
  const { report, refusal } = answer ?? {};
  const start = async () => {
    if (!report || !(await confirmStart(report))) return;
    setStarting(true);
    const body = { ...draft, seed: report.seed, confirmed: report.steps.map(({ title, status }) => [title, status]) };
    await request(DRILLS_PATH, { method: "POST", body }).then(
      () => location.pathname === "/drill/new" && navigate("/drill", { replace: true }),
      (error) => setAnswer({ refusal: error.message }),
    );
    setStarting(false);
  };
  const again = html`<${Button} small icon="refresh-cw" disabled=${!answer || isStarting} onClick=${() => setAnswer(null)}>Plan again<//>`;
  return html`<${Card} title="Plan" flush actions=${again}>
    ${!answer && html`<${Loading} label="Asking the masters…" />`}
    ${report && html`<${Steps} steps=${report.steps} lanes=${[]} />`}
    <div class="stack drill-start">
      ${report?.notes.map((note) => html`<${Notice} tone="warn">${note}<//>`)}
      ${refusal && html`<${Notice} tone="bad" title="This drill can't start">${refusal}<//>`}
      <div class="row">
        <span class="muted">${report && `${report.mayFail} of ${plural(report.members, "master")} may fail`}</span>
        <span class="spacer" />
        <${Button} variant="primary" icon="zap" disabled=${!report || Boolean(refusal)} busy=${isStarting} onClick=${start}>Start drill<//>
      </div>
    </div>
  <//>`;
}

/** @param {import("./report.js").Report} report */
function confirmStart({ cluster, steps }) {
  const faults = steps.filter(({ status }) => status === "planned");
  const message = html`<p>This makes hosts of <strong>${cluster}</strong> fail. The faults are real:</p>
    <ol>${faults.map(({ title }) => html`<li>${capitalized(title)}</li>`)}</ol>
    <p class="muted">Each fault ends by itself. Roles move, so a later step may hit another host.</p>`;
  return confirm({ title: "Start the drill?", message, action: "Make hosts fail", danger: true });
}
