// The cards of the roles that one master holds at a time: their holders, and their moves.
import { html, useState } from "../core/view.js";
import { useWatch } from "../core/watch.js";
import { Button } from "../ui/controls.js";
import { Age, Status } from "../ui/indicators.js";
import { Table } from "../ui/table.js";
import { isAbsent, ROLE_TITLES, works } from "./model.js";
import { SourceCard } from "./source-card.js";

/** @import {Failover, Masters, Source} from "./model.js" */
/** @import {Column} from "../ui/table.js" */
/** @typedef {{title: string, holder?: string | null, since?: string, isLost?: boolean}} Holding */

const LEASES_PATH = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
const LEASES = Object.entries({ scheduler: "kube-scheduler", controllers: "kube-controller-manager" });
const FIRST_FAILOVERS = 6;

/** @type {Column<Holding>[]} */
const HOLDING_COLUMNS = [
  { title: "Role", cell: ({ title }) => title },
  {
    title: "Held by",
    cell: ({ holder, isLost }) => html`<${Status} text=${holder || "none"} tone=${holder && !isLost ? "ok" : "bad"} />`,
  },
  { title: "Took over", cell: ({ since }) => (since ? html`<${Age} time=${since} /> ago` : "–") },
];
/** @type {Column<Failover>[]} */
const FAILOVER_COLUMNS = [
  { title: "Role", cell: ({ role }) => ROLE_TITLES[role] ?? role },
  { title: "Moved", cell: ({ from, to }) => html`<span class="muted">${from} → </span>${to}` },
  { title: "When", cell: ({ time }) => html`<${Age} time=${time} /> ago` },
];

/**
 * Without the masters' status, the Leases still tell two of the leaders, as in any Kubernetes.
 * @param {{masters: Source<Masters>}} props
 */
export function Leaders({ masters }) {
  const { items, error, loading } = useWatch(isAbsent(masters) ? { path: LEASES_PATH } : null);
  const ofLeases = LEASES.flatMap(([role, name]) => {
    const spec = items.find(({ metadata }) => metadata.name === name)?.spec;
    return spec ? [{ title: ROLE_TITLES[role], holder: hostOf(spec.holderIdentity), since: spec.acquireTime }] : [];
  });
  const source = isAbsent(masters)
    ? { error, data: loading || error ? undefined : ofLeases }
    : { error: masters.error, data: masters.data && holdings(masters.data) };
  const empty = masters.data ? "There are no leaders without a quorum." : "The cluster has no Leases of leaders.";
  const content = (/** @type {Holding[]} */ rows) =>
    html`<${Table} label="Leaders" columns=${HOLDING_COLUMNS} rows=${rows} empty=${empty} />`;
  return html`<${SourceCard} title="Leaders" source=${source} content=${content} permission="list Leases in kube-system" />`;
}

/** @param {{masters: Source<Masters>}} props */
export function Failovers({ masters }) {
  const [showsAll, setShowsAll] = useState(false);
  const all = masters.data?.failovers ?? [];
  const more = html`<${Button} small onClick=${() => setShowsAll(!showsAll)}>
    ${showsAll ? "Show fewer" : `Show all ${all.length}`}
  <//>`;
  const content = (/** @type {Masters} */ { failovers }) => html`<${Table} label="Failovers" columns=${FAILOVER_COLUMNS}
    rows=${showsAll ? all : all.slice(0, FIRST_FAILOVERS)}
    empty=${failovers ? "No failover is on record." : "The record can't be read at the moment."} />`;
  return html`<${SourceCard} title="Recent failovers" source=${masters} content=${content}
    actions=${all.length > FIRST_FAILOVERS && more} />`;
}

/**
 * A holder's identity is `HOST_UUID`, as in Kubernetes.
 * @param {string | null | undefined} identity
 */
function hostOf(identity) {
  return identity?.replace(/_[^_]*$/, "");
}

/** @type {(masters: Masters) => Holding[]} */
function holdings({ health, members, leaders, api_address: address, failovers }) {
  if (health === "no-quorum") return [];
  /** @type {(role: string, holder?: string | null, suffix?: string) => Holding} */
  const holding = (role, holder, suffix = "") => {
    const last = failovers?.find((one) => one.role === role);
    const isLost = members.some((member) => member.name === holder && !works(member));
    return { title: ROLE_TITLES[role] + suffix, holder, isLost, since: last?.to === holder ? last?.time : undefined };
  };
  return [
    holding("store", members.find(({ role }) => role === "leader")?.name),
    ...LEASES.filter(([, name]) => name in leaders).map(([role, name]) => holding(role, hostOf(leaders[name]))),
    ...(address ? [holding("address", address.holder, ` ${address.address}`)] : []),
  ];
}
