#!/usr/bin/env bash
# Runs all tests and clippy; the arguments are the command of the integration tests.
#
# Integration tests mostly wait. Meanwhile the unit tests are compiled, and clippy and the long tests in virtual time run,
# at the lowest priority: they only need processor time. Other unit tests have real timeouts, so they run afterwards.
set -euo pipefail
cd "$(dirname "$0")/.."

unit=(cargo test --locked --workspace --exclude suite --lib --bins --tests)
simulation=every_invariant_holds
month=disk_and_memory_stay_flat_for_a_month
log=$(mktemp)

# The delay lets the integration tests take cargo's lock first. Job control gives the job a process group.
set -m
{
  sleep 5
  nice -n 19 cargo build --locked -p trireme -p runtime --example shim
  nice -n 19 "${unit[@]}" --no-run --quiet
  { sleep 5; nice -n 19 make --no-print-directory clippy; } &
  lints=$!
  nice -n 19 "${unit[@]}" -- "$simulation" "$month"
  wait $lints
} >"$log" 2>&1 </dev/null &
background=$!
set +m
trap 'kill -- -$background 2>/dev/null || true; rm -f "$log"' EXIT

echo "==> integration tests on real clusters"
"$@"

echo "==> lints and simulation of the store"
status=0
wait $background || status=$?
grep -v -e '^ *\(Checking\|Compiling\|Running\) ' -e '^running 0 tests' -e ' 0 passed; 0 failed' -e '^$' "$log"
[ $status = 0 ] || exit $status

echo "==> unit tests and source layout"
# Many of them wait for elections or the disk, so more run at once than there are processors.
"${unit[@]}" --no-fail-fast -- --test-threads=$(($(nproc) + 2)) --skip "$simulation" --skip "$month"
