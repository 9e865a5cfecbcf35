name: default
steps:
  - {fault: kill, target: store-leader, optional: true}
  - {fault: cut, target: store-leader, optional: true}
  - {fault: one-way-cut, target: store-leader, optional: true}
  - {fault: kill, target: scheduler, optional: true}
  - {fault: freeze, target: controllers, duration: 6s, optional: true}
  - {fault: cut, target: address, optional: true}
  - {fault: rolling-restart, target: masters, optional: true}
  # Long enough for the profile `fast` to replace the Pod of a StatefulSet.
  - {fault: cut, target: node, duration: 15s, optional: true}
