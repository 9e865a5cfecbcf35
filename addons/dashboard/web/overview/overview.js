// The first screen. Each card has a source of its own, so that a slow or forbidden one doesn't hold up the others.
import { useNamespace } from "../core/namespaces.js";
import { useTopic } from "../core/stream.js";
import { html, stylesheet } from "../core/view.js";
import { Badge } from "../ui/indicators.js";
import { PageHeader } from "../ui/layout.js";
import { Failovers, Leaders } from "./leaders.js";
import { Backups, MastersCard } from "./masters.js";
import { isAbsent } from "./model.js";
import { NodesCard } from "./nodes.js";
import { Problems } from "./problems.js";
import { Totals } from "./totals.js";

/** @import {Census, Masters, Source} from "./model.js" */

await stylesheet(new URL("./overview.css", import.meta.url));

const VERDICTS = {
  healthy: ["ok", "Control plane healthy"],
  degraded: ["warn", "Control plane degraded"],
  "no-quorum": ["bad", "No quorum"],
};

export function Overview() {
  const namespace = useNamespace();
  const status = useTopic("overview", { part: "masters" });
  /** @type {Source<Masters>} An old verdict would claim a health that is no longer known. */
  const masters = status.error ? { error: status.error } : status;
  const nodes = useCensus("nodes", "Node", "");
  const pods = useCensus("pods", "Pod", namespace);
  const workloads = [
    useCensus("deployments.apps", "Deployment", namespace),
    useCensus("statefulsets.apps", "StatefulSet", namespace),
    useCensus("daemonsets.apps", "DaemonSet", namespace),
    useCensus("jobs.batch", "Job", namespace),
  ];
  const frozen = masters.data?.health === "no-quorum" ? { message: "the masters have no quorum" } : undefined;
  const scope = namespace ? `namespace ${namespace}` : "all namespaces";
  return html`
    <${PageHeader} title="Overview" subtitle="The cluster, and the workloads of ${scope}" badge=${verdict(masters)} />
    <${Totals} masters=${masters} nodes=${nodes} pods=${pods} workloads=${workloads} />
    <${Problems} masters=${masters} censuses=${[nodes, ...workloads, pods]} />
    <div class="overview-cards">
      <div class="stack">
        <${MastersCard} masters=${masters} />
        <${NodesCard} nodes=${{ data: nodes.data, error: nodes.error ?? frozen }} />
        ${!masters.error && html`<${Backups} masters=${masters} />`}
      </div>
      <div class="stack">
        <${Leaders} masters=${masters} />
        ${!masters.error && html`<${Failovers} masters=${masters} />`}
      </div>
    </div>`;
}

/** @type {(id: string, noun: string, namespace: string) => Census} */
function useCensus(id, noun, namespace) {
  const { data, error } = useTopic("overview", { part: id, namespace });
  return { id, noun, error, data: isAbsent({ error }) ? undefined : data };
}

/** @param {Source<Masters>} masters */
function verdict(masters) {
  if (isAbsent(masters) || !(masters.data || masters.error)) return undefined;
  const [tone, text] = masters.data ? VERDICTS[masters.data.health] : ["bad", "Control plane unreachable"];
  return html`<${Badge} tone=${tone} title=${masters.data?.summary}>${text}<//>`;
}
