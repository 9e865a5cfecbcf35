# trireme drill examples/drill/scenario.yaml --report drill.html
name: zone-outage
steps:
  - {fault: kill, target: store-leader}
  - {fault: freeze, target: store-follower, duration: 5s}
  # All hosts of one zone, which the seed chooses. Skipped where there are no zones or no cuts.
  - {fault: cut, target: zone, duration: 15s, optional: true}
  - {fault: rolling-restart, target: nodes, optional: true}
