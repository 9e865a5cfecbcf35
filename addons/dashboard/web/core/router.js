// The URL as state: every view, tab, search and sort order has one.
import { createStore, useStore } from "./store.js";
import { useLayoutEffect } from "./view.js";

export const currentLocation = createStore(parse(new URL(location.href)));
/** @type {Set<{question: string}>} */
const guards = new Set();

export function useLocation() {
  return useStore(currentLocation);
}

/**
 * @param {string} url
 * @param {{replace?: boolean}} [options]
 */
export function navigate(url, { replace = false } = {}) {
  const next = new URL(url, location.href);
  if (next.href === location.href || !mayLeave(next)) return;
  if (replace) history.replaceState(null, "", next);
  else history.pushState(null, "", next);
  currentLocation.set(parse(next));
}

/**
 * Changes query parameters without a new entry in the history; null removes one.
 * @param {Record<string, string | null | undefined>} changes
 */
export function setQuery(changes, { replace = true } = {}) {
  const url = new URL(location.href);
  for (const [name, value] of Object.entries(changes)) {
    if (typeof value === "string") url.searchParams.set(name, value);
    else url.searchParams.delete(name);
  }
  navigate(url.href, { replace });
}

/**
 * @param {string} name
 * @returns {[string, (value: string | null) => void]}
 */
export function useQuery(name, fallback = "") {
  const value = useLocation().query.get(name) ?? fallback;
  return [value, (next) => setQuery({ [name]: next === fallback ? null : next })];
}

/**
 * Asks before the user leaves the view or tab, until the returned function is called.
 * @param {string} question
 */
export function guardLeaving(question) {
  const guard = { question };
  guards.add(guard);
  return () => void guards.delete(guard);
}

/**
 * @param {boolean} active
 * @param {string} question
 */
export function useLeaveGuard(active, question) {
  useLayoutEffect(() => (active ? guardLeaving(question) : undefined), [active, question]);
}

/** Takes over the page's own links and the browser's history. */
export function startRouter() {
  addEventListener("popstate", () => {
    const next = new URL(location.href);
    if (mayLeave(next)) currentLocation.set(parse(next));
    else history.pushState(null, "", currentLocation.get().url);
  });
  addEventListener("beforeunload", (event) => {
    if (guards.size) event.preventDefault();
  });
  addEventListener("click", (event) => {
    if (event.defaultPrevented || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
    const link = event.target instanceof Element ? event.target.closest("a:not([target], [download])") : null;
    const href = link?.getAttribute("href");
    if (!href || !/^(\?|\/(?!\/))/.test(href)) return;
    event.preventDefault();
    navigate(href);
  });
}

/** @param {URL} next */
function mayLeave(next) {
  const { path, query } = currentLocation.get();
  const stays = next.pathname === path && next.searchParams.get("tab") === query.get("tab");
  return stays || [...guards].every(({ question }) => window.confirm(question));
}

/** @param {URL} url */
function parse({ pathname: path, search, searchParams: query }) {
  return { url: path + search, path, query, segments: path.split("/").filter(Boolean).map(decode) };
}

/** @param {string} segment */
function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}
