// Summaries of RBAC's roles and bindings.
import { selectorText } from "../../core/selectors.js";
import { code, lines, reference } from "../values.js";

/** @import {Describe} from "./generic.js" */

/** @type {Describe} */
export function role({ rules, aggregationRule }) {
  return {
    facts: [["Aggregates", lines(aggregationRule?.clusterRoleSelectors, (it) => code(selectorText(it)))]],
    tables: [
      {
        title: "Rules",
        rows: rules,
        columns: {
          "API groups": (it) => lines(it.apiGroups, (group) => group || "core"),
          Resources: (it) => lines(it.resources ?? it.nonResourceURLs),
          Names: (it) => lines(it.resourceNames),
          Verbs: (it) => it.verbs.join(", "),
        },
      },
    ],
  };
}

/** @type {Describe} */
export function binding({ metadata: { namespace }, roleRef, subjects }) {
  return {
    facts: [["Grants", reference(roleRef, namespace)]],
    tables: [
      {
        title: "Subjects",
        rows: subjects,
        columns: { Subject: (it) => reference(it, namespace), Namespace: (it) => it.namespace },
      },
    ],
  };
}
