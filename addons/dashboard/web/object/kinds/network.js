// Summaries of Services, Ingresses and NetworkPolicies.
import { selectorText } from "../../core/selectors.js";
import { code, lines, link, reference } from "../values.js";

/** @import {Json} from "../../core/api.js" */
/** @import {Describe} from "./generic.js" */

/** @type {Describe} */
export function service({ metadata, spec, status }) {
  const labelSelector = selectorText(spec.selector);
  const slices = {
    id: "endpointslices.discovery.k8s.io",
    labelSelector: `kubernetes.io/service-name=${metadata.name}`,
  };
  return {
    related: labelSelector ? [{ id: "pods", labelSelector }, slices] : [slices],
    facts: [
      ["Type", spec.type],
      ["DNS name", code(`${metadata.name}.${metadata.namespace}.svc`)],
      ["Cluster IP", lines(spec.clusterIPs, code)],
      ["External name", code(spec.externalName)],
      ["External IPs", lines(spec.externalIPs, code)],
      ["Load balancer", addresses(status)],
      ["Selector", code(labelSelector)],
      ["Session affinity", spec.sessionAffinity],
      ["External traffic", spec.externalTrafficPolicy],
    ],
    tables: [
      {
        title: "Ports",
        rows: spec.ports,
        columns: {
          Port: (it) => `${it.port}/${it.protocol}`,
          Name: (it) => it.name,
          "Target port": (it) => it.targetPort,
          "Node port": (it) => it.nodePort,
        },
      },
    ],
  };
}

/** @type {Describe} */
export function endpointSlice({ metadata, addressType, ports, endpoints }) {
  return {
    facts: [
      ["Address type", addressType],
      ["Ports", lines(ports, portText)],
    ],
    tables: [
      {
        title: "Endpoints",
        rows: endpoints,
        columns: {
          Address: (it) => lines(it.addresses, code),
          Ready: (it) => (it.conditions?.ready === false ? "No" : "Yes"),
          Target: (it) => reference(it.targetRef, metadata.namespace),
          Node: (it) => link("nodes", "", it.nodeName),
        },
      },
    ],
  };
}

/** @type {Describe} */
export function ingress({ metadata: { namespace }, spec, status }) {
  /** @param {Json} to */
  const backend = (to) =>
    to?.service
      ? [link("services", namespace, to.service.name), `:${to.service.port?.number ?? to.service.port?.name}`]
      : reference(to?.resource, namespace);
  const rows = spec.rules?.flatMap((/** @type {Json} */ { host = "*", http }) =>
    (http?.paths ?? [{}]).map((/** @type {Json} */ path) => ({ host, ...path })),
  );
  return {
    facts: [
      ["Class", link("ingressclasses.networking.k8s.io", "", spec.ingressClassName)],
      ["Address", addresses(status) ?? "None yet"],
      ["Default backend", backend(spec.defaultBackend)],
      [
        "TLS",
        lines(spec.tls, (it) => [link("secrets", namespace, it.secretName), ` for ${it.hosts?.join(", ") ?? "*"}`]),
      ],
    ],
    tables: [
      {
        title: "Rules",
        rows,
        columns: {
          Host: (it) => it.host,
          Path: (it) => code(it.path),
          Match: (it) => it.pathType,
          Backend: (it) => backend(it.backend),
        },
      },
    ],
  };
}

/** @type {Describe} */
export function policy({ spec }) {
  const labelSelector = selectorText(spec.podSelector);
  /** @type {string[]} */
  const directions = spec.policyTypes ?? [];
  return {
    related: [{ id: "pods", labelSelector }],
    facts: [
      ["Applies to", code(labelSelector) || "All Pods in the namespace"],
      ["Restricts", directions.join(", ")],
    ],
    tables: directions.map((direction) => ({
      title: `Allowed ${direction.toLowerCase()}`,
      rows: spec[direction.toLowerCase()],
      empty: "This policy allows none.",
      columns: {
        Peers: ({ from, to = from }) => (to?.length ? lines(to, peerText) : "Any"),
        Ports: ({ ports }) => (ports?.length ? lines(ports, portText) : "Any"),
      },
    })),
  };
}

/** @param {Json} peer */
function peerText({ ipBlock, podSelector, namespaceSelector }) {
  if (ipBlock) return ipBlock.except?.length ? `${ipBlock.cidr} except ${ipBlock.except.join(", ")}` : ipBlock.cidr;
  const [pods, namespaces] = [podSelector, namespaceSelector].map(selectorText);
  const elsewhere = namespaces ? `namespaces with ${namespaces}` : "all namespaces";
  return `${pods ? `Pods with ${pods}` : "All Pods"} in ${namespaceSelector ? elsewhere : "this namespace"}`;
}

/** @param {Json} entry */
function portText({ port = "any", endPort, protocol }) {
  return `${port}${endPort ? `–${endPort}` : ""}/${protocol}`;
}

/** @param {Json} status */
function addresses(status) {
  return lines(status.loadBalancer?.ingress, ({ ip, hostname }) => code(ip ?? hostname));
}
