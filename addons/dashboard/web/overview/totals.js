// The row of figures at the top of the overview.
import { count, plural } from "../core/format.js";
import { listUrl } from "../core/kinds.js";
import { html } from "../core/view.js";
import { Age } from "../ui/indicators.js";
import { Stat } from "../ui/layout.js";
import { isAbsent, isBackupOverdue, works } from "./model.js";

/** @import {Census, Masters, Nodes, Source, Tally} from "./model.js" */

/** @param {{masters: Source<Masters>, nodes: Source<Nodes>, pods: Census, workloads: Census[]}} props */
export function Totals({ masters, nodes, pods, workloads }) {
  const isFrozen = masters.data?.health === "no-quorum";
  /** @type {(label: string, kind: string, sources: Source<Tally>[], value?: string) => unknown} */
  const tally = (label, kind, sources, value) => {
    const readable = sources.filter((source) => !isAbsent(source));
    if (!readable.length) return undefined;
    return html`<${Stat} label=${label} href=${listUrl(kind)} ...${sum(readable, isFrozen)} ...${value && { value }} />`;
  };
  return html`<div class="stats">
    ${!isAbsent(masters) && html`<${Quorum} ...${masters} /><${LastBackup} ...${masters} />`}
    ${tally("Nodes ready", "nodes", [nodes], nodes.data && `${count(nodes.data.ready)} of ${count(nodes.data.total)}`)}
    ${tally("Workloads", "deployments.apps", workloads)}
    ${tally("Pods", "pods", [pods])}
  </div>`;
}

/** @param {Source<Masters>} props */
function Quorum({ data, error }) {
  if (!data) {
    const hint = error ? "unknown" : "asking…";
    return ["Masters working", "May fail"].map((label) => html`<${Stat} label=${label} value="–" hint=${hint} />`);
  }
  const { members, failure_tolerance: tolerance, reported_by: reporter } = data;
  const working = members.filter(works).length;
  const tone = (/** @type {unknown} */ isFine) => (isFine && "ok") || (tolerance === null ? "bad" : "warn");
  const margin = tolerance ? "and the quorum holds" : "the quorum needs all";
  return html`
    <${Stat} label="Masters working" value="${working} of ${members.length}" hint="as seen by ${reporter}"
      tone=${tone(working === members.length)} />
    <${Stat} label="May fail" value=${tolerance === null ? "–" : plural(tolerance, "master")} tone=${tone(tolerance)}
      hint=${tolerance === null ? "the quorum is lost" : margin} />`;
}

/** @param {Source<Masters>} props */
function LastBackup({ data, error }) {
  if (!data) return html`<${Stat} label="Last backup" value="–" hint=${error ? "unknown" : "asking…"} />`;
  const times = data.members.flatMap(({ backup }) => backup?.local.time ?? []);
  const value = times.length ? html`<${Age} time=${times.sort().at(-1)} /> ago` : "None yet";
  const overdue = data.members.filter(isBackupOverdue).length;
  const isScheduled = data.members.some(({ backup }) => backup?.interval_seconds);
  const usual = isScheduled ? ["on schedule", times.length > 0 && "ok"] : ["the schedule is off", "warn"];
  const [hint, tone] = overdue ? [`overdue on ${plural(overdue, "master")}`, "bad"] : usual;
  return html`<${Stat} label="Last backup" value=${value} hint=${hint} tone=${tone} />`;
}

/**
 * @param {Source<Tally>[]} sources
 * @param {boolean} isFrozen Without a quorum, watches are silent.
 */
function sum(sources, isFrozen) {
  const add = (/** @type {"total" | "failing"} */ field) =>
    sources.reduce((n, { data }) => n + (data?.[field] ?? 0), 0);
  const isKnown = sources.some(({ data }) => data);
  const [value, failing] = [isKnown ? count(add("total")) : "–", add("failing")];
  if (isFrozen || sources.some(({ error }) => error)) return { value, hint: isKnown ? "last known" : "unknown" };
  if (!sources.every(({ data }) => data?.complete)) return { value, hint: "counting…" };
  if (!failing) return { value, hint: "no problems", tone: "ok" };
  return { value, hint: plural(failing, "has a problem", "have problems"), tone: "warn" };
}
