// `kubectl scale`, for every kind with the subresource.
import { k8s } from "../core/api.js";
import { plural } from "../core/format.js";
import { kindOf } from "../core/kinds.js";
import { html, useLayoutEffect, useRef, useState } from "../core/view.js";
import { retryOnConflict } from "../editor/exact.js";
import { Field } from "../ui/controls.js";
import { Notice } from "../ui/states.js";
import { Confirmation, useLoaded } from "./confirmation.js";
import { controllerOf, PATCH, pathOf } from "./target.js";

const MAX_REPLICAS = 2 ** 31 - 1;

/** @param {import("./target.js").DialogProps} props */
export function Scale(props) {
  const { object } = props;
  const { data: scale, error } = useLoaded(() => k8s(pathOf(props, "scale")));
  const manager = useLoaded(() => autoscalerOf(props)).data ?? controllerOf(object);
  const [grown, setGrown] = useState(/** @type {number | undefined} */ (undefined));
  const current = grown ?? (scale ? (scale.spec?.replicas ?? 0) : error && object.spec?.replicas);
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
  // Like `--current-replicas`, but it refuses only to remove more Pods than the dialog has shown.
  const write = async () => {
    const { uid } = object.metadata;
    const latest = scale && (await k8s(pathOf(props, "scale")));
    if (latest?.metadata.uid === uid && latest.spec?.replicas > Math.max(current, replicas)) {
      setGrown(latest.spec.replicas);
      throw new Error(`It was scaled to ${latest.spec.replicas} meanwhile. Nothing was changed; check your number.`);
    }
    const metadata = { uid, resourceVersion: latest?.metadata.resourceVersion };
    await k8s(pathOf(props, "scale"), { ...PATCH, body: { metadata, spec: { replicas } } });
  };
  return html`<${Confirmation} ...${props} verb="Scale" done="scaled to ${replicas}" danger=${fewer}
    disabled=${invalid || !(scale || error)} run=${() => retryOnConflict(write)}>
    <${Field} label="Replicas" hint=${invalid && typed ? `Enter a whole number from 0 to ${MAX_REPLICAS}.` : now}>
      <input ref=${input} type="number" min="0" max=${MAX_REPLICAS} autofocus value=${text}
        onInput=${(/** @type {import("../ui/controls.js").Input} */ event) => setTyped(event.currentTarget.value)} />
    <//>
    ${fewer && replicas === 0 && html`<${Notice} tone="warn">This stops all of its Pods.<//>`}
    ${deletesClaims && html`<${Notice} tone="warn">The PersistentVolumeClaims of the removed Pods are deleted.<//>`}
    ${manager && html`<${Notice} tone="warn">${manager.kind} ${manager.name} manages this and may undo it.<//>`}
  <//>`;
}

/** @param {import("./target.js").Target} target */
async function autoscalerOf({ kind, object }) {
  const { namespace, name } = object.metadata;
  if (!namespace) return undefined;
  /** @type {{items: import("../core/api.js").KubeObject[]}} */
  const { items } = await k8s(`/apis/autoscaling/v2/namespaces/${namespace}/horizontalpodautoscalers`);
  const found = items.find(
    ({ spec: { scaleTargetRef: to } }) => to.name === name && kindOf(to.apiVersion ?? "", to.kind)?.id === kind.id,
  );
  return found && { kind: "HorizontalPodAutoscaler", name: found.metadata.name };
}
