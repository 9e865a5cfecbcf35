# A Pod that fits no node.
#   trireme why -f examples/scheduling/too-large.yaml
apiVersion: v1
kind: Pod
metadata:
  name: too-large
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: trireme.local/demo:1
      command: [sleep, "1000"]
      resources:
        requests: {cpu: "900"}
  nodeSelector: {disk: tape}
