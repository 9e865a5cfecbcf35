# A Job whose three Pods start together or not at all.
#
#   kubectl apply -f examples/scheduling/gang.yaml
#   kubectl get podgroup training
apiVersion: scheduling.k8s.io/v1beta1
kind: PodGroup
metadata:
  name: training
spec:
  schedulingPolicy:
    gang: {minCount: 3}
  # Preemption takes all of its Pods or none.
  disruptionMode: {all: {}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: training
spec:
  parallelism: 3
  completions: 3
  template:
    spec:
      schedulingGroup: {podGroupName: training}
      restartPolicy: Never
      containers:
        - name: worker
          image: trireme.local/demo:1
          command: [sleep, "30"]
          resources:
            requests: {cpu: 100m}
