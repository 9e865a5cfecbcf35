#!/usr/bin/env bash
# Drills three masters of upstream on loopback: reference-ha.sh etcd|kubernetes TRIREME [flags of trireme drill].
# As with kubeadm, each component uses the etcd or API server of its own master, and has its default timeouts.
set -euo pipefail
BIN=${ORACLES:-$HOME/.cache/trireme-oracles}/bin
# Ports end in the number of the master.
CLIENT=http://127.0.0.1:3100 PEER=http://127.0.0.1:3110 API_PORT=3120

# Sends a signal to the processes of a master. A file counts only while its process holds the lock on it.
signal() {
  for file in "$HA_DIR"/m"$2"-*.pid; do
    [ ! -f "$file" ] || flock -n "$file" true || kill "-$1" "$(cat "$file")" || true
  done
}

# Starts a program of master $n unless it runs.
launch() {
  (
    exec 9>>"m$n-$1.pid"
    flock -n 9 || exit 0
    echo $BASHPID >"m$n-$1.pid"
    exec "$BIN/$1" "${@:2}" >"m$n-$1.log" 2>&1
  ) &
}

await() {
  until curl -skf --noproxy '*' -m 5 -o /dev/null "$1"; do
    [ $SECONDS -lt 110 ] || { echo "error: $1 is not ready" >&2; tail -n 3 "m$n"-*.log >&2; exit 2; }
    sleep 0.2
  done
}

start() (
  n=$1
  cd "$HA_DIR"
  launch etcd --name "m$n" --listen-client-urls "$CLIENT$n" --advertise-client-urls "$CLIENT$n" --listen-peer-urls "$PEER$n" \
    --initial-advertise-peer-urls "$PEER$n" --initial-cluster "m1=${PEER}1,m2=${PEER}2,m3=${PEER}3"
  await "$CLIENT$n/health"
  [ -f tokens ] || exit 0
  launch kube-apiserver --etcd-servers="$CLIENT$n" --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port="$API_PORT$n" \
    --endpoint-reconciler-type=none --tls-cert-file=api.crt --tls-private-key-file=api.key --service-cluster-ip-range=10.96.0.0/16 \
    --service-account-issuer=https://kubernetes.default.svc --service-account-signing-key-file=api.key \
    --service-account-key-file=api.key --authorization-mode=Node,RBAC --token-auth-file=tokens
  await "https://127.0.0.1:$API_PORT$n/readyz"
  launch kube-controller-manager --kubeconfig "kubeconfig-$n" --secure-port=0
  launch kube-scheduler --kubeconfig "kubeconfig-$n" --secure-port=0
)

# All masters have one host name, so the Lease doesn't tell its holder.
holder() {
  for n in 1 2 3; do
    if grep -qsi 'successfully acquired lease' "$HA_DIR/m$n-$1.log" && ! flock -n "$HA_DIR/m$n-$1.pid" true; then echo "m$n"; fi
  done
}

configure_kubernetes() (
  cd "$HA_DIR"
  openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.crt -subj /CN=ca 2>/dev/null
  openssl req -x509 -newkey rsa:2048 -nodes -keyout api.key -out api.crt -subj /CN=api -CA ca.crt -CAkey ca.key \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE 2>/dev/null
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >tokens
  cat >>commands.yaml <<'END'
roles:
  scheduler: '"$HA" holder kube-scheduler'
  controllers: '"$HA" holder kube-controller-manager'
hosts:
END
  for n in 1 2 3; do
    echo "  m$n: {api: 'https://127.0.0.1:$API_PORT$n'}" >>commands.yaml
    cat >"kubeconfig-$n" <<END
clusters: [{name: ha, cluster: {server: "https://127.0.0.1:$API_PORT$n", certificate-authority: ca.crt}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: ha, context: {cluster: ha, user: admin}}]
current-context: ha
END
  done
)

case ${1:-} in
  signal|start|holder) "$@"; exit ;;
  etcd|kubernetes) ;;
  *) sed -n '2,3s/^# //p' "$0"; exit 2 ;;
esac
HA=$(realpath "$0") HA_DIR=$(mktemp -d -t reference-ha.XXXXXX)
export HA HA_DIR
trap 'signal KILL 1; signal KILL 2; signal KILL 3; rm -rf "$HA_DIR"' EXIT
cat >"$HA_DIR/commands.yaml" <<'END'
faults:
  kill: {start: '"$HA" signal KILL ${DRILL_HOST#m}', end: '"$HA" start ${DRILL_HOST#m}'}
  freeze: {start: '"$HA" signal STOP ${DRILL_HOST#m}', end: '"$HA" signal CONT ${DRILL_HOST#m}'}
END
flags=(--yes --commands "$HA_DIR/commands.yaml" --endpoints "${CLIENT}1,${CLIENT}2,${CLIENT}3")
if [ "$1" = kubernetes ]; then
  configure_kubernetes
  flags+=(--kubeconfig "$HA_DIR/kubeconfig-1")
fi
starting=()
for n in 1 2 3; do start $n & starting+=($!); done
for job in "${starting[@]}"; do wait "$job"; done
while [[ $1 = kubernetes && $SECONDS -lt 150 && (-z $(holder kube-scheduler) || -z $(holder kube-controller-manager)) ]]; do sleep 0.2; done
"$2" drill "${flags[@]}" "${@:3}"
