// `kubectl scale`, for every kind with the subresource.
import { k8s } from "../core/api.js";
import { plural } from "../core/format.js";
import { html, useLayoutEffect, useRef, useState } from "../core/view.js";
import { Field } from "../ui/controls.js";
import { Notice } from "../ui/states.js";
import { Confirmation, useLoaded } from "./confirmation.js";
import { controllerOf, patchSpec, pathOf } from "./target.js";

const MAX_REPLICAS = 2 ** 31 - 1;

/** @param {import("./target.js").DialogProps} props */
export function Scale(props) {
  const { object } = props;
  const { data: scale, error } = useLoaded(() => k8s(pathOf(props, "scale")));
  const manager = useLoaded(() => autoscalerOf(object)).data ?? controllerOf(object);
  const current = scale && (scale.spec?.replicas ?? 0);
  const [typed, setTyped] = useState(/** @type {string | undefined} */ (undefined));
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useLayoutEffect(() => {
    if (typed === undefined) input.current?.select();
  }, [current]);
  const text = typed ?? String(current ?? "");
  const replicas = /^\d+$/.test(text) && Number(text) <= MAX_REPLICAS ? Number(text) : Number.NaN;
  const invalid = Number.isNaN(replicas);
  const fewer = replicas < current;
  const deletesClaims = fewer && object.spec?.persistentVolumeClaimRetentionPolicy?.whenScaled === "Delete";
  const now = scale ? `Currently ${plural(current, "replica")}.` : (error?.message ?? "Loading…");
  return html`<${Confirmation} ...${props} verb="Scale" done="scaled to ${replicas}" danger=${fewer}
    disabled=${invalid || !(scale || error)} run=${() => patchSpec(props, { replicas }, "scale")}>
    <${Field} label="Replicas" hint=${invalid && typed ? `Enter a whole number from 0 to ${MAX_REPLICAS}.` : now}>
      <input ref=${input} type="number" min="0" max=${MAX_REPLICAS} autofocus value=${text}
        onInput=${(/** @type {import("../ui/controls.js").Input} */ event) => setTyped(event.currentTarget.value)} />
    <//>
    ${fewer && replicas === 0 && html`<${Notice} tone="warn">This stops all of its Pods.<//>`}
    ${deletesClaims && html`<${Notice} tone="warn">The PersistentVolumeClaims of the removed Pods are deleted.<//>`}
    ${manager && html`<${Notice} tone="warn">${manager.kind} ${manager.name} manages this and may undo it.<//>`}
  <//>`;
}

/** @param {import("../core/api.js").KubeObject} object */
async function autoscalerOf({ kind, metadata: { namespace, name } }) {
  if (!namespace) return undefined;
  /** @type {{items: import("../core/api.js").KubeObject[]}} */
  const { items } = await k8s(`/apis/autoscaling/v2/namespaces/${namespace}/horizontalpodautoscalers`);
  const found = items.find(({ spec }) => spec.scaleTargetRef.kind === kind && spec.scaleTargetRef.name === name);
  return found && { kind: "HorizontalPodAutoscaler", name: found.metadata.name };
}
