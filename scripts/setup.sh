#!/usr/bin/env bash
# Installs what is missing for a purpose: setup.sh [build|dev|test|package]. The Makefile puts $TOOLS/bin and Rust on the PATH.
#
# System packages come from apt, Rust from rustup; the other programs go to $TOOLS/bin. Nothing starts a daemon.
# Whatever can't be installed is named. That is an error only if the build needs it: tests skip what they can't run.
set -euo pipefail
cd "$(dirname "$0")/.."

purpose=${1:-test}
tools=${TOOLS:-${CARGO_TARGET_DIR:-$HOME/.cache/trireme/target}/tools}
PATH=$tools/bin:${CARGO_HOME:-$HOME/.cargo}/bin:$PATH
KUBECTL_VERSION=v1.37.2
RUST_VERSION=$(sed -n 's/^channel = "\(.*\)"$/\1/p' rust-toolchain.toml)
mkdir -p "$tools/bin"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

has() { command -v "$1" >/dev/null; }
is_root() { [ "$(id -u)" = 0 ]; }
is_for() { [[ " $* " == *" $purpose "* ]]; }
download() { curl --proto '=https' --tlsv1.2 --connect-timeout 20 -fsSL -o "$2" "$1"; }

has_library() { grep -qF "$1" <<<"$(ldconfig -p 2>/dev/null)"; }

has_libclang() {
  [ -n "${LIBCLANG_PATH:-}" ] || grep -qE 'libclang(-[0-9]+)?\.so' <<<"$(ldconfig -p 2>/dev/null)" || has llvm-config
}

# The distribution's own Rust is usually too old.
has_rust() {
  local version
  version=$(RUSTUP_AUTO_INSTALL=0 cargo --version 2>/dev/null | cut -d' ' -f2) &&
    printf '%s\n' "$RUST_VERSION" "$version" | sort -C -V
}

has_web_linters() { cmp -s scripts/web-linters/package-lock.json "$tools/web-linters/installed.json"; }

# Sets `required` and `optional` to the Debian packages of what is missing.
find_missing() {
  required=() optional=()
  { has cc && has c++ && has objcopy; } || required+=(build-essential)
  has_libclang || required+=(libclang-dev)
  # Clang compiles RocksDB faster than GCC, and ccache only once.
  has clang++ || optional+=(clang)
  has ccache || optional+=(ccache)
  has curl || optional+=(curl ca-certificates)
  if is_for dev test && is_root; then
    has runc || optional+=(runc)
    has nft || optional+=(nftables)
    has ip || optional+=(iproute2)
    { has busybox && ! ldd "$(command -v busybox)" >/dev/null 2>&1; } || optional+=(busybox-static)
  fi
  if is_for test package; then
    has python3 || required+=(python3)
  fi
  if is_for test; then
    python3 -c 'import ensurepip' 2>/dev/null || optional+=(python3-venv)
    has_web_linters || has npm || optional+=(npm)
    has openssl || optional+=(openssl)
    has bzip2 || optional+=(bzip2)
    has xz || optional+=(xz-utils)
    has zstd || optional+=(zstd)
    has ps || optional+=(procps)
    [ -d /usr/share/zoneinfo ] || optional+=(tzdata)
  fi
  if is_for test && is_root; then
    [ -x /usr/lib/cni/bridge ] || optional+=(containernetworking-plugins)
    has chromium || optional+=(chromium)
    has iptables || optional+=(iptables)
    # For the unpacked crun and dockerd.
    has_library libyajl.so.2 || optional+=(libyajl2)
    has_library libdevmapper.so.1.02.1 || optional+=(libdevmapper1.02.1)
  fi
}

apt_as_root() {
  local apt=(env DEBIAN_FRONTEND=noninteractive apt-get -q -o DPkg::Lock::Timeout=120 "$@")
  if is_root; then
    "${apt[@]}"
  elif [ -t 0 ]; then
    has sudo && sudo "${apt[@]}"
  else
    has sudo && sudo -n "${apt[@]}"
  fi
}

install_packages() {
  find_missing
  local missing=("${required[@]}" "${optional[@]}")
  if [ ${#missing[@]} -gt 0 ] && has apt-get; then
    echo "==> installing ${missing[*]}"
    # One broken source fails the update, but the others may have the packages.
    apt_as_root update || true
    apt_as_root install -y --no-install-recommends "${missing[@]}" || true
    find_missing
  fi
  [ ${#optional[@]} = 0 ] || echo "note: going on without ${optional[*]} (names of Debian's packages)" >&2
  if [ ${#required[@]} -gt 0 ]; then
    echo "error: missing: ${required[*]} (names of Debian's packages). Install them as root and try again." >&2
    exit 1
  fi
}

install_rust() {
  echo "==> installing Rust $RUST_VERSION for this user"
  if ! has rustup; then
    download https://sh.rustup.rs "$work/rustup.sh" &&
      sh "$work/rustup.sh" -y --profile minimal --default-toolchain none --no-modify-path || return
  fi
  rustup toolchain install "$RUST_VERSION" --profile minimal --component clippy,rustfmt --no-self-update && has_rust
}

# Renames, so that an interrupted run leaves no partial program.
add_tool() { install "$1" "$tools/partial" && mv "$tools/partial" "$tools/bin/${1##*/}"; }

# unpack PACKAGE PATH...: takes programs from a Debian package, whose installation might start a daemon.
unpack() (
  has apt-get && cd "$work" || exit
  echo "==> unpacking Debian's package $1"
  local get=(apt-get -qq -o APT::Sandbox::User=root download "$1")
  "${get[@]}" 2>/dev/null || { apt_as_root update; "${get[@]}"; } || exit
  dpkg-deb -x "$1"_*.deb "$1" || exit
  for program in "${@:2}"; do add_tool "$1/usr/$program" || exit; done
)

# provide PACKAGE PATH...: unpacks the programs if one of them is missing.
provide() {
  local program
  for program in "${@:2}"; do
    has "${program##*/}" && continue
    unpack "$@" || echo "note: going on without $1" >&2
    return
  done
}

install_kubectl() {
  local arch url
  arch=$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
  url=https://dl.k8s.io/release/$KUBECTL_VERSION/bin/linux/$arch/kubectl
  echo "==> downloading kubectl $KUBECTL_VERSION"
  download "$url" "$work/kubectl" && download "$url.sha256" "$work/sum" &&
    sha256sum --check --quiet <<<"$(cat "$work/sum")  $work/kubectl" && add_tool "$work/kubectl"
}

install_linters() {
  echo "==> installing ruff, mypy and shellcheck"
  python3 -m venv --clear "$tools/linters" &&
    "$tools/linters/bin/pip" install -q -r scripts/linters.txt &&
    ln -sf -t "$tools/bin" ../linters/bin/{ruff,mypy,shellcheck} &&
    cp scripts/linters.txt "$tools/linters/"
}

# Both are native programs: only npm itself needs Node, of any version that Debian has.
install_web_linters() (
  echo "==> installing tsc and Biome"
  has npm && install -D -m 644 -t "$tools/web-linters" scripts/web-linters/package{,-lock}.json &&
    cd "$tools/web-linters" && npm ci --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel=error || exit
  local programs=("$PWD"/node_modules/{@typescript/typescript-linux-*/lib/tsc,@biomejs/cli-linux-*64/biome})
  # They are optional dependencies, whose failed download npm ignores.
  [ -x "${programs[0]}" ] && [ -x "${programs[1]}" ] && ln -sfr -t ../bin "${programs[@]}" && cp package-lock.json installed.json
)

# Playwright brings its own Node, and downloads no browser.
install_playwright() {
  echo "==> installing Playwright"
  python3 -m venv --clear "$tools/playwright" &&
    "$tools/playwright/bin/pip" install -q -r tests/dashboard/requirements.txt &&
    cp tests/dashboard/requirements.txt "$tools/playwright/"
}

# Clones share the target directory, and Cargo compares only times: it would take another clone's newer build for ours.
claim_target_directory() {
  if [ -f "$tools/checkout" ] && [ "$(cat "$tools/checkout")" != "$(pwd -P)" ]; then
    find . -name target -prune -o \( -name '*.rs' -o -name '*.proto' \) -exec touch {} +
  fi
  pwd -P >"$tools/checkout"
}

if ! is_for build dev test package; then
  echo "usage: setup.sh [build|dev|test|package]" >&2
  exit 2
fi
install_packages
if ! has_rust && ! install_rust; then
  echo "error: missing: Rust $RUST_VERSION or later. Install it (https://rustup.rs) and try again." >&2
  exit 1
fi
if is_for dev test; then
  has kubectl || install_kubectl || echo "note: going on without kubectl" >&2
fi
if is_for test; then
  provide docker-registry bin/docker-registry
  provide appc-spec bin/actool
  cmp -s scripts/linters.txt "$tools/linters/linters.txt" || install_linters || echo "note: the linters were not installed" >&2
  has_web_linters || install_web_linters || echo "note: going on without tsc and Biome" >&2
fi
if is_for test && is_root; then
  cmp -s {tests/dashboard,"$tools/playwright"}/requirements.txt || install_playwright || echo "note: going on without Playwright" >&2
  provide prometheus bin/prometheus
  provide crun bin/crun
  provide runsc bin/runsc
  provide containerd bin/containerd bin/containerd-shim-runc-v2 bin/ctr
  provide docker.io sbin/dockerd sbin/docker-proxy bin/docker
  has docker-init || { unpack tini bin/tini-static && ln -sf tini-static "$tools/bin/docker-init"; } || echo "note: going on without tini" >&2
fi
claim_target_directory
