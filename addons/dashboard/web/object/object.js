// The page of one object: its header, actions and tabs.
import { withQuery } from "../core/api.js";
import { listUrl } from "../core/kinds.js";
import { setQuery, useQuery } from "../core/router.js";
import { toneOf } from "../core/status.js";
import { html, stylesheet } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { Badge } from "../ui/indicators.js";
import { PageHeader, Tabs } from "../ui/layout.js";
import { Lazy } from "../ui/lazy.js";
import { Failed, Loading, Notice, StaleNotice } from "../ui/states.js";
import { describe } from "./descriptions.js";
import { useObject } from "./live.js";
import { TABS } from "./tabs.js";

await stylesheet(new URL("./object.css", import.meta.url));

const loadActions = () => import("../actions/actions.js").then((m) => m.ObjectActions);

/** @param {{kind: import("../core/kinds.js").Kind, namespace?: string, name: string}} props */
export function ObjectPage({ kind, namespace, name }) {
  const { object, missing, error } = useObject(kind, namespace, name);
  const [wanted] = useQuery("tab");
  const crumbs = [{ label: kind.title, href: listUrl(kind) }];
  if (namespace) crumbs.push({ label: namespace, href: listUrl(kind, { namespace }) });
  if (!object) {
    const failure = missing ? { code: 404, message: `${kind.id} "${name}" not found` } : error;
    return html`<${PageHeader} title=${name} crumbs=${crumbs} />
      ${failure ? html`<${Failed} error=${failure} />` : html`<${Loading} />`}`;
  }
  const { uid, deletionTimestamp } = object.metadata;
  const tabs = TABS.filter(({ applies }) => applies?.(object) ?? true);
  const tab = tabs.find(({ id }) => id === wanted) ?? tabs[0];
  const ending = missing ? "Deleted" : deletionTimestamp && "Terminating";
  /** @type {Partial<ReturnType<typeof describe>>} */
  const { status, tone, onMap } = ending ? { status: ending } : describe(kind, object);
  const select = (/** @type {string} */ id) => setQuery({ tab: id === "summary" ? null : id }, { replace: false });
  return html`<${PageHeader} title=${name} crumbs=${crumbs} badge=${status && html`<${Badge} tone=${tone ?? toneOf(status)}>${status}<//>`}>
      ${onMap && html`<${Button} icon="waypoints" label="Show on the map" href=${withQuery("/map", onMap)} />`}
      ${!missing && html`<${Lazy} key=${uid} quiet load=${loadActions} kind=${kind} object=${object} />`}
    <//>
    ${missing && html`<${Notice} tone="warn" title="This ${kind.kind} was deleted">This is its last known state.<//>`}
    <${StaleNotice} error=${error} />
    <${Tabs} label="Views of ${name}" tabs=${tabs} current=${tab?.id} onSelect=${select} />
    <div class="object-tab" role="tabpanel">
      <${Lazy} key="${uid} ${tab?.id}" load=${tab?.load} kind=${kind} object=${object} />
    </div>`;
}
