name: comparison
steps:
  - {fault: kill, target: store-leader, duration: 5s}
  - {fault: freeze, target: store-leader, duration: 6s}
  - {fault: kill, target: scheduler, duration: 5s}
  - {fault: kill, target: controllers, duration: 5s}
