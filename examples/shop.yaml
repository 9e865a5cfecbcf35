# A small shop whose parts call each other, for the dashboard's map. A policy denies one of them its connections.
# All are busybox, which is on every node of `trireme dev`.
#   kubectl apply -f examples/shop.yaml
#   trireme dashboard                                         # open Map
#   kubectl -n shop delete networkpolicy checkout-only        # analytics reaches orders-db
apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: v1
kind: ConfigMap
metadata: {name: program, namespace: shop}
data:
  # serve=KB answers HTTP requests, and call=SERVICE sends one a second.
  # accept=PORT takes lasting connections, and hold=SERVICE:PORT keeps one open.
  run: |
    trap exit TERM
    for task; do
      value=${task#*=}
      case $task in
        serve=*) mkdir -p /www; head -c "${value}k" /dev/zero >/www/index.html; httpd -f -v -p 8080 -h /www ;;
        call=*) while sleep 1; do wget -q -O /dev/null "http://$value"; done ;;
        accept=*) nc -ll -p "$value" -e cat ;;
        hold=*) while sleep 1; do while seq 200; do sleep 1; done | nc -w 2 "${value%:*}" "${value#*:}" >/dev/null; done ;;
      esac &
    done
    wait
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: checkout-only, namespace: shop}
spec:
  podSelector: {matchLabels: {app: orders-db}}
  ingress:
    - from: [{podSelector: {matchLabels: {app: checkout}}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shoppers, namespace: shop}
spec:
  replicas: 1
  selector: {matchLabels: {app: shoppers}}
  template:
    metadata: {labels: {app: shoppers}}
    spec:
      volumes: [{name: program, configMap: {name: program}}]
      containers:
        - name: shoppers
          image: trireme.local/demo:1
          command: [sh, /program/run, call=storefront, call=storefront]
          volumeMounts: [{name: program, mountPath: /program}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: storefront, namespace: shop}
spec:
  replicas: 2
  selector: {matchLabels: {app: storefront}}
  template:
    metadata: {labels: {app: storefront}}
    spec:
      volumes: [{name: program, configMap: {name: program}}]
      containers:
        - name: storefront
          image: trireme.local/demo:1
          command: [sh, /program/run, serve=180, call=catalog, call=cart, call=checkout]
          volumeMounts: [{name: program, mountPath: /program}]
---
apiVersion: v1
kind: Service
metadata: {name: storefront, namespace: shop}
spec: {selector: {app: storefront}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: catalog, namespace: shop}
spec:
  replicas: 2
  selector: {matchLabels: {app: catalog}}
  template:
    metadata: {labels: {app: catalog}}
    spec:
      volumes: [{name: program, configMap: {name: program}}]
      containers:
        - name: catalog
          image: trireme.local/demo:1
          command: [sh, /program/run, serve=40, "hold=products-db:5432", "hold=cache:6379"]
          volumeMounts: [{name: program, mountPath: /program}]
---
apiVersion: v1
kind: Service
metadata: {name: catalog, namespace: shop}
spec: {selector: {app: catalog}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart, namespace: shop}
spec:
  replicas: 1
  selector: {matchLabels: {app: cart}}
  template:
    metadata: {labels: {app: cart}}
    spec:
      volumes: [{name: program, configMap: {name: program}}]
      containers:
        - name: cart
          image: trireme.local/demo:1
          command: [sh, /program/run, serve=3, "hold=cache:6379"]
          volumeMounts: [{name: program, mountPath: /program}]
---
apiVersion: v1
kind: Service
metadata: {name: cart, namespace: shop}
spec: {selector: {app: cart}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: checkout, namespace: shop}
spec:
  replicas: 1
  selector: {matchLabels: {app: checkout}}
  template:
    metadata: {labels: {app: checkout}}
    spec:
      volumes: [{name: program, configMap: {name: program}}]
      containers:
        - name: checkout
          image: trireme.local/demo:1
          command: [sh, /program/run, serve=8, call=payments, "hold=orders-db:5432"]
          volumeMounts: [{name: program, mountPath: /program}]
---
apiVersion: v1
kind: Service
metadata: {name: checkout, namespace: shop}
spec: {selector: {app: checkout}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: payments, namespace: shop}
spec:
  replicas: 1
  selector: {matchLabels: {app: payments}}
  template:
    metadata: {labels: {app: payments}}
    spec:
      volumes: [{name: program, configMap: {name: program}}]
      containers:
        - name: payments
          image: trireme.local/demo:1
          command: [sh, /program/run, serve=1]
          volumeMounts: [{name: program, mountPath: /program}]
---
apiVersion: v1
kind: Service
metadata: {name: payments, namespace: shop}
spec: {selector: {app: payments}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: analytics, namespace: shop}
spec:
  replicas: 1
  selector: {matchLabels: {app: analytics}}
  template:
    metadata: {labels: {app: analytics}}
    spec:
      volumes: [{name: program, configMap: {name: program}}]
      containers:
        - name: analytics
          image: trireme.local/demo:1
          command: [sh, /program/run, serve=24, call=checkout, "hold=orders-db:5432"]
          volumeMounts: [{name: program, mountPath: /program}]
---
apiVersion: v1
kind: Service
metadata: {name: analytics, namespace: shop}
spec: {selector: {app: analytics}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: back-office, namespace: shop}
spec:
  replicas: 1
  selector: {matchLabels: {app: back-office}}
  template:
    metadata: {labels: {app: back-office}}
    spec:
      volumes: [{name: program, configMap: {name: program}}]
      containers:
        - name: back-office
          image: trireme.local/demo:1
          command: [sh, /program/run, call=analytics]
          volumeMounts: [{name: program, mountPath: /program}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: cache, namespace: shop}
spec:
  replicas: 1
  selector: {matchLabels: {app: cache}}
  template:
    metadata: {labels: {app: cache}}
    spec:
      volumes: [{name: program, configMap: {name: program}}]
      containers:
        - name: cache
          image: trireme.local/demo:1
          command: [sh, /program/run, accept=6379]
          volumeMounts: [{name: program, mountPath: /program}]
---
apiVersion: v1
kind: Service
metadata: {name: cache, namespace: shop}
spec: {selector: {app: cache}, ports: [{port: 6379}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: products-db, namespace: shop}
spec:
  replicas: 1
  selector: {matchLabels: {app: products-db}}
  template:
    metadata: {labels: {app: products-db}}
    spec:
      volumes: [{name: program, configMap: {name: program}}]
      containers:
        - name: products-db
          image: trireme.local/demo:1
          command: [sh, /program/run, accept=5432]
          volumeMounts: [{name: program, mountPath: /program}]
---
apiVersion: v1
kind: Service
metadata: {name: products-db, namespace: shop}
spec: {selector: {app: products-db}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: orders-db, namespace: shop}
spec:
  replicas: 1
  selector: {matchLabels: {app: orders-db}}
  template:
    metadata: {labels: {app: orders-db}}
    spec:
      volumes: [{name: program, configMap: {name: program}}]
      containers:
        - name: orders-db
          image: trireme.local/demo:1
          command: [sh, /program/run, accept=5432]
          volumeMounts: [{name: program, mountPath: /program}]
---
apiVersion: v1
kind: Service
metadata: {name: orders-db, namespace: shop}
spec: {selector: {app: orders-db}, ports: [{port: 5432}]}
