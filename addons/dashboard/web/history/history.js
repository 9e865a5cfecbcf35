// The versions of an object, with their writers and differences.
import { useRequest } from "../core/api.js";
import { dateTime, plural } from "../core/format.js";
import { useQuery } from "../core/router.js";
import { isSecret } from "../core/secrets.js";
import { html, stylesheet, useEffect, useState } from "../core/view.js";
import { Button, Checkbox } from "../ui/controls.js";
import { Badge } from "../ui/indicators.js";
import { Card } from "../ui/layout.js";
import { Empty, Failed, Loading, Notice } from "../ui/states.js";
import { Version } from "./version.js";

/** @import {Entry} from "./version.js" */
/** @typedef {{kind: import("../core/kinds.js").Kind, object: import("../core/api.js").KubeObject}} Props */

await stylesheet(new URL("./history.css", import.meta.url));

/** Pause between two requests, for an object that changes all the time. */
const REFRESH_DELAY_MS = 2000;
const TONES = { oldest: "neutral", created: "ok", updated: "info", deleted: "bad" };

/** @param {Props} props */
export function HistoryTab({ kind, object }) {
  const [reveals, setReveals] = useState(false);
  const [hidesStatus, setHidesStatus] = useState(true);
  const [revision, setRevision] = useQuery("revision");
  const { data, error, reload } = useHistory({ kind, object }, reveals);
  if (!kind.verbs.includes("watch")) {
    return html`<${Empty} title="No history" icon="history">The cluster doesn't store objects of this kind.<//>`;
  }
  if (error) return html`<${Failed} error=${error} onRetry=${reload} />`;
  if (!data) return html`<${Loading} label="Reading the versions…" />`;
  /** @type {Entry[]} */
  const all = data.versions;
  const ofStatus = all.filter(changesOnlyStatus).length;
  const shown = all.filter((entry) => !(hidesStatus && changesOnlyStatus(entry)));
  const wanted = all.find((entry) => String(entry.revision) === revision);
  const current = wanted ?? shown[0] ?? all[0];
  const item = (/** @type {Entry} */ entry) => html`<button type="button" key=${entry.revision} class="history-item"
    aria-pressed=${entry === current} onClick=${() => setRevision(String(entry.revision))}>
    <span class="row"><${Badge} tone=${TONES[entry.operation]}>${entry.operation}<//><span class="muted">${dateTime(entry.time)}</span></span>
    <strong class="truncate">${entry.writers.join(", ") || "writer not recorded"}</strong>
    <span class="truncate mono muted">${entry.differences.map(({ path }) => path).join(", ")}</span>
  </button>`;
  const reveal = html`<${Button} small icon=${reveals ? "eye-off" : "eye"} onClick=${() => setReveals(!reveals)}>
    ${reveals ? "Hide values" : "Show values"}
  <//>`;
  const filter = html`<${Checkbox} label="Hide ${plural(ofStatus, "status update")}" checked=${hidesStatus} onChange=${setHidesStatus} />`;
  const { namespace, name } = object.metadata;
  return html`
    ${revision && !wanted && html`<${Notice} tone="warn">Revision ${revision} is no longer among the recent versions.<//>`}
    <div class="history">
      <${Card} title="Versions" flush actions=${ofStatus > 0 && filter}><div class="history-list">${shown.map(item)}</div><//>
      ${current && html`<${Version} entry=${current} previous=${all[all.indexOf(current) + 1]} actions=${isSecret(object) && reveal} />`}
    </div>
    <p class="muted">
      ${data.omitted > 0 && `${plural(data.omitted, "older version")} left out. `}
      The store keeps the last five minutes or more. For versions in backups, run on a master:${" "}
      <code>trireme history ${kind.id}/${name}${namespace && ` -n ${namespace}`}</code>
    </p>`;
}

/**
 * Reads the history again while it lacks the object's current version.
 * @param {Props} props
 * @param {boolean} reveals
 */
function useHistory({ kind, object }, reveals) {
  const { namespace, name, resourceVersion } = object.metadata;
  const query = {
    group: kind.group,
    version: kind.version,
    plural: kind.plural,
    namespace,
    name,
    secrets: reveals ? "show" : "",
  };
  const result = useRequest(kind.verbs.includes("watch") ? "/gateway/history" : null, { query });
  const { data, reload } = result;
  const outdated = data?.versions[0]?.revision < Number(resourceVersion) ? data : undefined;
  useEffect(() => {
    const timer = outdated && setTimeout(reload, REFRESH_DELAY_MS);
    return () => clearTimeout(timer);
  }, [outdated, reload]);
  return result;
}

/** @param {Entry} entry */
function changesOnlyStatus({ differences }) {
  return differences.length > 0 && differences.every(({ path }) => /^status(\.|$)/.test(path));
}
