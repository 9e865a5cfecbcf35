// The Logs tab of a Pod, or of a workload with its Pods merged.
import { k8s } from "../core/api.js";
import { count, plural } from "../core/format.js";
import { useQuery } from "../core/router.js";
import { podSelector } from "../core/selectors.js";
import { html, stylesheet, useLayoutEffect, useMemo, useState } from "../core/view.js";
import { useWatch } from "../core/watch.js";
import { download } from "../editor/files.js";
import { Checkbox, SearchBox, Select } from "../ui/controls.js";
import { Status } from "../ui/indicators.js";
import { Menu } from "../ui/menu.js";
import { Empty, Failed, Loading, Notice } from "../ui/states.js";
import { toast } from "../ui/toast.js";
import { containersOf, defaultContainer, statusOf } from "./containers.js";
import { ALL_CONTAINERS, Follower, MAX_STREAMS, sourcesOf } from "./follower.js";
import { Lines } from "./lines.js";

await stylesheet(new URL("./logs.css", import.meta.url));

/** @import {KubeObject} from "../core/api.js" */
/** @import {Log, Source} from "./follower.js" */

const MAX_DOWNLOAD_BYTES = 64 << 20;
/** @type {Log} */
const LOADING = { lines: [], errors: [], open: false, loading: true, partial: false };

/** @param {{object: KubeObject}} props */
export function LogsTab({ object }) {
  const { namespace, name } = object.metadata;
  const labelSelector = podSelector(object);
  const watched = useWatch(labelSelector ? { path: `/api/v1/namespaces/${namespace}/pods`, labelSelector } : null);
  const [pods, template] = labelSelector ? [watched.items, object.spec.template] : [[object], object];
  const [container, setContainer] = useQuery("container", defaultContainer(template));
  const [search, setSearch] = useQuery("search");
  const [previous, setPrevious] = useSwitch("previous", false);
  const [wrap, setWrap] = useSwitch("wrap", true);
  const [times, setTimes] = useSwitch("timestamps", false);
  const [attempt, setAttempt] = useState(0);
  const sources = useMemo(
    () => sourcesOf(pods, { container, previous, merged: Boolean(labelSelector) }),
    [object, watched.items, container, previous],
  );
  const log = useLog(sources, previous, `${container} ${attempt}`);
  const pattern = useMemo(() => patternOf(search), [search]);
  const lines = useMemo(() => log.lines.filter(({ text }) => pattern?.test(text) ?? true), [log.lines, pattern]);
  // Admission may add containers that the template lacks.
  const options = [...new Map([template, ...pods].flatMap(containersOf).map((one) => [one.id, one])).values()];
  if (options.length > 1) options.push({ id: ALL_CONTAINERS, label: "All containers" });
  const error = watched.error ?? log.errors[0];
  const content = () => {
    if (lines.length) return html`<${Lines} key=${search} ...${{ lines, pattern, wrap, times }} />`;
    if (log.lines.length) return html`<${Empty} icon="search" title="No matching lines" />`;
    if (error) return html`<${Failed} error=${error} onRetry=${() => setAttempt(attempt + 1)} />`;
    if (log.loading || watched.loading) return html`<${Loading} />`;
    const reason = sources.length ? "The container has written nothing." : whyNoLog(pods, container, previous);
    return html`<${Empty} icon="file-text" title="No log">${reason}<//>`;
  };
  const text = () =>
    lines.map((line) => `${[times && line.time, line.origin.label, line.text].filter(Boolean).join(" ")}\n`);
  const downloads = [
    { label: search ? "Matching lines" : "Loaded lines", onSelect: () => download(`${name}.log`, text().join("")) },
    {
      label: "Whole log",
      title: "Of one container",
      disabled: sources.length !== 1,
      onSelect: () => downloadWhole(sources[0], previous, times),
    },
  ];
  return html`<div class="fill logs-view">
    <div class="row logs-controls">
      <${Select} label="Container" options=${options} value=${container} onChange=${setContainer} />
      <${SearchBox} label="Search the log" value=${search} onChange=${setSearch} />
      <${Checkbox} label="Previous" checked=${previous} onChange=${setPrevious} />
      <${Checkbox} label="Timestamps" checked=${times} onChange=${setTimes} />
      <${Checkbox} label="Wrap" checked=${wrap} onChange=${setWrap} />
      <span class="spacer" /><${Menu} label="Download" icon="download" items=${downloads} />
    </div>
    ${error && log.lines.length > 0 && html`<${Notice} tone="warn">${error.message}<//>`}
    <div class="logs-frame">${content()}</div>
    <${Summary} log=${log} matches=${search ? lines.length : undefined} sources=${sources.length} />
  </div>`;
}

/** @param {{log: Log, matches?: number, sources: number}} props */
function Summary({ log: { lines, errors, open, partial }, matches, sources }) {
  const [text, tone] = errors.length ? ["Interrupted", "warn"] : open ? ["Live", "ok"] : ["Ended", "neutral"];
  const facts = [
    `${partial ? "Last " : ""}${plural(lines.length, "line")}`,
    matches !== undefined && `${count(matches)} matching`,
    sources > 1 && `${sources > MAX_STREAMS ? `the newest ${MAX_STREAMS} of ` : ""}${plural(sources, "container")}`,
  ];
  return html`<small class="row logs-summary">
    ${(open || lines.length > 0) && html`<${Status} text=${text} tone=${tone} />`}
    <span class="muted">${facts.filter(Boolean).join(" · ")}</span>
  </small>`;
}

/**
 * @param {string} name
 * @param {boolean} fallback
 * @returns {[boolean, (on: boolean) => void]}
 */
function useSwitch(name, fallback) {
  const [value, set] = useQuery(name, String(fallback));
  return [value === "true", (on) => set(String(on))];
}

/**
 * @param {Source[]} sources
 * @param {boolean} previous
 * @param {string} key Another one starts with an empty log.
 */
function useLog(sources, previous, key) {
  const [log, setLog] = useState(LOADING);
  const follower = useMemo(() => new Follower(previous, setLog), [previous, key]);
  useLayoutEffect(() => {
    setLog(LOADING);
    return () => follower.close();
  }, [follower]);
  useLayoutEffect(() => follower.follow(sources), [follower, sources]);
  return log;
}

/** @param {string} search Plain text, in any case. */
function patternOf(search) {
  return search ? new RegExp(`(${search.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")})`, "i") : undefined;
}

/**
 * @param {KubeObject[]} pods
 * @param {string} container
 * @param {boolean} previous
 */
function whyNoLog([pod], container, previous) {
  if (!pod) return "The workload has no Pods.";
  const exists = container === ALL_CONTAINERS || containersOf(pod).some(({ id }) => id === container);
  if (!exists) return `Pod ${pod.metadata.name} has no container ${container}.`;
  if (previous) return "The container has not restarted, so there is no previous log.";
  const { reason, message } = statusOf(pod, container)?.state?.waiting ?? {};
  return ["The container has not started", reason, message].filter(Boolean).join(": ");
}

/**
 * @param {Source} source
 * @param {boolean} previous
 * @param {boolean} timestamps
 */
async function downloadWhole({ namespace, pod, container }, previous, timestamps) {
  const query = { container, previous, timestamps, limitBytes: MAX_DOWNLOAD_BYTES };
  try {
    const text = await k8s(`/api/v1/namespaces/${namespace}/pods/${pod}/log`, { query, text: true });
    download(`${pod}-${container}${previous ? "-previous" : ""}.log`, text);
    if (new Blob([text]).size >= MAX_DOWNLOAD_BYTES) toast("The file has only the first 64 MiB of the log.", "warn");
  } catch (error) {
    toast(/** @type {Error} */ (error).message, "bad");
  }
}
