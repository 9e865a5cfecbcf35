// A card whose source may be loading, forbidden or failing.
import { html } from "../core/view.js";
import { Icon } from "../ui/icon.js";
import { Card } from "../ui/layout.js";
import { Loading } from "../ui/states.js";

/** @import {View} from "../core/view.js" */

/**
 * @template Data
 * @param {{title: string, source: import("./model.js").Source<Data>, permission?: string, actions?: View,
 *   content: (data: Data) => View}} props `permission` completes "You need the permission to".
 */
export function SourceCard({ title, source: { data, error }, permission, actions, content }) {
  const causes = new Map([
    [403, `You need the permission to ${permission}.`],
    [404, "This cluster doesn't report it. Masters of trireme dev, init and join do, from this version on."],
  ]);
  const cause = causes.get(error?.code ?? 0) ?? `${data ? "Last known state" : "Unknown"}: ${error?.message}`;
  const note = html`<p class="overview-note" title=${error?.message}>
    <${Icon} name=${error?.code === 403 ? "lock" : "info"} />${cause}
  </p>`;
  return html`<${Card} title=${title} actions=${data && actions} flush>
    ${error && note}${data && content(data)}${!data && !error && html`<${Loading} />`}
  <//>`;
}
