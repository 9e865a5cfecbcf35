#!/usr/bin/env bash
# Runs all tests; the arguments are the command of the integration tests.
#
# Integration tests mostly wait. Meanwhile the unit tests are compiled and the simulation runs, at the lowest priority:
# both only need processor time. Unit tests have real timeouts, so they run afterwards.
set -euo pipefail
cd "$(dirname "$0")/.."

unit=(cargo test --locked --workspace --exclude suite)
log=$(mktemp)

# The delay lets the integration tests take cargo's lock first. Job control gives the job a process group.
set -m
{
  sleep 5
  nice -n 19 cargo build --locked -p trireme -p runtime --example shim
  nice -n 19 "${unit[@]}" --lib --bins --tests --no-run
  nice -n 19 "${unit[@]}" --test seeds
} >"$log" 2>&1 </dev/null &
background=$!
set +m
trap 'kill -- -$background 2>/dev/null || true; rm -f "$log"' EXIT

echo "==> integration tests on real clusters"
"$@"

echo "==> simulation of the store"
status=0
wait $background || status=$?
grep -v '^ *\(Compiling\|Executable\) ' "$log"
[ $status = 0 ] || exit $status

echo "==> unit tests and source layout"
"${unit[@]}" --lib --bins --tests -- --skip every_invariant_holds
