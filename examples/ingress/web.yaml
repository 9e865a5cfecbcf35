# Routes web.example.com to the Service of examples/web.yaml.
#   kubectl apply -f examples/web.yaml -f examples/ingress/
#   kubectl get ingress web
#   curl -H 'Host: web.example.com' http://ADDRESS/motto
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  ingressClassName: traefik
  tls:
    # Until this Secret exists, HTTPS has a self-signed certificate.
    - {hosts: [web.example.com], secretName: web-tls}
  rules:
    - host: web.example.com
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: web, port: {name: http}}
