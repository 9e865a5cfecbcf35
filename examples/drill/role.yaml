# The permission to inject faults. Whoever has it can stop any machine's components for ten minutes at a time.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: trireme-drill-faults
rules:
  - apiGroups: [drill.trireme.dev]
    resources: [topology]
    verbs: [list]
  - apiGroups: [drill.trireme.dev]
    resources: [reservations]
    verbs: [update, delete]
  - apiGroups: [drill.trireme.dev]
    resources: [faults]
    verbs: [create, get, delete]
