#!/usr/bin/env bash
# Builds release/trireme, release/bench and release/floor in the target directory.
#
# With PGO=yes the program is compiled twice: with counters, to run `bench training`, and then with their profile. The compiler
# optimises the frequent paths, and the linker puts functions together that the same processes run, so that a process maps
# fewer pages of the file.
set -euo pipefail
cd "$(dirname "$0")/.."

case ${PGO:=no} in yes | no) ;; *) echo "error: PGO is yes or no, not $PGO" >&2; exit 2 ;; esac

target=$(realpath -m "${CARGO_TARGET_DIR:-$HOME/.cache/trireme/target}")
export CARGO_TARGET_DIR=$target
host=$(rustc --print host-tuple)
tools=$(rustc --print sysroot)/lib/rustlib/$host/bin
# The binaries here keep their symbols, for profilers.
built=$target/$host/release
profile=$target/profile
# The counter of a `select` on an undefined value gets an arbitrary number, beside which all other code looks cold.
counters=-Cllvm-args=-pgo-instr-select=false
# Without paths in the preprocessed text, ccache finds RocksDB of the first build in the second.
export CXXFLAGS="${CXXFLAGS:-} --no-line-commands"

# Builds with these flags of rustc. With --target they don't apply to build scripts and procedural macros.
build() {
  local own
  read -r -a own <<<"${RUSTFLAGS:-}"
  # Toolchains have LLVM's linker, which can order functions.
  local flags=("${own[@]}" "-Clink-arg=-B$tools/gcc-ld" -Clink-arg=-fuse-ld=lld "$@")
  CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}") \
    cargo build --locked --release --target "$host" -p trireme -p bench -p floor
}

# Identifies the programs with counters.
fingerprint() { cat "$built/trireme" "$built/bench" | sha256sum; }
is_trained() { [ "$(fingerprint)" = "$(cat "$profile/trained" 2>/dev/null)" ]; }

# Runs the training and, if it succeeds, writes the profile and the order of functions.
train() {
  rm -rf "$profile"
  mkdir -p "$profile/raw"
  (
    echo $BASHPID >"$profile/pid"
    TRIREME=$built/trireme LLVM_PROFILE_FILE=$profile/raw/%p.profraw exec "$built/bench" training
  ) || return 0
  # The counters of the load generator.
  rm "$profile/raw/$(cat "$profile/pid").profraw"
  # --sparse leaves out functions that never ran, which would otherwise be optimised for size. A container's
  # process may have been killed while it wrote its file.
  "$tools/llvm-profdata" merge --sparse --failure-mode=all -o "$profile/merged.profdata" "$profile"/raw/*.profraw
  scripts/order_functions.py "$tools/llvm-profdata" "$profile"/raw/*.profraw >"$profile/order"
  rm -r "$profile/raw" "$profile/pid"
  fingerprint >"$profile/trained"
}

flags=()
if [ "$PGO" = yes ]; then
  [ -x "$tools/llvm-profdata" ] || rustup component add llvm-tools || {
    echo "error: the toolchain's llvm-tools are missing; PGO=no builds without them" >&2
    exit 1
  }
  echo "==> 1/3: building with counters (times: docs/reference/benchmarks.md)"
  build "-Cprofile-generate=$profile/raw" $counters
  echo "==> 2/3: training"
  is_trained || train
  if is_trained; then
    echo "==> 3/3: building with the profile"
    flags=("-Cprofile-use=$profile/merged.profdata" $counters -Cllvm-args=-pgso-cold-code-only
      "-Clink-arg=-Wl,--symbol-ordering-file=$profile/order" -Clink-arg=-Wl,--no-warn-symbol-ordering)
  fi
fi
build "${flags[@]}"
install -D --strip -t "$target/release" "$built/trireme" "$built/bench" "$built/floor"
echo "==> built $target/release/trireme"
if [ "$PGO" = yes ] && [ ${#flags[@]} = 0 ]; then
  # As for root in a container that may not create network namespaces.
  echo "warning: the training failed (see above): this binary has no profile and is slower" >&2
fi
