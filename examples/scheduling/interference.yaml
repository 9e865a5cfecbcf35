# A server that avoids busy CPUs, and a batch Pod that says that it keeps them busy. They get different nodes.
apiVersion: v1
kind: Pod
metadata:
  name: server
  annotations:
    scheduling.trireme.dev/sensitive-to: cpu
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - {name: main, image: "trireme.local/demo:1", command: [sleep, "3600"]}
---
apiVersion: v1
kind: Pod
metadata:
  name: batch
  annotations:
    scheduling.trireme.dev/noisy: cpu,io
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - {name: main, image: "trireme.local/demo:1", command: [sleep, "3600"]}
