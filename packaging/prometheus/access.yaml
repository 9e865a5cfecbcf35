# A ServiceAccount that may read the metrics of all components, with a token for a Prometheus outside the cluster.
apiVersion: v1
kind: ServiceAccount
metadata: {name: trireme-prometheus, namespace: kube-system}
---
apiVersion: v1
kind: Secret
metadata:
  name: trireme-prometheus
  namespace: kube-system
  annotations: {kubernetes.io/service-account.name: trireme-prometheus}
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: trireme-prometheus}
rules:
  - {nonResourceURLs: [/metrics, /metrics/slis], verbs: [get]}
  - {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: trireme-prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: trireme-prometheus}
subjects: [{kind: ServiceAccount, name: trireme-prometheus, namespace: kube-system}]
