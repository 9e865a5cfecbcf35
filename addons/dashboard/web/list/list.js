// The live list of a kind.
import { withQuery } from "../core/api.js";
import { count } from "../core/format.js";
import { apiPath, objectUrl } from "../core/kinds.js";
import { useNamespace } from "../core/namespaces.js";
import { navigate, setQuery, useQuery } from "../core/router.js";
import { createStore, useStore } from "../core/store.js";
import { html, stylesheet, useMemo } from "../core/view.js";
import { useWatch } from "../core/watch.js";
import { Button, Checkbox, SearchBox } from "../ui/controls.js";
import { Badge } from "../ui/indicators.js";
import { PageHeader } from "../ui/layout.js";
import { Empty, Failed, Loading, StaleNotice } from "../ui/states.js";
import { columnsOf } from "./columns.js";
import { Grid } from "./grid.js";
import { search } from "./search.js";
import { natural, sorter } from "./sorting.js";
import { Statuses } from "./statuses.js";
import { useUsageColumns } from "./usage.js";

await stylesheet(new URL("./list.css", import.meta.url));

/** @import {Kind} from "../core/kinds.js" */
/** @import {Row} from "./columns.js" */

const narrowQuery = matchMedia("(max-width: 800px)");
const narrowWindow = createStore(narrowQuery.matches);
narrowQuery.addEventListener("change", ({ matches }) => narrowWindow.set(matches));

/** @param {{kind: Kind}} props */
export function List({ kind }) {
  const picked = useNamespace();
  const namespace = kind.namespaced ? picked : "";
  const [query, setSearch] = useQuery("q");
  const [sort, setSort] = useQuery("sort", kind.kind === "Event" ? "Last Seen" : "");
  const [wide, setWide] = useQuery("wide");
  const [status, setStatus] = useQuery("status");
  const narrow = useStore(narrowWindow);
  const collection = useWatch({ path: apiPath(kind, namespace), as: "table" });
  const { items, columns: definitions, loading, error, stale } = collection;
  const usage = useUsageColumns(kind, namespace, loading ? 0 : items.length);
  const columns = useMemo(() => {
    const own = columnsOf(kind, definitions, { wide: Boolean(wide), namespaces: !namespace });
    const rest = [...own.slice(1, -1), ...usage, ...own.slice(1).slice(-1)];
    // A narrow window has room for one column beside the name.
    if (narrow) rest.sort((a, b) => Number(Boolean(b.isStatus)) - Number(Boolean(a.isStatus)));
    return [...own.slice(0, 1), ...rest];
  }, [kind, definitions, wide, namespace, usage, narrow]);
  const statusColumn = columns.find(({ isStatus }) => isStatus);
  const order = columns.find(({ title }) => title === sort.replace(/^-/, ""))?.order ?? byKey;
  const sortRows = useMemo(() => sorter(order, sort.startsWith("-")), [order, sort]);
  const sorted = useMemo(() => sortRows(items), [sortRows, items]);
  const found = useMemo(() => search(sorted, query), [sorted, query]);
  const rows = useMemo(
    () => (status ? found.filter((row) => statusColumn?.text(row) === status) : found),
    [found, status, statusColumn],
  );

  const total = query || status ? `${count(rows.length)} of ${count(items.length)}` : count(items.length);
  const badge = html`<span class="list-count" role="status" aria-busy=${loading}><${Badge}>${total}<//></span>
    ${loading && html`<span class="spinner" />`}`;
  const wideSwitch = html`<${Checkbox} label="All columns" checked=${Boolean(wide)} onChange=${() => setWide(wide ? "" : "1")} />`;
  const body = rows.length
    ? html`<${Grid} label=${kind.title} columns=${columns} rows=${rows} sample=${items} sort=${sort} onSort=${setSort}
        selection=${[kind.id, namespace, query, status, sort].join()}
        onOpen=${(/** @type {Row} */ row) => navigate(objectUrl(kind, row.namespace, row.name))} />`
    : html`<${NoRows} kind=${kind} namespace=${namespace} ...${collection} />`;
  return html`<${PageHeader} title=${kind.title} badge=${items.length > 0 && badge}>
      ${definitions.some(({ priority }) => priority) && wideSwitch}
      <${SearchBox} label="Search ${kind.title}" placeholder="Search: text, -text, label=value" value=${query} onChange=${setSearch} />
    <//>
    ${items.length > 0 && html`<${StaleNotice} error=${error} />`}
    ${statusColumn && html`<${Statuses} column=${statusColumn} rows=${found} value=${status} onChange=${setStatus} />`}
    <div class=${stale ? "card list stale" : "card list"}>${body}</div>`;
}

/** @param {Row} row */
function byKey(row) {
  return natural(`${row.namespace} ${row.name}`);
}

/** @param {{kind: Kind, namespace: string} & import("../core/watch.js").Collection} props */
function NoRows({ kind, namespace, items, loading, error }) {
  if (error && !items.length) {
    const hint =
      error.code === 403 &&
      kind.namespaced &&
      html`<p>If you have access to another namespace, pick it in the top bar.</p>`;
    return html`<${Failed} error=${error}>${hint}<//>`;
  }
  if (loading) return html`<${Loading} />`;
  if (items.length) {
    return html`<${Empty} icon="search-x" title="No ${kind.title} match">
      <${Button} onClick=${() => setQuery({ q: null, status: null })}>Clear search<//>
    <//>`;
  }
  const create = html`<${Button} icon="plus" href=${withQuery("/create", { kind: kind.id, namespace })}>New ${kind.kind}<//>`;
  return html`<${Empty} title="No ${kind.title}">
    <p>There are none in ${namespace ? `the namespace ${namespace}` : "this cluster"}.</p>
    ${kind.verbs.includes("create") && create}
  <//>`;
}
