// The table of views, by the first segment of the URL.

/** @import {Loader} from "../ui/lazy.js" */

/**
 * A view with an icon is in the navigation.
 * @type {{path: string, label: string, icon?: string, load: Loader}[]}
 */
export const VIEWS = [
  {
    path: "/",
    label: "Overview",
    icon: "layout-dashboard",
    load: () => import("../overview/overview.js").then((m) => m.Overview),
  },
  { path: "/map", label: "Map", icon: "waypoints", load: () => import("../map/map.js").then((m) => m.MapView) },
  { path: "/drill", label: "Drill", icon: "zap", load: () => import("../drill/drill.js").then((m) => m.Drill) },
  { path: "/create", label: "Create", load: () => import("../editor/create.js").then((m) => m.Create) },
  { path: "/resources", label: "All kinds", load: () => import("./resources.js").then((m) => m.Resources) },
];

/** @param {string[]} segments */
export function loaderOf([first = ""]) {
  return VIEWS.find(({ path }) => path === `/${first}`)?.load;
}
