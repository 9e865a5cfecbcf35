// Loads a component when it is first shown, and keeps its failure from taking the page down.
import { request } from "../core/api.js";
import { currentLocation } from "../core/router.js";
import { html, useErrorBoundary, useLayoutEffect, useState } from "../core/view.js";
import { Button } from "./controls.js";
import { confirm } from "./dialog.js";
import { Empty, Failed, Loading } from "./states.js";
import { toast } from "./toast.js";

/** @typedef {() => Promise<unknown>} Loader */

const NOT_LOADED = "A part of the page did not load";

/** @type {WeakMap<Loader, {component?: unknown, error?: Error}>} */
const loaded = new WeakMap();

/** @param {{load: Loader, quiet?: boolean}} props Others go to the component. `quiet` is for a small part. */
export function Lazy({ load, quiet, ...props }) {
  const [, setSettled] = useState({});
  const [crash, retry] = useErrorBoundary((error) => reportError(error));
  useLayoutEffect(() => {
    if (loaded.get(load)?.component) return;
    load()
      .then(
        (component) => loaded.set(load, { component }),
        (error) => loaded.set(load, { error }),
      )
      .then(() => setSettled({}));
  }, [load]);
  // One component shows many URLs, and the data that made it crash belongs to one.
  useLayoutEffect(() => (crash ? currentLocation.listen(retry) : undefined), [crash]);
  const { component, error } = loaded.get(load) ?? {};
  if (error) {
    const button = html`<${Button} icon="refresh-cw" onClick=${reload}>Reload<//>`;
    return quiet
      ? html`<div class="row" role="alert"><span class="muted" title=${error.message}>${NOT_LOADED}</span>${button}</div>`
      : html`<${Empty} icon="unplug" role="alert" title=${NOT_LOADED}><p>${error.message}</p>${button}<//>`;
  }
  if (crash) return html`<${Failed} error=${crash} onRetry=${retry} />`;
  return component ? html`<${component} ...${props} />` : !quiet && html`<${Loading} />`;
}

/**
 * Reports a failed import that has no place in the view.
 * @param {Error} error
 */
export async function offerReload({ message }) {
  if (await confirm({ title: NOT_LOADED, message, action: "Reload" })) reload();
}

/**
 * Browsers remember a failed import until the page is loaded again. Without the server, that would replace the last
 * known state with the browser's error page.
 */
function reload() {
  request("/gateway/info").then(
    () => location.reload(),
    (error) => toast(error.message, "warn"),
  );
}
