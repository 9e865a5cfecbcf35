# Closes the Pods of web.yaml: only Pods with the label role=frontend may connect, and they themselves reach only DNS.
#   kubectl apply -f examples/web.yaml -f examples/network-policy.yaml
#   kubectl run client --image=trireme.local/demo:1 --command -- sleep 1000
#   kubectl exec client -- nc -w 2 web 80              # times out
#   kubectl label pod client role=frontend
#   kubectl exec client -- wget -q -O - web/motto
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: web
  labels: {app: web}
spec:
  podSelector:
    matchLabels: {app: web}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {role: frontend}
      ports:
        - port: http
  egress:
    - to:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: kube-system}
          podSelector:
            matchLabels: {k8s-app: kube-dns}
      ports:
        - {protocol: UDP, port: 53}
        - {protocol: TCP, port: 53}
