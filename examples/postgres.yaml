# A database on a volume: PostgreSQL, whose data outlives its Pod. Other Pods reach it at postgres:5432.
# Nodes of `trireme dev` reach no registry, so there, first: trireme image pull postgres:15 --data-dir DIR
#   kubectl create secret generic postgres --from-literal=password="$(openssl rand -hex 16)"
#   kubectl apply -f examples/postgres.yaml
#   kubectl rollout status statefulset/postgres
#   kubectl exec -it postgres-0 -- psql -h localhost
# The volume is a directory on the Pod's node. It stays until `kubectl delete pvc data-postgres-0`.
apiVersion: v1
kind: Service
metadata:
  name: postgres
  labels: {app: postgres}
spec:
  clusterIP: None
  selector: {app: postgres}
  ports:
    - {name: postgres, port: 5432}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: postgres
  labels: {app: postgres}
spec:
  serviceName: postgres
  selector:
    matchLabels: {app: postgres}
  template:
    metadata:
      labels: {app: postgres}
    spec:
      # The image's user `postgres`.
      securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999}
      containers:
        - name: postgres
          image: postgres:15
          env:
            - name: POSTGRES_PASSWORD
              valueFrom: {secretKeyRef: {name: postgres, key: password}}
            # Below the mount point: PostgreSQL must own its directory.
            - {name: PGDATA, value: /var/lib/postgresql/data/pgdata}
          ports:
            - {name: postgres, containerPort: 5432}
          readinessProbe:
            exec: {command: [pg_isready, -h, localhost]}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql/data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
