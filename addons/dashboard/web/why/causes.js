// The reasons for which a Pod doesn't run, as the scheduler and its node have written them into its status.

/** @import {Json, KubeObject} from "../core/api.js" */

/** @type {(pod: KubeObject) => {source: string, message: string}[]} */
export function reportedCauses({ status = {} }) {
  /** @type {Record<string, Json[]>} */
  const { conditions = [], initContainerStatuses = [], containerStatuses = [] } = status;
  const scheduled = conditions.find((one) => one.type === "PodScheduled" && one.status === "False");
  const ofContainers = [...initContainerStatuses, ...containerStatuses].map(({ name, state }) => ({
    source: `Container ${name}`,
    message: state?.waiting?.message ?? state?.waiting?.reason,
  }));
  return [
    { source: "Scheduler", message: scheduled?.message ?? scheduled?.reason },
    { source: "Node", message: status.message },
    ...ofContainers,
  ].filter(({ message }) => message);
}
