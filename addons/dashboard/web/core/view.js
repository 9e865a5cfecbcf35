// The view library: Preact with htm's templates, which insert every value as text.
import htm from "../vendor/htm/htm.js";
import { h } from "../vendor/preact/preact.js";

export {
  useCallback,
  useEffect,
  useErrorBoundary,
  useId,
  useLayoutEffect,
  useMemo,
  useReducer,
  useRef,
  useState,
} from "../vendor/preact/hooks.js";
export { Fragment, render } from "../vendor/preact/preact.js";

/** @typedef {import("../vendor/preact/preact.js").ComponentChildren} View */

/** @type {(strings: TemplateStringsArray, ...values: unknown[]) => View} */
export const html = htm.bind(h);

/** @type {Map<string, Promise<unknown>>} */
const stylesheets = new Map();

/**
 * Loads a stylesheet once. A module awaits it at its top, so that its view never shows unstyled.
 * @param {URL} url
 */
export function stylesheet({ href }) {
  const loading =
    stylesheets.get(href) ??
    new Promise((resolve, reject) => {
      const link = Object.assign(document.createElement("link"), { rel: "stylesheet", href });
      link.onload = resolve;
      link.onerror = () => reject(new Error(`Failed to fetch ${href}`));
      document.head.append(link);
    });
  stylesheets.set(href, loading);
  return loading;
}
