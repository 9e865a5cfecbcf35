// Loads a component when it is first shown, and keeps its failure from taking the page down.
import { html, useErrorBoundary, useLayoutEffect, useState } from "../core/view.js";
import { Failed, Loading } from "./states.js";

/** @typedef {() => Promise<unknown>} Loader */

/** @type {WeakMap<Loader, {component?: unknown, error?: Error}>} */
const loaded = new WeakMap();

/** @param {{load: Loader, quiet?: boolean}} props Others go to the component. `quiet` shows no spinner. */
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
  const { component, error } = loaded.get(load) ?? {};
  // Browsers remember a failed import until the page is loaded again.
  if (error) return html`<${Failed} error=${error} onRetry=${() => location.reload()} />`;
  if (crash) return html`<${Failed} error=${crash} onRetry=${retry} />`;
  return component ? html`<${component} ...${props} />` : !quiet && html`<${Loading} />`;
}
