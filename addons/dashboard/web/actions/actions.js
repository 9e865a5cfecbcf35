// The buttons of an object, for its page and the map's panel. An action is one file, loaded on use, and one row here.
import { useCan } from "../core/access.js";
import { withQuery } from "../core/api.js";
import { objectUrl } from "../core/kinds.js";
import { html, useState } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { offerReload } from "../ui/lazy.js";

/** @import {Attributes} from "../core/access.js" */
/** @import {DialogProps, Target} from "./target.js" */
/**
 * @typedef {object} Action
 * @property {string} label
 * @property {string} icon
 * @property {string} verb
 * @property {string} [subresource]
 * @property {(target: Target) => Attributes} [alsoNeeds] A right on other objects.
 * @property {(target: Target) => boolean} [applies]
 * @property {(target: Target) => string} [link]
 * @property {() => Promise<(props: DialogProps) => import("../core/view.js").View>} [dialog]
 */

/** @param {Target} target */
const rollsOut = ({ kind }) => ["deployments.apps", "statefulsets.apps", "daemonsets.apps"].includes(kind.id);

/** @type {Action[]} */
const ACTIONS = [
  {
    label: "Scale",
    icon: "scaling",
    verb: "patch",
    subresource: "scale",
    applies: ({ kind }) => kind.subresources.includes("scale"),
    dialog: async () => (await import("./scale.js")).Scale,
  },
  {
    label: "Restart",
    icon: "rotate-cw",
    verb: "patch",
    applies: rollsOut,
    dialog: async () => (await import("./restart.js")).Restart,
  },
  {
    label: "Roll back",
    icon: "undo-2",
    verb: "patch",
    applies: rollsOut,
    alsoNeeds: ({ kind, object }) => ({
      verb: "list",
      group: "apps",
      resource: kind.kind === "Deployment" ? "replicasets" : "controllerrevisions",
      namespace: object.metadata.namespace,
    }),
    dialog: async () => (await import("./rollback.js")).RollBack,
  },
  {
    label: "Cordon",
    icon: "ban",
    verb: "patch",
    applies: ({ kind, object }) => kind.id === "nodes" && !object.spec?.unschedulable,
    dialog: async () => (await import("./cordon.js")).Cordon,
  },
  {
    label: "Uncordon",
    icon: "circle-check",
    verb: "patch",
    applies: ({ kind, object }) => kind.id === "nodes" && object.spec?.unschedulable,
    dialog: async () => (await import("./cordon.js")).Cordon,
  },
  {
    label: "Drain",
    icon: "arrow-down",
    verb: "patch",
    applies: ({ kind }) => kind.id === "nodes",
    alsoNeeds: () => ({ verb: "create", resource: "pods", subresource: "eviction" }),
    dialog: async () => (await import("./drain.js")).Drain,
  },
  {
    label: "Edit",
    icon: "pencil",
    verb: "update",
    link: ({ kind, object: { metadata } }) =>
      withQuery(objectUrl(kind, metadata.namespace, metadata.name, "yaml"), { edit: true }),
  },
  { label: "Delete", icon: "trash-2", verb: "delete", dialog: async () => (await import("./delete.js")).Delete },
];

/** @param {Target & {compact?: boolean}} props */
export function ObjectActions({ kind, object, compact }) {
  const target = { kind, object: { ...object, apiVersion: kind.apiVersion, kind: kind.kind } };
  const actions = ACTIONS.filter(({ verb, applies }) => kind.verbs.includes(verb) && (!applies || applies(target)));
  // In a page's header, the buttons wrap together with their neighbours.
  return html`<div class="row" role="group" aria-label="Actions" style=${compact ? {} : { display: "contents" }}>
    ${actions.map((action) => html`<${ActionButton} action=${action} target=${target} small=${compact} />`)}
  </div>`;
}

/** @param {{action: Action, target: Target, small?: boolean}} props */
function ActionButton({ action: { label, icon, verb, subresource, alsoNeeds, link, dialog }, target, small }) {
  const { kind, object } = target;
  const { name } = object.metadata;
  // The API server authorizes a request for a Namespace within that namespace.
  const namespace = kind.id === "namespaces" ? name : object.metadata.namespace;
  const own = { verb, group: kind.group, resource: kind.plural, subresource, namespace, name };
  const rights = [own, alsoNeeds?.(target) ?? own];
  const allowed = [useCan(rights[0]), useCan(rights[1])];
  const missing = rights[allowed.indexOf(false)];
  const title =
    missing && `You may not ${missing.verb} ${[missing.resource, missing.subresource].filter(Boolean).join("/")}`;
  const [loading, setLoading] = useState(false);
  const open = () => {
    if (loading || !dialog) return;
    const { pathname } = location;
    setLoading(true);
    dialog()
      .then(
        (Content) =>
          location.pathname === pathname && openDialog((close) => html`<${Content} ...${target} onClose=${close} />`),
      )
      .catch(offerReload)
      .finally(() => setLoading(false));
  };
  return html`<${Button} icon=${icon} small=${small} title=${title} disabled=${!allowed.every(Boolean)}
    href=${link?.(target)} onClick=${open}>${label}<//>`;
}
