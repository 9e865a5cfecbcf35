// The cards of the masters and of their backups.
import { bytes, duration } from "../core/format.js";
import { html } from "../core/view.js";
import { Age, Meter, Status } from "../ui/indicators.js";
import { Table } from "../ui/table.js";
import { isBackupOverdue, works } from "./model.js";
import { SourceCard } from "./source-card.js";

/** @import {LastBackup, Masters, Member, Source} from "./model.js" */
/** @import {Column} from "../ui/table.js" */

/** @type {Record<string, [string, string]>} */
const STATES = {
  leader: ["Leader", "ok"],
  follower: ["Follower", "ok"],
  learner: ["Joining", "warn"],
  "no-quorum": ["No quorum", "bad"],
  down: ["Down", "bad"],
  unreachable: ["Unreachable", "bad"],
};
/** @type {Column<Member>} */
const NAME = { title: "Master", cell: ({ name }) => html`<strong>${name}</strong>` };

/** @param {{masters: Source<Masters>}} props */
export function MastersCard({ masters }) {
  const content = (/** @type {Masters} */ { members, unready_api_servers: unready }) => {
    /** @type {Column<Member>[]} */
    const columns = [
      NAME,
      { title: "State", cell: (member) => state(member, unready.includes(member.name)) },
      { title: "API server", cell: (member) => html`<span class="mono muted">${member.api_url.split("//")[1]}</span>` },
      { title: "Store size", cell: storeSize },
    ];
    return html`<${Table} label="Masters" columns=${columns} rows=${byName(members)} />`;
  };
  return html`<${SourceCard} title="Masters" source=${masters} content=${content}
    permission="list cluster.status.trireme.dev" />`;
}

/** @param {{masters: Source<Masters>}} props */
export function Backups({ masters }) {
  /** @type {Column<Member>[]} */
  const columns = [
    NAME,
    { title: "Schedule", cell: schedule },
    { title: "Last on its disk", cell: ({ backup }) => (backup ? last(backup.local) : "–") },
    { title: "Last in S3", cell: ({ backup }) => (backup ? last(backup.s3) : "–") },
  ];
  const content = (/** @type {Masters} */ { members }) =>
    html`<${Table} label="Backups" columns=${columns} rows=${byName(members)} />`;
  return html`<${SourceCard} title="Backups" source=${masters} content=${content} />`;
}

/** @param {Member[]} members */
function byName(members) {
  return [...members].sort((one, other) => one.name.localeCompare(other.name, "en", { numeric: true }));
}

/**
 * @param {Member} member
 * @param {boolean} isUnready
 */
function state(member, isUnready) {
  const [text, tone] = STATES[member.role] ?? [member.role, "neutral"];
  const fault = works(member) && ((member.errors.length && "alarm") || (isUnready && "API not ready"));
  return html`<${Status} text=${fault ? `${text}, ${fault}` : text} tone=${fault ? "bad" : tone} />`;
}

/** @param {Member} member */
function storeSize({ name, db_size: size, db_size_quota: quota }) {
  if (size === null) return "–";
  if (!quota) return bytes(size);
  return html`<div title="Quota: ${bytes(quota)}">
    <${Meter} label="Store size of ${name}" value=${size} max=${quota} text=${bytes(size)} />
  </div>`;
}

/** @param {Member} member */
function schedule(member) {
  const seconds = member.backup?.interval_seconds;
  if (seconds === undefined) return html`<${Status} tone="neutral" text="Unknown" />`;
  if (isBackupOverdue(member)) return html`<${Status} tone="bad" text="Overdue" />`;
  return html`<${Status} tone=${seconds ? "ok" : "warn"} text=${seconds ? `Every ${duration(seconds)}` : "Off"} />`;
}

/** @param {LastBackup | null} backup */
function last(backup) {
  if (backup?.time) return html`<${Age} time=${backup.time} /> ago`;
  return html`<span class="muted">${backup ? "none yet" : "not configured"}</span>`;
}
