#!/usr/bin/env bash
# Drills a new dev cluster and deletes it: drill.sh TRIREME [flags of trireme drill]. DEV_FLAGS go to `trireme dev`.
set -euo pipefail
trireme=${1:?the binary}; shift
dir=$(mktemp -d -t trireme-drill.XXXXXX)
read -ra flags <<<"${DEV_FLAGS:-}"
# In a session of its own, so that after Ctrl-C the drill can still end its fault.
setsid setpriv --pdeathsig TERM "$trireme" dev --data-dir "$dir/cluster" --api-port 0 --dashboard=false "${flags[@]}" >"$dir/dev.log" 2>&1 &
dev=$!
finish() {
  local code=$?
  kill "$dev" 2>/dev/null || true
  if wait "$dev" && [ $code != 1 ]; then rm -rf --one-file-system "$dir"; else echo "logs: $dir" >&2; fi
}
trap finish EXIT
until grep -s '^ready' "$dir/dev.log" >&2; do
  kill -0 "$dev" 2>/dev/null || { cat "$dir/dev.log" >&2; exit 2; }
  sleep 0.1
done
"$trireme" drill --data-dir "$dir/cluster" "$@"
