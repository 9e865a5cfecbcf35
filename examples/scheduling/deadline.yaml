# A Job that takes a minute and should end within ten. In a full cluster, it starts before less urgent ones.
#
#   kubectl apply -f examples/scheduling/deadline.yaml
#   kubectl events --for job/report
apiVersion: batch/v1
kind: Job
metadata:
  name: report
  annotations:
    # Counted from the Job's creation; or a time, such as 2030-01-02T06:00:00Z.
    scheduling.trireme.dev/deadline: 10m
    scheduling.trireme.dev/expected-duration: 1m
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: report
          image: trireme.local/demo:1
          command: [sleep, "55"]
          resources:
            requests: {cpu: 100m}
