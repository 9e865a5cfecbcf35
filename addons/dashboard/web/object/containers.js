// The containers of a Pod or of a workload's template.
import { withQuery } from "../core/api.js";
import { stateReason, toneOf } from "../core/status.js";
import { html } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { Icon } from "../ui/icon.js";
import { Badge } from "../ui/indicators.js";
import { Card, Facts } from "../ui/layout.js";
import { ago, code, lines, pairs, reference } from "./values.js";

/** @import {Json, KubeObject} from "../core/api.js" */

/** @param {{object: KubeObject, podSpec: Json}} props */
export function Containers({ object: { metadata, status = {} }, podSpec }) {
  /** @type {[string, Json[]?, Json[]?][]} */
  const groups = [
    ["init", podSpec.initContainers, status.initContainerStatuses],
    ["", podSpec.containers, status.containerStatuses],
    ["ephemeral", podSpec.ephemeralContainers, status.ephemeralContainerStatuses],
  ];
  const all = groups.flatMap(([role, specs = [], statuses = []]) =>
    specs.map(
      (
        spec,
      ) => html`<${Container} key=${spec.name} spec=${spec} namespace=${metadata.namespace} volumes=${podSpec.volumes}
        role=${role === "init" && spec.restartPolicy === "Always" ? "sidecar" : role}
        status=${statuses.find(({ name }) => name === spec.name)} />`,
    ),
  );
  return html`<${Card} title="Containers" flush>${all}<//>`;
}

/** @param {{spec: Json, status?: Json, role: string, namespace: string, volumes?: Json[]}} props */
function Container({ spec, status, role, namespace, volumes = [] }) {
  const { running, waiting, terminated } = status?.state ?? {};
  const state = running ? "Running" : stateReason(status?.state);
  /** @param {Json} mount */
  const mounted = ({ name, mountPath, readOnly }) => [
    code(mountPath),
    readOnly ? " read-only from " : " from ",
    source(volumes.find((volume) => volume.name === name) ?? {}, namespace) ?? name,
  ];
  const runtime = [
    ["Image", code(spec.image)],
    ["Message", (waiting ?? terminated)?.message],
    ["Started", ago(running?.startedAt)],
    ["Exit", exit(terminated)],
    ["Restarts", status?.restartCount],
    ["Last exit", exit(status?.lastState?.terminated)],
    ["Ports", lines(spec.ports, (it) => `${it.containerPort}/${it.protocol} ${it.name ?? ""}`)],
    ["Requests", pairs(spec.resources?.requests)],
    ["Limits", pairs(spec.resources?.limits)],
  ];
  const configuration = [
    ["Command", commandLine(spec.command)],
    ["Arguments", commandLine(spec.args)],
    ["Environment", lines([...(spec.envFrom ?? []), ...(spec.env ?? [])], (it) => variable(it, namespace))],
    ["Mounts", lines(spec.volumeMounts, mounted)],
    ["Startup", probe(spec.startupProbe)],
    ["Readiness", probe(spec.readinessProbe)],
    ["Liveness", probe(spec.livenessProbe)],
  ];
  const tab = (/** @type {string} */ id) => withQuery("", { tab: id, container: spec.name });
  return html`<div class="object-container stack">
    <div class="row">
      <${Icon} name="box" /><h3>${spec.name}</h3>
      ${role && html`<${Badge}>${role}<//>`}
      ${state && html`<${Badge} tone=${toneOf(state)}>${state}<//>`}
      ${running && !status.ready && !role && html`<${Badge} tone="warn">Not ready<//>`}
      <span class="spacer" />
      ${status && html`<${Button} small icon="file-text" href=${tab("logs")}>Logs<//>`}
      ${running && html`<${Button} small icon="terminal" href=${tab("terminal")}>Terminal<//>`}
    </div>
    <div class="grid"><${Facts} rows=${runtime} /><${Facts} rows=${configuration} /></div>
  </div>`;
}

/** @param {Json} terminated */
function exit(terminated) {
  return (
    terminated &&
    html`${stateReason({ terminated })}, code ${terminated.exitCode}<div>${ago(terminated.finishedAt)}</div>`
  );
}

/** @param {string[]} [words] */
function commandLine(words) {
  return code(
    words?.map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)).join(" "),
  );
}

/**
 * @param {Json} entry Of `env` or `envFrom`.
 * @param {string} namespace
 */
function variable(entry, namespace) {
  const { name, value = "", valueFrom, prefix = "" } = entry;
  if (name && !valueFrom) return code(`${name}=${value}`);
  const field = valueFrom?.fieldRef?.fieldPath ?? valueFrom?.resourceFieldRef?.resource ?? valueFrom?.fileKeyRef?.path;
  return [code(name ?? `${prefix}*`), " from ", field ?? source(valueFrom ?? entry, namespace)];
}

/**
 * Links the object behind a volume or variable.
 * @param {Json} from
 * @param {string} namespace
 */
function source(from, namespace) {
  const names = {
    Secret: from.secret?.secretName ?? (from.secretRef ?? from.secretKeyRef)?.name,
    ConfigMap: (from.configMap ?? from.configMapRef ?? from.configMapKeyRef)?.name,
    PersistentVolumeClaim: from.persistentVolumeClaim?.claimName,
    hostPath: from.hostPath?.path,
  };
  const [kind, name] = Object.entries(names).find(([, value]) => value) ?? [];
  return reference({ kind, name }, namespace);
}

/** @param {Json} spec */
function probe(spec) {
  if (!spec) return undefined;
  const { httpGet, tcpSocket, grpc, exec, periodSeconds } = spec;
  const network = httpGet
    ? `GET :${httpGet.port}${httpGet.path}`
    : `${grpc ? "gRPC" : "TCP"} :${(grpc ?? tcpSocket)?.port}`;
  return [exec ? commandLine(exec.command) : code(network), ` every ${periodSeconds}s`];
}
