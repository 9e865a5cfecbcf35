name: default
steps:
  - {fault: kill, target: store-leader, duration: 2s, optional: true}
  - {fault: cut, target: store-leader, optional: true}
  - {fault: one-way-cut, target: store-leader, optional: true}
  # A holder whose port still accepts connections keeps its Lease for up to 6 s.
  - {fault: freeze, target: scheduler, duration: 8s, optional: true}
  - {fault: cut, target: address, duration: 2s, optional: true}
  - {fault: rolling-restart, target: masters, optional: true}
  # Long enough for the profile `fast` to replace the Pod of a StatefulSet.
  - {fault: cut, target: node, duration: 15s, optional: true}
