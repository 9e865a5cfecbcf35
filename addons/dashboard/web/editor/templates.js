// Starting points for new objects.

/** @type {(text: string, spaces: number) => string} */
const indented = (text, spaces) => text.replace(/^/gm, " ".repeat(spaces));

const SERVER = `spec:
  containers:
  - name: main
    image: nginx:stable
    ports:
    - containerPort: 80
    resources:
      requests:
        cpu: 100m
        memory: 64Mi`;

const PODS = `  selector:
    matchLabels:
      app: example
  template:
    metadata:
      labels:
        app: example
${indented(SERVER, 4)}`;

const JOB = `spec:
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: main
        image: busybox:stable
        command: [echo, hello]`;

const INGRESS = `spec:
  rules:
  - host: example.com
    http:
      paths:
      - path: /
        pathType: Prefix
        backend:
          service:
            name: example
            port:
              number: 80`;

const POLICY = `spec:
  podSelector:
    matchLabels:
      app: example
  ingress:
  - from:
    - podSelector: {}`;

/** The fields after `metadata`, by the kind's id. */
export const TEMPLATES = new Map([
  ["deployments.apps", `spec:\n  replicas: 2\n${PODS}`],
  ["statefulsets.apps", `spec:\n  replicas: 2\n  serviceName: example\n${PODS}`],
  ["daemonsets.apps", `spec:\n${PODS}`],
  ["pods", SERVER],
  ["jobs.batch", JOB],
  ["cronjobs.batch", `spec:\n  schedule: "0 * * * *"\n  jobTemplate:\n${indented(JOB, 4)}`],
  ["services", "spec:\n  selector:\n    app: example\n  ports:\n  - port: 80"],
  ["ingresses.networking.k8s.io", INGRESS],
  ["networkpolicies.networking.k8s.io", POLICY],
  ["configmaps", "data:\n  key: value"],
  ["secrets", "stringData:\n  key: value"],
  ["persistentvolumeclaims", "spec:\n  accessModes: [ReadWriteOnce]\n  resources:\n    requests:\n      storage: 1Gi"],
  ["namespaces", ""],
]);

/** @param {import("../core/kinds.js").Kind} kind */
export function templateOf({ id, apiVersion, kind }) {
  const fields = TEMPLATES.get(id);
  return `apiVersion: ${apiVersion}\nkind: ${kind}\nmetadata:\n  name: example\n${fields ? `${fields}\n` : ""}`;
}
