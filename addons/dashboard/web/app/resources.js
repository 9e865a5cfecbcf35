// The views under /resources: all kinds, the list of one, and an object.
import { discoveryError, kindByName, listUrl, refreshKinds, useKinds } from "../core/kinds.js";
import { useNamespace } from "../core/namespaces.js";
import { useLocation } from "../core/router.js";
import { useStore } from "../core/store.js";
import { html, useEffect } from "../core/view.js";
import { List } from "../list/list.js";
import { Card, PageHeader } from "../ui/layout.js";
import { Lazy } from "../ui/lazy.js";
import { Failed, Loading } from "../ui/states.js";
import { sectionsOf } from "./sections.js";

const loadObject = () => import("../object/object.js").then((m) => m.ObjectPage);

export function Resources() {
  const { path, segments } = useLocation();
  const [, id, ...names] = segments;
  const kinds = useKinds();
  const error = useStore(discoveryError);
  const kind = id && kindByName(id);
  useEffect(() => {
    if (id && !kind && kinds.length) refreshKinds();
  }, [id]);
  if (!kinds.length) return error ? html`<${Failed} error=${error} onRetry=${refreshKinds} />` : html`<${Loading} />`;
  if (!id) return html`<${AllKinds} />`;
  if (!kind) return notFound(`The server doesn't have a resource type "${id}".`);
  if (!names.length) return html`<${List} key=${kind.id} kind=${kind} />`;
  if (names.length !== (kind.namespaced ? 2 : 1)) {
    return notFound(`The address of a ${kind.kind} is ${listUrl(kind)}${kind.namespaced ? "/NAMESPACE" : ""}/NAME.`);
  }
  return html`<${Lazy} key=${path} load=${loadObject} kind=${kind} namespace=${names.at(-2)} name=${names.at(-1)} />`;
}

/** @param {string} message */
function notFound(message) {
  return html`<${Failed} error=${{ code: 404, message }}><a href="/resources">Show all kinds</a><//>`;
}

function AllKinds() {
  const namespace = useNamespace();
  const cards = sectionsOf(useKinds()).map(
    ({ title, kinds }) => html`<${Card} key=${title} title=${title}>
      <div class="kind-index">
        ${kinds.map((kind) => html`<a href=${listUrl(kind, { namespace })}>${kind.title}<small class="muted">${kind.apiVersion}</small></a>`)}
      </div>
    <//>`,
  );
  return html`<${PageHeader} title="All kinds" />${cards}`;
}
