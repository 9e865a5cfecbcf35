#!/usr/bin/env bash
# Compares a real kube-apiserver 1.37 on three members of our store with one on etcd: run.sh BINARY [PART...]
# Parts: replay (all recorded transcripts), killed (the same while the leader is killed every 4 s), storage
# (storage tests of k8s.io/apiserver), bench. Default: all except bench. Arguments after -- are for run.py.
# Builds the upstream programs with tests/oracles/build.sh (Go; 10 minutes the first time). Fails if a test passes
# on etcd and not on ours, or if no test could run.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
bin=$(realpath "$1"); shift
export PYTHONDONTWRITEBYTECODE=1
parts=(); while [ $# -gt 0 ] && [ "$1" != -- ]; do parts+=("$1"); shift; done
[ $# -eq 0 ] || shift
[ ${#parts[@]} -gt 0 ] || parts=(replay killed storage)
"$here/../../oracles/build.sh" etcd kube-apiserver kubectl kube-controller-manager kube-scheduler >/dev/null

failed=0
for part in "${parts[@]}"; do
  echo "==> kubernetes: $part"
  case $part in
    killed) python3 "$here/run.py" replay "$bin" --kill "${KILL_EVERY:-4}" "$@" || failed=1 ;;
    *) python3 "$here/run.py" "$part" "$bin" "$@" || failed=1 ;;
  esac
done
exit $failed
