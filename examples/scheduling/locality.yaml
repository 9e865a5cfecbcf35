# Runs on the node that stores a data set, and waits up to 30 seconds if that node is full.
#   kubectl annotate node node-1 scheduling.trireme.dev/data-sets=images
#   kubectl apply -f examples/scheduling/locality.yaml
#   kubectl get pod reader -o wide
apiVersion: v1
kind: Pod
metadata:
  name: reader
  annotations:
    scheduling.trireme.dev/data-sets: images=100Gi
    scheduling.trireme.dev/locality-wait: 30s
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: trireme.local/demo:1
      command: [sleep, "1000"]
