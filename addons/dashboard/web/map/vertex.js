// Meaning of a vertex's id (`Key` in src/map/end.rs): its names, its API object and its parts.

/**
 * @typedef {object} Vertex
 * @property {string} id
 * @property {"ended" | "ready" | "notReady" | "failing" | null} health
 * @property {number} members
 * @property {number} ready
 * @property {boolean} isMatch
 */

/**
 * @typedef {object} Description
 * @property {string} name
 * @property {string} kind
 * @property {string} icon
 * @property {string} [namespace]
 * @property {string} [within] Pod or node of a container or process.
 * @property {string} [container]
 * @property {{kind: string, name: string}} [object] A kind that is not built in ends with its group.
 * @property {{level: string, label: string}} [parts] Level to which the vertex opens.
 * @property {string} [note]
 */

const PODS = { level: "pod", label: "Pods" };
const ADDRESSES = { level: "pod", label: "addresses" };
const NO_OWNER = "The node found no owner of these connections in the Pod: they were too short, or reached no socket.";
/** @type {Record<string, string>} */
const WORKLOAD_ICONS = { StatefulSet: "database", DaemonSet: "layers", Job: "clock", Pod: "box" };

/** @type {Record<string, (path: string[]) => Description>} */
const DESCRIPTIONS = {
  namespace: ([name = ""]) => ({
    name,
    kind: "Namespace",
    icon: "layers",
    object: { kind: "Namespace", name },
    parts: { level: "workload", label: "workloads" },
  }),
  workload: ([namespace, kind = "", name = ""]) => ({
    name,
    kind: kind.replace(/\..*/, ""),
    namespace,
    icon: WORKLOAD_ICONS[kind] ?? "boxes",
    object: { kind, name },
    parts: PODS,
  }),
  pod: ([namespace, name = ""]) => ({
    name,
    kind: "Pod",
    namespace,
    icon: "box",
    object: { kind: "Pod", name },
    parts: { level: "container", label: "containers" },
  }),
  container: ([namespace, pod = "", container]) => ({
    name: container || "Unknown container",
    kind: "Container",
    namespace,
    within: pod,
    container,
    icon: "archive",
    object: { kind: "Pod", name: pod },
    parts: { level: "process", label: "processes" },
    note: container ? undefined : NO_OWNER,
  }),
  process: ([namespace, pod = "", container, ...name]) => ({
    name: name.join("/") || "Unknown process",
    kind: "Process",
    namespace,
    within: pod,
    container,
    icon: "cpu",
    object: { kind: "Pod", name: pod },
    note: name.join("/") ? undefined : NO_OWNER,
  }),
  host: ([name]) => ({
    name: name || "Unknown node",
    kind: "Node",
    icon: "server",
    object: name ? { kind: "Node", name } : undefined,
    parts: PODS,
  }),
  "host-process": ([node = "", ...name]) => ({
    name: name.join("/"),
    kind: "Process",
    within: node,
    icon: "cpu",
    object: { kind: "Node", name: node },
  }),
  master: ([address]) => ({
    name: address ?? "Masters",
    kind: "Control plane",
    icon: "server",
    parts: address ? undefined : ADDRESSES,
  }),
  external: ([address]) => ({
    name: address ?? "Outside",
    kind: "Not a Pod or node",
    icon: "globe",
    parts: address ? undefined : ADDRESSES,
  }),
  unknown: ([address]) => ({
    name: address ?? "Unknown",
    kind: "Cluster address",
    icon: "network",
    parts: address ? undefined : ADDRESSES,
    note: "The address belongs to the cluster, but no Pod is known to have it.",
  }),
  hidden: () => ({
    name: "Other namespaces",
    kind: "Hidden by RBAC",
    icon: "lock",
    note: "You may not see the namespaces of these peers.",
  }),
};

/**
 * Describes any id, also a mistyped one from a URL.
 * @param {string} id
 * @returns {Description}
 */
export function describe(id) {
  const [type = "", ...path] = id.split("/");
  const known = Object.hasOwn(DESCRIPTIONS, type) ? DESCRIPTIONS[type]?.(path) : undefined;
  return known ?? { name: id, kind: "Unknown", icon: "network" };
}

/**
 * Name that is unambiguous among the vertices of a map.
 * @param {string} id
 */
export function fullName(id) {
  const { namespace, within, name } = describe(id);
  return [namespace, within, name].filter(Boolean).join("/");
}

/**
 * @param {Vertex} vertex
 * @returns {{tone: string, text: string} | undefined}
 */
export function healthOf({ id, health, members, ready }) {
  if (!health) return undefined;
  const tone = { ended: "neutral", ready: "ok", notReady: "warn", failing: "bad" }[health];
  const word = { ended: "Ended", ready: "Ready", notReady: "Not ready", failing: "Failing" }[health];
  const isGroup = members > 0 && !["Pod", "Container"].includes(describe(id).kind);
  return { tone, text: isGroup ? `${ready}/${members} Pods ready` : word };
}
