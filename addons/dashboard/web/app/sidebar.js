// The main navigation. Its links keep the picked namespace.
import { withQuery } from "../core/api.js";
import { listUrl, useKinds } from "../core/kinds.js";
import { useNamespace } from "../core/namespaces.js";
import { useLocation } from "../core/router.js";
import { useSession } from "../core/session.js";
import { html, useLayoutEffect, useState } from "../core/view.js";
import { moveFocus } from "../ui/focus.js";
import { Icon } from "../ui/icon.js";
import { sectionsOf } from "./sections.js";
import { VIEWS } from "./views.js";

/** Sections that are open until the user closes them. */
const OPEN = ["Workloads", "Custom resources"];

export function Sidebar() {
  const { cluster, version } = useSession();
  const [first = "", second] = useLocation().segments;
  const namespace = useNamespace();
  const current = first === "resources" ? second : undefined;
  const views = VIEWS.filter(({ icon }) => icon).map(
    ({ path, label, icon }) => html`<a class="nav-item" href=${withQuery(path, { namespace })}
      aria-current=${path === `/${first}` && "page"}><${Icon} name=${icon} />${label}</a>`,
  );
  return html`<div class="sidebar">
    <div class="brand"><img src="/static/logo.svg" alt="" width="28" height="28" />Trireme</div>
    <nav aria-label="Main" onKeyDown=${moveFocus}>
      ${views}
      <a class="nav-caption" href=${withQuery("/resources", { namespace })}>Resources</a>
      ${sectionsOf(useKinds()).map((section) => html`<${Section} key=${section.title} ...${section} current=${current} />`)}
    </nav>
    <footer><strong class="truncate" title=${cluster}>${cluster}</strong><span class="truncate">${version}</span></footer>
  </div>`;
}

/** @param {import("./sections.js").Section & {current?: string}} props */
function Section({ title, icon, kinds, byGroup, current }) {
  const key = `trireme.section.${title}`;
  const namespace = useNamespace();
  const [open, setOpen] = useState(() => (localStorage.getItem(key) ?? String(OPEN.includes(title))) === "true");
  const holdsCurrent = kinds.some(({ id }) => id === current);
  useLayoutEffect(() => {
    if (holdsCurrent) setOpen(true);
  }, [holdsCurrent]);
  const toggle = () => {
    localStorage.setItem(key, String(!open));
    setOpen(!open);
  };
  const links = kinds.map((kind, at) => [
    byGroup &&
      kind.group !== kinds[at - 1]?.group &&
      html`<span class="nav-group truncate">${kind.group || "core"}</span>`,
    html`<a class="nav-item truncate" href=${listUrl(kind, { namespace })} title=${kind.id}
      aria-current=${kind.id === current && "page"}>${kind.title}</a>`,
  ]);
  return html`<button type="button" class="nav-item" aria-expanded=${open} onClick=${toggle}>
      <${Icon} name=${icon} /><span class="spacer">${title}</span>
      <${Icon} name=${open ? "chevron-down" : "chevron-right"} size=${14} />
    </button>
    ${open && html`<div class="nav-section">${links}</div>`}`;
}
