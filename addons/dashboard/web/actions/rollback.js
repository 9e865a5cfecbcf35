// `kubectl rollout undo --to-revision` (polymorphichelpers/rollback.go).
import { age } from "../core/format.js";
import { podSelector } from "../core/selectors.js";
import { html, useState } from "../core/view.js";
import { Diff } from "../editor/diff.js";
import { toYaml } from "../editor/document.js";
import { exact, retryOnConflict } from "../editor/exact.js";
import { equal } from "../editor/merge.js";
import { Select } from "../ui/controls.js";
import { Empty, Failed, Loading } from "../ui/states.js";
import { Confirmation, useLoaded } from "./confirmation.js";
import { Strategy } from "./strategy.js";
import { controllerOf, nameOf, PATCH, pathOf } from "./target.js";

/** @import {Json, KubeObject} from "../core/api.js" */
/** @import {DialogProps, Target} from "./target.js" */
/** @typedef {{id: string, label: string, number: number, template: Json, annotations: Json}} Revision */

const REVISION = "deployment.kubernetes.io/revision";
/** Annotations that a Deployment keeps; it takes all others from the revision. */
const KEPT_ANNOTATIONS = [
  "kubectl.kubernetes.io/last-applied-configuration",
  REVISION,
  "deployment.kubernetes.io/revision-history",
  "deployment.kubernetes.io/desired-replicas",
  "deployment.kubernetes.io/max-replicas",
  "deprecated.deployment.rollback.to",
];

/** @param {DialogProps} props */
export function RollBack(props) {
  const { data, error } = useLoaded(() => load(props));
  const [chosen, setChosen] = useState("");
  const revision = data?.revisions.find(({ id }) => id === chosen) ?? data?.revisions[0];
  const content = () => {
    if (!data) return error ? html`<${Failed} error=${error} />` : html`<${Loading} />`;
    if (!revision) return html`<${Empty} icon="history" title="No earlier revision" />`;
    const { current, revisions } = data;
    return html`<${Select} label="Revision" options=${revisions} value=${revision.id} onChange=${setChosen} />
      <${Strategy} object=${current} />
      <${Diff} before=${textOf(stateOf(current))} after=${textOf(revision)} />`;
  };
  return html`<${Confirmation} ...${props} wide danger verb="Roll back"
    done="rolled back to revision ${revision?.number}"
    disabled=${!revision || data?.current.spec.paused}
    run=${() => data && revision && rollBack(props, data.current, revision)}>
    ${content()}
  <//>`;
}

/**
 * Reads the workload and its revisions with another template, the latest first.
 * @param {Target} target
 */
async function load(target) {
  const { kind, metadata } = target.object;
  const resource = kind === "Deployment" ? "replicasets" : "controllerrevisions";
  const query = { labelSelector: podSelector(target.object) };
  /** @type {[KubeObject, {items: KubeObject[]}]} */
  const [current, { items }] = await Promise.all([
    exact(pathOf(target)),
    exact(`/apis/apps/v1/namespaces/${metadata.namespace}/${resource}`, { query }),
  ]);
  const owned = items.filter((item) => controllerOf(item)?.uid === metadata.uid).map(revisionOf);
  const revisions = owned.filter(({ template }) => !equal(template, current.spec.template));
  return { current, revisions: revisions.sort((a, b) => b.number - a.number) };
}

/**
 * @param {KubeObject} source A ReplicaSet, or a ControllerRevision, whose data is a patch that replaces the template.
 * @returns {Revision}
 */
function revisionOf({ metadata, spec, data, revision }) {
  const { $patch, ...template } = (spec ?? data.spec).template;
  if (spec) delete template.metadata.labels?.["pod-template-hash"];
  const number = Number(revision ?? metadata.annotations?.[REVISION] ?? 0);
  const images = template.spec.containers.map((/** @type {Json} */ { image }) => image).join(", ");
  const cause = metadata.annotations?.["kubernetes.io/change-cause"];
  const label = [`Revision ${number}`, `${age(metadata.creationTimestamp)} old`, cause, images]
    .filter(Boolean)
    .join(" · ");
  return { id: metadata.uid, label, number, template, annotations: spec ? annotationsOf(metadata, false) : {} };
}

/**
 * @param {Json} metadata
 * @param {boolean} kept
 */
function annotationsOf({ annotations = {} }, kept) {
  return Object.fromEntries(Object.entries(annotations).filter(([key]) => KEPT_ANNOTATIONS.includes(key) === kept));
}

/**
 * The parts of a workload that a rollback replaces.
 * @param {KubeObject} workload
 */
function stateOf({ kind, metadata, spec }) {
  return { template: spec.template, annotations: kind === "Deployment" ? annotationsOf(metadata, false) : {} };
}

/** @param {{template: Json, annotations: Json}} state */
function textOf({ template, annotations }) {
  return toYaml({ ...(Object.keys(annotations).length ? { metadata: { annotations } } : {}), spec: { template } });
}

/**
 * @param {Target} target
 * @param {KubeObject} shown The workload as the diff has it.
 * @param {Revision} revision
 */
function rollBack(target, shown, { template, annotations }) {
  return retryOnConflict(async () => {
    const latest = await exact(pathOf(target));
    const { metadata, spec } = latest;
    const replaced = metadata.uid !== target.object.metadata.uid;
    // kubectl skips this case too. An earlier attempt may have lost only its response.
    if (!replaced && equal(spec.template, template)) return;
    if (replaced || spec.paused || !equal(stateOf(latest), stateOf(shown))) {
      throw new Error(`${nameOf(target)} has changed meanwhile and was not rolled back. Open this dialog again.`);
    }
    const body = [
      { op: "replace", path: "/metadata/resourceVersion", value: metadata.resourceVersion },
      { op: "replace", path: "/spec/template", value: template },
    ];
    if (latest.kind === "Deployment") {
      body.push({
        op: "add",
        path: "/metadata/annotations",
        value: { ...annotationsOf(metadata, true), ...annotations },
      });
    }
    await exact(pathOf(target), { ...PATCH, contentType: "application/json-patch+json", body });
  });
}
