#!/usr/bin/env bash
# Builds dist/trireme_VERSION_ARCH.deb and dist/trireme-VERSION-linux-ARCH.tar.gz: the release binary with systemd units,
# completions, manual pages and licences. TRIREME=path packages an existing binary, VERSION=version overrides the version,
# DIST=directory replaces dist.
set -euo pipefail
cd "$(dirname "$0")/.."

export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$HOME/.cache/trireme/target}
binary=${TRIREME:-$CARGO_TARGET_DIR/release/trireme}
if [ -z "${TRIREME:-}" ]; then
  make --no-print-directory release
fi
version=${VERSION:-$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | head -1)}
dist=${DIST:-dist}
arch=$(dpkg --print-architecture 2>/dev/null || uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root

install -D -m 755 "$binary" "$root/usr/bin/trireme"
strip "$root/usr/bin/trireme"
install -D -m 644 -t "$root/lib/systemd/system" packaging/systemd/*.service
install -D -m 644 packaging/systemd/networkd.conf "$root/usr/lib/systemd/networkd.conf.d/50-trireme.conf"
install -D -m 644 -t "$root/usr/share/trireme/prometheus" packaging/prometheus/*
install -d "$root/usr/share/man/man1" "$root/usr/share/bash-completion/completions" \
  "$root/usr/share/zsh/vendor-completions" "$root/usr/share/fish/vendor_completions.d"
"$binary" completion bash >"$root/usr/share/bash-completion/completions/trireme"
"$binary" completion zsh >"$root/usr/share/zsh/vendor-completions/_trireme"
"$binary" completion fish >"$root/usr/share/fish/vendor_completions.d/trireme.fish"
"$binary" man "$root/usr/share/man/man1"
gzip -9 -n "$root"/usr/share/man/man1/*.1
doc=$root/usr/share/doc/trireme
install -D -m 644 LICENSE "$doc/copyright"
install -m 644 ./*.md "$doc/"
# Messages of the program name these pages.
cp -r docs examples "$doc/"
scripts/licences.py >"$doc/licences-of-libraries.txt"
gzip -9 -n "$doc/licences-of-libraries.txt"

mkdir -p "$dist"
tar --sort=name --owner=0 --group=0 -C "$root" -c . |
  gzip -n "-${DPKG_DEB_COMPRESSOR_LEVEL:-6}" >"$dist/trireme-$version-linux-$arch.tar.gz"
echo "==> $dist/trireme-$version-linux-$arch.tar.gz"

if ! command -v dpkg-shlibdeps >/dev/null; then
  echo "note: no Debian package was built: it needs dpkg-dev" >&2
  exit
fi
# Packages of the shared libraries that the binary is linked with.
mkdir -p "$work/debian"
printf 'Source: trireme\n\nPackage: trireme\nArchitecture: any\n' >"$work/debian/control"
libraries=$(cd "$work" && dpkg-shlibdeps -O root/usr/bin/trireme 2>/dev/null | sed 's/^shlibs:Depends=//')
install -d "$root/DEBIAN"
sed -e "s/@VERSION@/$version/" -e "s/@ARCH@/$arch/" -e "s/@LIBRARIES@/$libraries/" \
  -e "s/@SIZE@/$(du -sk "$root" | cut -f1)/" packaging/debian/control >"$root/DEBIAN/control"
install -m 755 -t "$root/DEBIAN" packaging/debian/postinst packaging/debian/prerm
dpkg-deb --root-owner-group --build "$root" "$dist/trireme_${version}_$arch.deb" >/dev/null
echo "==> $dist/trireme_${version}_$arch.deb"
