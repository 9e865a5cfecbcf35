// The list of everything that is wrong now, causes before their effects.
import { useRequest } from "../core/api.js";
import { plural } from "../core/format.js";
import { listUrl, objectUrl } from "../core/kinds.js";
import { html, useState } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { Icon, TONE_ICONS } from "../ui/icon.js";
import { Badge } from "../ui/indicators.js";
import { Card } from "../ui/layout.js";
import { reportedCauses } from "../why/causes.js";
import { isAbsent, isBackupOverdue } from "./model.js";

/** @import {View} from "../core/view.js" */
/** @import {Census, Masters, Problem, Source} from "./model.js" */

/** Problems of each kind before "Show more", so that the masters stay on the first screen. */
const FIRST_PROBLEMS = 2;
const CAUSE_REFRESH_MS = 30_000;

/** @param {{masters: Source<Masters>, censuses: Census[]}} props */
export function Problems({ masters, censuses }) {
  const [isOpen, setOpen] = useState(false);
  const rows = [...ofMasters(masters), ...censuses.flatMap((census) => ofObjects(census, isOpen))];
  const hidden = censuses.reduce((sum, { data }) => sum + Math.max(0, (data?.failing ?? 0) - FIRST_PROBLEMS), 0);
  const more = html`<${Button} small onClick=${() => setOpen(!isOpen)}>
    ${isOpen ? "Show fewer" : plural(hidden, "more problem")}
  <//>`;
  return html`<${Card} title="Problems" flush actions=${hidden > 0 && more}>
    <ul class="overview-problems">${rows.length ? rows : allClear(masters, censuses)}</ul>
  <//>`;
}

/** @param {{tone: import("../core/status.js").Tone, detail?: View, children?: View}} props */
function Row({ tone, detail, children }) {
  return html`<li class="tone-${tone}">
    <${Icon} name=${TONE_ICONS[tone]} />
    <div class="overview-subject">${children}</div>
    <div class="overview-detail">${detail}</div>
  </li>`;
}

/**
 * Claims no more than has been checked.
 * @param {Source<Masters>} masters
 * @param {Census[]} censuses
 */
function allClear(masters, censuses) {
  const isDone = (masters.data || masters.error) && censuses.every(({ data, error }) => data?.complete || error);
  if (!isDone) return html`<${Row} tone="neutral">Checking…<//>`;
  const all = [{ ...masters, noun: "master" }, ...censuses];
  const unchecked = all.filter(({ error }) => error).map(({ noun }) => `${noun}s`);
  if (unchecked.length === all.length) {
    return html`<${Row} tone="neutral" detail="Pick a namespace in which you may list Pods.">Nothing could be checked<//>`;
  }
  return html`<${Row} tone="ok" detail=${unchecked.length > 0 && `Not checked: ${unchecked.join(", ")}`}>No problems found<//>`;
}

/** @param {Source<Masters>} masters */
function ofMasters({ data, error }) {
  /** @type {(cause: string, remedy?: string) => View} */
  const row = (cause, remedy) =>
    html`<${Row} key=${cause} tone="bad" detail=${remedy}><span class="overview-cause">${cause}</span><//>`;
  if (error && !isAbsent({ error })) return [row("no master reports its state", error.message)];
  if (!data) return [];
  const overdue = data.members.filter(isBackupOverdue);
  return [
    ...(data.health === "no-quorum" ? [row(data.summary, `as seen by ${data.reported_by}`)] : []),
    ...data.problems.map(({ cause, remedy }) => row(cause, remedy)),
    ...overdue.map(({ name }) =>
      row(`the backup of ${name} is overdue`, "for the cause, run there: trireme backup create"),
    ),
  ];
}

/**
 * @param {Census} census
 * @param {boolean} isOpen
 */
function ofObjects({ id, noun, data }, isOpen) {
  const shown = data?.problems.slice(0, isOpen ? undefined : FIRST_PROBLEMS) ?? [];
  const rows = shown.map((problem) => {
    const { namespace, name, status, detail, severe } = problem;
    const [url, tone] = [objectUrl(id, namespace, name), severe ? "bad" : "warn"];
    return html`<${Row} key=${url} tone=${tone} detail=${id === "pods" ? html`<${PodCause} ...${problem} />` : detail}>
      <span class="muted">${noun}</span><a href=${url}>${namespace && `${namespace}/`}${name}</a>
      <${Badge} tone=${tone}>${status}<//>
    <//>`;
  });
  const rest = (data?.failing ?? 0) - shown.length;
  const link = html`<${Row} key=${id} tone="neutral"><a href=${listUrl(id)}>${plural(rest, `more ${noun}`)} with problems</a><//>`;
  return isOpen && rest > 0 ? [...rows, link] : rows;
}

/**
 * Table rows have no messages, so the few Pods on the screen are read whole.
 * @param {Problem} props
 */
function PodCause({ namespace, name, status, detail }) {
  const path = `/k8s/api/v1/namespaces/${namespace}/pods/${name}`;
  const { data } = useRequest(path, { version: status, refreshMs: CAUSE_REFRESH_MS });
  const text = [detail, data && reportedCauses(data)[0]?.message].filter(Boolean).join(" · ");
  return html`<span class="overview-message" title=${text}>${text}</span>`;
}
