// The navigation's sections. Every kind that can be listed is in exactly one.
import { isBuiltIn } from "../core/kinds.js";

/** @import {Kind} from "../core/kinds.js" */
/** @typedef {{title: string, icon: string, kinds: Kind[], byGroup?: boolean}} Section */

/**
 * Title, icon, and the plurals of built-in kinds in their order.
 * @type {[string, string, string][]}
 */
const SECTIONS = [
  ["Workloads", "boxes", "pods deployments statefulsets daemonsets replicasets jobs cronjobs"],
  ["Cluster", "server", "nodes namespaces events customresourcedefinitions priorityclasses runtimeclasses leases"],
  ["Network", "network", "services endpointslices ingresses ingressclasses gateways httproutes networkpolicies"],
  [
    "Configuration",
    "sliders-horizontal",
    "configmaps secrets horizontalpodautoscalers poddisruptionbudgets resourcequotas limitranges",
  ],
  ["Storage", "hard-drive", "persistentvolumeclaims persistentvolumes storageclasses"],
  [
    "Access",
    "shield",
    "serviceaccounts roles rolebindings clusterroles clusterrolebindings certificatesigningrequests",
  ],
];

/**
 * @param {Kind[]} all In discovery's order, where the core group comes first.
 * @returns {Section[]}
 */
export function sectionsOf(all) {
  const listable = all.filter(({ verbs }) => verbs.includes("list"));
  const builtIn = listable.filter(isBuiltIn);
  const named = SECTIONS.map(([title, icon, plurals]) => {
    const kinds = plurals.split(" ").flatMap((plural) => builtIn.find((kind) => kind.plural === plural) ?? []);
    return { title, icon, kinds };
  });
  const placed = new Set(named.flatMap(({ kinds }) => kinds));
  const rest = listable.filter((kind) => !placed.has(kind));
  rest.sort((a, b) => (`${a.group} ${a.plural}` < `${b.group} ${b.plural}` ? -1 : 1));
  return [
    ...named,
    { title: "Custom resources", icon: "puzzle", byGroup: true, kinds: rest.filter((kind) => !isBuiltIn(kind)) },
    { title: "Other kinds", icon: "layers", byGroup: true, kinds: rest.filter(isBuiltIn) },
  ].filter(({ kinds }) => kinds.length);
}
