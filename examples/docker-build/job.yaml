# A Job whose image comes from `docker build`, without a registry.
#   trireme dev --runtime docker --nodes 1 --data-dir /tmp/t
#   docker --host unix:///tmp/t/node-1/engine.sock build --tag hello:1 examples/docker-build
#   kubectl apply -f examples/docker-build/job.yaml
#   kubectl logs job/hello
apiVersion: batch/v1
kind: Job
metadata:
  name: hello
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
        # The tag `latest` would need `imagePullPolicy: IfNotPresent`.
        - name: hello
          image: hello:1
