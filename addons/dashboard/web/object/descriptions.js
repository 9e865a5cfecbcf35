// The table of kinds with a summary of their own. Any other kind shows its plain fields.
import * as access from "./kinds/access.js";
import * as cluster from "./kinds/cluster.js";
import { generic } from "./kinds/generic.js";
import * as network from "./kinds/network.js";
import * as storage from "./kinds/storage.js";
import * as workloads from "./kinds/workloads.js";

/** @type {Map<string, import("./kinds/generic.js").Describe>} */
const DESCRIPTIONS = new Map([
  ["pods", workloads.pod],
  ["deployments.apps", workloads.deployment],
  ["statefulsets.apps", workloads.replicated],
  ["replicasets.apps", workloads.replicated],
  ["replicationcontrollers", workloads.replicated],
  ["daemonsets.apps", workloads.replicated],
  ["jobs.batch", workloads.job],
  ["cronjobs.batch", workloads.cronJob],
  ["horizontalpodautoscalers.autoscaling", workloads.autoscaler],
  ["services", network.service],
  ["endpointslices.discovery.k8s.io", network.endpointSlice],
  ["ingresses.networking.k8s.io", network.ingress],
  ["networkpolicies.networking.k8s.io", network.policy],
  ["configmaps", storage.keyValues],
  ["secrets", storage.keyValues],
  ["persistentvolumeclaims", storage.claim],
  ["persistentvolumes", storage.volume],
  ["nodes", cluster.node],
  ["namespaces", cluster.namespace],
  ["events", cluster.event],
  ["resourcequotas", cluster.quota],
  ["customresourcedefinitions.apiextensions.k8s.io", cluster.definition],
  ["roles.rbac.authorization.k8s.io", access.role],
  ["clusterroles.rbac.authorization.k8s.io", access.role],
  ["rolebindings.rbac.authorization.k8s.io", access.binding],
  ["clusterrolebindings.rbac.authorization.k8s.io", access.binding],
]);

/**
 * @param {import("../core/kinds.js").Kind} kind
 * @param {import("../core/api.js").KubeObject} object
 */
export function describe(kind, object) {
  return (DESCRIPTIONS.get(kind.id) ?? generic)({ spec: {}, status: {}, ...object });
}
