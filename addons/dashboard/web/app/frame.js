// The frame around every view: navigation, top bar, and the state of the connection.
import { withQuery } from "../core/api.js";
import { followKinds, useKinds } from "../core/kinds.js";
import { followNamespaces, useNamespace } from "../core/namespaces.js";
import { useLocation } from "../core/router.js";
import { signOut, useSession } from "../core/session.js";
import { useStore } from "../core/store.js";
import { disconnected } from "../core/stream.js";
import { toggleTheme, useTheme } from "../core/theme.js";
import { html, useEffect, useLayoutEffect, useMemo, useRef } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { Modal, openDialog } from "../ui/dialog.js";
import { Icon } from "../ui/icon.js";
import { Lazy } from "../ui/lazy.js";
import { Menu } from "../ui/menu.js";
import { Failed } from "../ui/states.js";
import { Toasts } from "../ui/toast.js";
import { openNamespaces, openPalette } from "./palette.js";
import { listenToKeys, openHelp, PALETTE_KEY } from "./shortcuts.js";
import { Sidebar } from "./sidebar.js";
import { loaderOf } from "./views.js";

export function Frame() {
  // Started before the view renders, so that its first request has the URL's namespace.
  const stopNamespaces = useMemo(followNamespaces, []);
  useEffect(() => stopNamespaces, []);
  useLayoutEffect(followKinds, []);
  useLayoutEffect(listenToKeys, []);
  // Views look kinds up while they render.
  useKinds();
  const { path, segments } = useLocation();
  const lost = useStore(disconnected);
  const main = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    if (!main.current?.contains(document.activeElement)) main.current?.focus();
    main.current?.scrollTo(0, 0);
  }, [path]);
  const load = loaderOf(segments);
  const view = load
    ? html`<${Lazy} key=${segments[0] ?? "/"} load=${load} />`
    : html`<${Failed} error=${{ code: 404, message: `There is no page at ${path}.` }}><a href="/">Go to the overview</a><//>`;
  const banner = html`<div class="connection" role="alert">
    <span class="spinner" /><span><strong>Disconnected.</strong> Showing the last known state; reconnecting…</span>
  </div>`;
  return html`<div class="frame">
    <${Button} class="skip" onClick=${() => main.current?.focus()}>Skip to content<//>
    <${Sidebar} />
    <div class="frame-body">
      <${TopBar} />
      ${lost && banner}
      <main class=${lost ? "view stale" : "view"} tabindex="-1" ref=${main}>${view}</main>
    </div>
    <${Toasts} />
  </div>`;
}

function TopBar() {
  const namespace = useNamespace();
  const { user } = useSession();
  const [first, kind] = useLocation().segments;
  const dark = useTheme() === "dark";
  const picked = namespace || "All namespaces";
  const items = [
    { label: "Keyboard shortcuts", icon: "keyboard", onSelect: openHelp },
    { label: "Sign out", icon: "log-out", onSelect: signOut },
  ];
  return html`<header class="topbar">
    <${Button} class="narrow-only" variant="ghost" icon="menu" label="Navigation" onClick=${openDrawer} />
    <${Button} class="topbar-namespace" icon="folder" label="Namespace: ${picked}" aria-haspopup="dialog" onClick=${openNamespaces}>
      <span class="truncate spacer">${picked}</span><${Icon} name="chevron-down" size=${14} />
    <//>
    <${Button} class="topbar-search" icon="search" label="Go to" aria-haspopup="dialog" onClick=${openPalette}>
      <span class="truncate spacer">Go to a kind or object…</span><kbd>${PALETTE_KEY}</kbd>
    <//>
    <span class="spacer" />
    <${Button} icon="plus" href=${withQuery("/create", { namespace, kind: first === "resources" ? kind : "" })}>
      <span class="truncate">Create</span>
    <//>
    <${Button} variant="ghost" icon=${dark ? "sun" : "moon"} label=${dark ? "Light theme" : "Dark theme"} onClick=${toggleTheme} />
    <${Menu} variant="ghost" icon="user" label=${user || "Account"} items=${items} />
  </header>`;
}

function openDrawer() {
  openDialog((close) => {
    /** @param {{target: Element}} event */
    const onClick = ({ target }) => (target.matches("dialog") || target.closest("[aria-current=page]")) && close();
    return html`<${Modal} class="drawer" label="Navigation" onClose=${close} onClick=${onClick}><${Sidebar} /><//>`;
  });
}
