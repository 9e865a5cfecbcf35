apiVersion: v1
kind: Service
metadata: {name: db}
spec:
  selector: {app: db}
  ports: [{port: 5432}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      # Its volume is on this node's disk, and this node is never replaced.
      nodeSelector: {kubernetes.io/hostname: n4}
      securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999}
      containers:
        - name: postgres
          image: IMAGE
          env: [{name: PGDATA, value: /data/pg}]
          command:
            - sh
            - -ec
            - |
              if [ ! -s $PGDATA/PG_VERSION ]; then
                initdb --username=postgres --auth=trust >/dev/null
                echo 'host all all all trust' >>$PGDATA/pg_hba.conf
              fi
              # fsGroup makes the directory group-writable at each start, which PostgreSQL rejects.
              chmod 0700 $PGDATA
              exec postgres -c listen_addresses='*' -c unix_socket_directories=/tmp
          readinessProbe: {exec: {command: [pg_isready, -h, 127.0.0.1]}, periodSeconds: 1, timeoutSeconds: 30}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: writer}
spec:
  selector: {matchLabels: {app: writer}}
  template:
    metadata: {labels: {app: writer}}
    spec:
      # The node behind the router.
      nodeSelector: {kubernetes.io/hostname: n5}
      securityContext: {runAsUser: 999}
      terminationGracePeriodSeconds: 1
      containers:
        - name: writer
          image: IMAGE
          env: [{name: PGUSER, value: postgres}, {name: PGHOST, value: db}, {name: PGCONNECT_TIMEOUT, value: "5"}]
          command:
            - sh
            - -c
            - |
              until psql -q -c 'create table if not exists t (n bigint primary key)' 2>/dev/null; do sleep 0.1; done
              n=0
              while :; do
                if error=$(timeout 10 psql -q -c "insert into t values ($n)" 2>&1); then
                  echo "stored $n $(date +%s%3N)"
                else
                  echo "failed $n $error" | tr '\n' ' '; echo
                fi
                n=$((n + 1))
              done
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: dump}
spec:
  schedule: "0 3 * * *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999}
          containers:
            - name: dump
              image: IMAGE
              command: [sh, -ec, "pg_dump -h db -U postgres >/dumps/$(date +%s).sql"]
              volumeMounts: [{name: dumps, mountPath: /dumps}]
          volumes:
            - name: dumps
              persistentVolumeClaim: {claimName: dumps}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: dumps}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
