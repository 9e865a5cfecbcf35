#!/usr/bin/env bash
# Replays the recordings of tests/transcripts against Trireme: transcripts.sh BINARY [FILE...].
# FILE is a part of a path in that folder (api/patch-, kubectl/apply) [default: all]. Each file is a test, which fails
# on a difference that known-differences.tsv doesn't list.
# KUBECTL is a kubectl of the recorded version. OUT=DIR keeps all differences, one file per recording. JOBS=n files run
# at once [default: 3].
set -euo pipefail
KUBECTL_VERSION=v1.37.2
tests=$(realpath "$(dirname "$0")/../tests")
bin=$(realpath -e "${1:?usage: transcripts.sh BINARY [FILE...]}"); shift
export PYTHONDONTWRITEBYTECODE=1

all=$(cd "$tests/transcripts" && printf '%s\n' api/*.json.xz kubectl/*.session cluster/*.json.xz)
for part in "$@"; do
  grep -qF -- "$part" <<<"$all" || { echo "error: no recording has \"$part\" in its path" >&2; exit 2; }
done
files=$(grep -F -- "$(printf '%s\n' "$@")" <<<"$all")
status=0

selected() { grep -E "^($1)" <<<"$files"; }
skip() { # skip PATTERN REQUIREMENT
  local name
  for name in $(selected "$1"); do python3 "$tests/clients/outcome.py" "$name" "$2" || status=1; done
  files=$(grep -vE "^($1)" <<<"$files") || exit $status
}

for program in curl openssl unshare ip; do command -v $program >/dev/null || skip . $program; done
# Cases make the API server connect to made-up webhooks, nodes and Pods, so it gets a network without a way out.
unshare=(unshare --net)
[ "$(id -u)" = 0 ] || unshare+=(--map-root-user)
"${unshare[@]}" true 2>/dev/null || skip . "root or user namespaces"
built=${ORACLES:-$HOME/.cache/trireme-oracles}/bin/kubectl
kubectl=${KUBECTL:-$(command -v "$built" || echo kubectl)}
grep -qxF "Client Version: $KUBECTL_VERSION" <("$kubectl" version --client 2>/dev/null) ||
  skip kubectl/ "kubectl $KUBECTL_VERSION (tests/oracles/build.sh kubectl)"

# Each file gets a cluster of its own, so its result doesn't depend on the others.
if [ -z "${TRANSCRIPTS_ISOLATED:-}" ]; then
  TRANSCRIPTS_ISOLATED=1 xargs -n 1 -P "${JOBS:-3}" "${unshare[@]}" "$0" "$bin" <<<"$files" || status=1
  exit $status
fi
file=$1
ip link set lo up
work=$(mktemp -d)
dir=$work/cluster
out=${OUT:-$work/out}; mkdir -p "$out"
pid=
trap 'if [ -n "$pid" ] && kill "$pid" 2>/dev/null; then wait "$pid" || true; fi; rm -rf "$work"' EXIT

# Starts a cluster like the recorded one: no nodes, an RSA ServiceAccount key, and an admin with a bearer token (a
# client certificate would take precedence over the tokens in cases).
start() { # start FLAGS...
  openssl genrsa -out "$dir.sa.key" 2048 2>/dev/null
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,\"system:masters\"" >"$dir.tokens"
  "$bin" dev --masters 1 --nodes 0 --api-port 0 --runtime simulated --profile upstream --data-dir "$dir" \
    --server-flag="--token-auth-file=$dir.tokens" \
    --server-flag="--service-account-signing-key-file=$dir.sa.key" "$@" >"$dir.out" 2>&1 &
  pid=$!
  for _ in $(seq 1200); do
    if grep -qs '^ready' "$dir.out"; then write_kubeconfig; return; fi
    kill -0 $pid 2>/dev/null || break
    sleep 0.1
  done
  cat "$dir.out" >&2
  echo "error: cluster not ready" >&2
  echo "test $file ... FAILED"; exit 1
}
write_kubeconfig() {
  url=$(grep -m1 -oE 'https://127\.0\.0\.1:[0-9]+' "$dir/kubeconfig" | head -1)
  cat >"$work/kubeconfig" <<K
{"apiVersion": "v1", "kind": "Config", "current-context": "trireme",
 "clusters": [{"name": "trireme", "cluster": {"server": "$url", "certificate-authority": "$dir/pki/ca.crt"}}],
 "users": [{"name": "admin", "user": {"token": "$token"}}],
 "contexts": [{"name": "trireme", "context": {"cluster": "trireme", "user": "admin"}}]}
K
}
get() { curl -s --noproxy '*' --cacert "$dir/pki/ca.crt" -H "Authorization: Bearer $token" "$url/$1"; }

case $file in
  api/needs-compaction*)
    start --components store,apiserver --server-flag=--auto-compaction-retention=5s
    for _ in $(seq 120); do
      grep -qs Expired <(get 'api/v1/configmaps?resourceVersion=2&resourceVersionMatch=Exact') && break
      sleep 1
    done ;;
  # A default StorageClass would bind claims that are pending in the recordings.
  cluster/*) start --cloud-provider=none --server-flag=--allocate-node-cidrs=false --server-flag=--disable=dns,local-storage ;;
  *) start --components store,apiserver ;;
esac
python3 "$tests/transcripts/check.py" "$file" "$work/kubeconfig" "$kubectl" "$out"
