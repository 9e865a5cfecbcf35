// The command palette and the namespace picker.
import { withQuery } from "../core/api.js";
import { listUrl, objectUrl, useKinds } from "../core/kinds.js";
import { useMetadata } from "../core/metadata.js";
import { listedNamespaces, pickNamespace, useNamespace, useNamespaces } from "../core/namespaces.js";
import { navigate } from "../core/router.js";
import { toggleTheme } from "../core/theme.js";
import { html, useState } from "../core/view.js";
import { openDialog } from "../ui/dialog.js";
import { matching, Picker } from "../ui/picker.js";
import { sectionsOf } from "./sections.js";
import { VIEWS } from "./views.js";

/** Kinds whose objects the palette finds by name. */
const SEARCHED = [
  "deployments.apps",
  "statefulsets.apps",
  "daemonsets.apps",
  "cronjobs.batch",
  "services",
  "nodes",
  "pods",
];
/** An RFC 1123 label. */
const NAMESPACE_NAME = /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/;

export function openPalette() {
  openDialog((close) => html`<${Palette} onClose=${close} />`);
}

export function openNamespaces() {
  openDialog((close) => html`<${Namespaces} onClose=${close} />`);
}

/** @param {{onClose: () => void}} props */
function Palette({ onClose }) {
  const [text, setText] = useState("");
  const namespace = useNamespace();
  const all = useKinds();
  const searched = text ? SEARCHED.flatMap((id) => all.filter((kind) => kind.id === id)) : [];
  const to = (/** @type {string} */ url) => () => navigate(withQuery(url, { namespace }));
  const views = VIEWS.map(({ label, icon = "arrow-right", path }) => ({ label, icon, onSelect: to(path) }));
  const kinds = sectionsOf(all).flatMap((section) =>
    section.kinds.map((kind) => ({
      label: kind.title,
      icon: section.icon,
      hint: kind.apiVersion,
      aliases: [...kind.shortNames, kind.id, kind.kind.toLowerCase()],
      onSelect: to(listUrl(kind)),
    })),
  );
  const objects = useMetadata(searched, namespace).map(({ kind, metadata }) => ({
    label: metadata.name,
    icon: "box",
    hint: kind.namespaced ? `${kind.kind} in ${metadata.namespace}` : kind.kind,
    onSelect: () => navigate(objectUrl(kind, metadata.namespace, metadata.name)),
  }));
  const theme = { label: "Switch theme", icon: "moon", hint: "light or dark", onSelect: toggleTheme };
  const entries = matching([...views, ...kinds, theme, ...objects], text);
  if (text)
    entries.push({ label: `Search Pods for “${text}”`, icon: "search", onSelect: to(listUrl("pods", { q: text })) });
  return html`<${Picker} label="Go to" placeholder="A view, a kind, or the name of an object" text=${text}
    onText=${setText} entries=${entries} onClose=${onClose} />`;
}

/** @param {{onClose: () => void}} props */
function Namespaces({ onClose }) {
  const [text, setText] = useState("");
  const current = useNamespace();
  const names = useNamespaces();
  const listed = listedNamespaces.get();
  /** @param {string} name */
  const entry = (name) => ({
    label: name || "All namespaces",
    icon: name === current ? "check" : "folder",
    onSelect: () => pickNamespace(name),
  });
  const entries = matching(["", ...names].map(entry), text);
  const typed = text.trim();
  if (!listed && NAMESPACE_NAME.test(typed) && !names.includes(typed)) entries.push(entry(typed));
  return html`<${Picker} label="Namespace" placeholder="Namespace" text=${text} onText=${setText} entries=${entries}
    note=${listed ? undefined : "The namespaces cannot be listed. Type the name of one."} onClose=${onClose} />`;
}
