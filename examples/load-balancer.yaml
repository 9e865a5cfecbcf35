# An address outside the cluster for the application of web.yaml. On `trireme dev` it is reachable from the host.
#   kubectl apply -f examples/web.yaml -f examples/load-balancer.yaml
#   kubectl get service web-public
#   curl http://EXTERNAL-IP/hostname
#   kubectl events --for service/web-public     # the node that announces the address
apiVersion: v1
kind: Service
metadata:
  name: web-public
  labels: {app: web}
spec:
  type: LoadBalancer
  selector: {app: web}
  ports:
    - {name: http, port: 80, targetPort: http}
