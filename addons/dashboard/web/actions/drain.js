// The dialog of a drain: its plan, the consents that kubectl takes as flags, and its progress.
import { plural } from "../core/format.js";
import { useLeaveGuard } from "../core/router.js";
import { html, useLayoutEffect, useRef, useState } from "../core/view.js";
import { Button, Checkbox } from "../ui/controls.js";
import { Dialog } from "../ui/dialog.js";
import { Meter, Status } from "../ui/indicators.js";
import { Card } from "../ui/layout.js";
import { Failed, Loading, Notice } from "../ui/states.js";
import { Table } from "../ui/table.js";
import { toast } from "../ui/toast.js";
import { useLoaded } from "./confirmation.js";
import { drain, isBlocked, plan } from "./eviction.js";
import { nameOf } from "./target.js";

/** @import {Consent, Entry} from "./eviction.js" */
/** @typedef {{name: "planned" | "running" | "stopping" | "stopped" | "failed" | "done", message?: string}} Phase */

/** @type {[Consent, string][]} */
const CONSENTS = [
  ["force", "Evict Pods that no controller replaces"],
  ["delete-emptydir-data", "Evict Pods with emptyDir volumes, and lose that data"],
];
const POD_TONES = {
  Stays: "neutral",
  "To evict": "info",
  Waiting: "warn",
  Terminating: "info",
  Evicted: "ok",
  Failed: "bad",
};
const NOTICES = {
  planned: ["info", "Cordons the node and evicts its Pods, as far as their disruption budgets allow."],
  running: ["info", "Draining. This goes on only while the dialog is open."],
  stopping: ["info", "Stopping…"],
  stopped: ["warn", "The drain was stopped. The node stays cordoned."],
  failed: ["bad", ""],
  done: ["ok", "The node is drained. It stays cordoned until you uncordon it."],
};

/** @param {import("./target.js").DialogProps} props */
export function Drain({ onClose, ...node }) {
  const planned = useLoaded(() => plan(node));
  const [progress, setProgress] = useState(/** @type {{entries?: Entry[], outage?: string}} */ ({}));
  const [consents, setConsents] = useState(/** @type {Consent[]} */ ([]));
  const [phase, setPhase] = useState(/** @type {Phase} */ ({ name: "planned" }));
  const abort = useRef(new AbortController());
  const entries = progress.entries ?? planned.data;
  const active = phase.name === "running" || phase.name === "stopping";
  useLeaveGuard(active, "Stop the drain?");
  useLayoutEffect(() => () => abort.current.abort(), []);
  const start = async () => {
    abort.current = new AbortController();
    const { signal } = abort.current;
    setPhase({ name: "running" });
    try {
      await drain(node, entries ?? [], signal, (all, outage) => setProgress({ entries: all, outage }));
      setPhase({ name: "done" });
    } catch (error) {
      if (error !== signal.reason) return setPhase({ name: "failed", message: /** @type {Error} */ (error).message });
      setPhase({ name: "stopped" });
      toast(`${nameOf(node)} is cordoned, but not drained`, "warn");
    }
  };
  const stop = () => {
    abort.current.abort();
    setPhase({ name: "stopping" });
  };
  const ready = entries && !entries.some((entry) => isBlocked(entry, consents));
  const dismissal = active ? "Stop" : phase.name === "planned" ? "Cancel" : "Close";
  const footer = html`<${Button} autofocus onClick=${active ? stop : onClose}>${dismissal}<//>
    ${
      phase.name !== "done" &&
      html`<${Button} variant="danger" busy=${active} disabled=${!ready}
      onClick=${start}>Drain<//>`
    }`;
  /** @param {[Consent, string]} row */
  const checkbox = ([flag, label]) => html`<${Checkbox} label="${label} (--${flag})" checked=${consents.includes(flag)}
    disabled=${active || phase.name === "done"}
    onChange=${(/** @type {boolean} */ on) =>
      setConsents(on ? [...consents, flag] : consents.filter((one) => one !== flag))} />`;
  const [tone, text] = NOTICES[phase.name];
  return html`<${Dialog} wide title="Drain ${nameOf(node)}" footer=${footer} onClose=${onClose}>
    <${Notice} tone=${tone}>${phase.message ?? text}<//>
    ${active && progress.outage && html`<${Notice} tone="warn" title="Retrying">${progress.outage}<//>`}
    ${CONSENTS.filter(([flag]) => entries?.some(({ needs }) => needs.includes(flag))).map(checkbox)}
    ${entries && html`<${Pods} entries=${entries} consents=${consents} />`}
    ${!entries && (planned.error ? html`<${Failed} error=${planned.error} />` : html`<${Loading} />`)}
  <//>`;
}

/** @param {{entries: Entry[], consents: Consent[]}} props */
function Pods({ entries, consents }) {
  const total = entries.filter(({ state }) => state !== "Stays").length;
  const evicted = entries.filter(({ state }) => state === "Evicted").length;
  /** @type {import("../ui/table.js").Column<Entry>[]} */
  const columns = [
    {
      title: "Pod",
      wrap: true,
      cell: ({ pod: { metadata }, detail }) => html`<span class="muted">${metadata.namespace}/</span>${metadata.name}
        <br /><small class="muted">${detail}</small>`,
    },
    {
      title: "State",
      cell: (entry) =>
        isBlocked(entry, consents)
          ? html`<${Status} text="Needs consent" tone="warn" />`
          : html`<${Status} text=${entry.state} tone=${POD_TONES[entry.state]} />`,
    },
  ];
  // The table shows only its first rows, which must include those that the user has to look at.
  /** @param {Entry} entry */
  const urgency = ({ state, needs }) =>
    state === "Failed" || state === "Waiting" ? CONSENTS.length + 1 : needs.length;
  const rows = entries.toSorted((a, b) => urgency(b) - urgency(a));
  return html`<${Meter} label="Progress" tone="ok" value=${evicted} max=${total}
      text="${evicted} of ${plural(total, "Pod")} evicted" />
    <${Card} flush><${Table} label="Pods" columns=${columns} rows=${rows} empty="No Pods on this node" /><//>`;
}
