#!/usr/bin/env bash
# Runs a real etcd and kube-apiserver on loopback: reference-cluster.sh up|down DIR [PORT] [controllers].
# `up` writes DIR/kubeconfig (user admin in system:masters) and returns when the API server is ready. With
# ETCD_ENDPOINTS it uses that store instead of a new etcd. `controllers` adds the controller manager and the scheduler.
set -euo pipefail
BIN=${ORACLES:-$HOME/.cache/trireme-oracles}/bin
verb=${1:?up or down}; dir=${2:?a directory}; port=${3:-16443}
[[ $verb = up || $verb = down ]] || { echo "error: $verb is neither up nor down" >&2; exit 2; }
# Trireme has PodGroups by default.
gates=--feature-gates=GenericWorkload=true
umask 077
mkdir -p "$dir"; cd "$dir"
down() {  # and wait for the ports to be free
  for p in sched kcm api etcd; do
    [ -f $p.pid ] || continue
    kill "$(cat $p.pid)" 2>/dev/null || true
    for _ in $(seq 100); do kill -0 "$(cat $p.pid)" 2>/dev/null || break; sleep 0.1; done
    kill -9 "$(cat $p.pid)" 2>/dev/null || true
    rm -f $p.pid
  done
}
[ "$verb" = down ] && { down; exit; }
down
mkdir -p certs
[ -f certs/sa.key ] || {
  openssl genrsa -out certs/sa.key 2048; openssl rsa -in certs/sa.key -pubout -out certs/sa.pub
  openssl req -x509 -newkey rsa:2048 -nodes -keyout certs/ca.key -out certs/ca.crt -subj /CN=ca -days 30
} 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,admin,\"system:masters\"" > certs/tokens
if [ -z "${ETCD_ENDPOINTS:-}" ]; then
  ETCD_ENDPOINTS=http://127.0.0.1:$((port+1))
  rm -rf etcd
  "$BIN/etcd" --data-dir etcd --listen-client-urls "$ETCD_ENDPOINTS" --advertise-client-urls "$ETCD_ENDPOINTS" \
    --listen-peer-urls "http://127.0.0.1:$((port+2))" --initial-advertise-peer-urls "http://127.0.0.1:$((port+2))" \
    --initial-cluster "default=http://127.0.0.1:$((port+2))" --log-level error > etcd.log 2>&1 &
  echo $! > etcd.pid
fi
"$BIN/kube-apiserver" --etcd-servers="$ETCD_ENDPOINTS" --service-cluster-ip-range=10.96.0.0/16 --secure-port="$port" --bind-address=127.0.0.1 \
  --cert-dir=certs --service-account-issuer=https://kubernetes.default.svc.cluster.local --service-account-signing-key-file=certs/sa.key \
  --service-account-key-file=certs/sa.pub --client-ca-file=certs/ca.crt --authorization-mode=Node,RBAC --token-auth-file=certs/tokens \
  "$gates" --runtime-config=scheduling.k8s.io/v1beta1=true \
  --enable-admission-plugins=NodeRestriction --allow-privileged=true --etcd-compaction-interval=1m > api.log 2>&1 &
echo $! > api.pid
cat > kubeconfig <<K
{"apiVersion": "v1", "kind": "Config", "current-context": "reference",
 "clusters": [{"name": "reference", "cluster": {"server": "https://127.0.0.1:$port", "insecure-skip-tls-verify": true}}],
 "users": [{"name": "admin", "user": {"token": "$token"}}],
 "contexts": [{"name": "reference", "context": {"cluster": "reference", "user": "admin"}}]}
K
until curl -skf -m 10 -o /dev/null "https://127.0.0.1:$port/readyz"; do
  if [ $SECONDS -gt 180 ] || ! kill -0 "$(cat api.pid)" 2>/dev/null; then
    echo "error: the API server did not become ready:" >&2; tail -5 api.log >&2; down; exit 1
  fi
  sleep 0.2
done
if [ "${4:-}" = controllers ]; then
  "$BIN/kube-controller-manager" "$gates" --kubeconfig kubeconfig --secure-port=$((port+3)) --bind-address=127.0.0.1 --cert-dir=certs --leader-elect=false \
    --service-account-private-key-file=certs/sa.key --root-ca-file=certs/ca.crt --cluster-signing-cert-file=certs/ca.crt \
    --cluster-signing-key-file=certs/ca.key --use-service-account-credentials=true > kcm.log 2>&1 &
  echo $! > kcm.pid
  "$BIN/kube-scheduler" "$gates" --kubeconfig kubeconfig --secure-port=$((port+4)) --bind-address=127.0.0.1 --cert-dir=certs --leader-elect=false > sched.log 2>&1 &
  echo $! > sched.pid
fi
echo "ready: $dir/kubeconfig"
