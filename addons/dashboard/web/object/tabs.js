// The table of an object's tabs. Each component takes `{kind, object}`.
import { podSelector } from "../core/selectors.js";

/** @import {KubeObject} from "../core/api.js" */

/** @param {KubeObject} object */
const isPod = ({ apiVersion, kind }) => apiVersion === "v1" && kind === "Pod";

/** @type {{id: string, label: string, applies?: (object: KubeObject) => boolean, load: () => Promise<unknown>}[]} */
export const TABS = [
  { id: "summary", label: "Summary", load: () => import("./summary.js").then((m) => m.Summary) },
  { id: "yaml", label: "YAML", load: () => import("../editor/yaml.js").then((m) => m.YamlTab) },
  {
    id: "logs",
    label: "Logs",
    applies: (object) => isPod(object) || Boolean(podSelector(object)),
    load: () => import("../logs/logs.js").then((m) => m.LogsTab),
  },
  {
    id: "terminal",
    label: "Terminal",
    applies: isPod,
    load: () => import("../terminal/terminal.js").then((m) => m.TerminalTab),
  },
  { id: "history", label: "History", load: () => import("../history/history.js").then((m) => m.HistoryTab) },
];
