//! Images made of Debian packages.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use std::path::Path;
use tokio::process::Command;

use super::{Image, Packing};

/// Unpacks packages with their dependencies into a root file system and prints it as a tar archive. It doesn't
/// configure them, which would take minutes and few programs need.
const SCRIPT: &str = r#"
set -euo pipefail
dir=$1; shift
mkdir -p "$dir"/{debs/partial,rootfs/usr/{bin,sbin,lib,lib64},rootfs/tmp}
for link in bin sbin lib lib64; do ln -s "usr/$link" "$dir/rootfs/$link"; done
: >"$dir/status"
# Lists of its own: those of this machine are locked while another test updates them.
mkdir -p "$dir/lists/partial"
apt=(apt-get -qq -o Dir::State::lists="$dir/lists" -o Dir::Cache="$dir")
"${apt[@]}" update >&2
"${apt[@]}" install -y --no-install-recommends --download-only \
  -o Dir::State::status="$dir/status" -o Dir::Cache::archives="$dir/debs" coreutils dash "$@" >&2
for deb in "$dir"/debs/*.deb; do
  dpkg-deb --fsys-tarfile "$deb" | tar -x --keep-directory-symlink -C "$dir/rootfs"
done
cd "$dir/rootfs"
rm -rf usr/share/{doc,man,info,locale,perl} usr/lib/llvm-* usr/lib/*/libLLVM* usr/lib/*/perl
printf 'root:x:0:0::/tmp:/bin/sh\npostgres:x:999:999::/tmp:/bin/sh\n' >etc/passwd
printf 'root:x:0:\npostgres:x:999:\n' >etc/group
chmod 1777 tmp
# Else made when dash is set up.
ln -sf dash usr/bin/sh
tar -c --owner=0 --group=0 .
"#;

/// Image with a shell, the usual commands and these packages. Its default command is a shell script.
pub async fn debian(dir: &Path, packages: &[&str], script: &str) -> Result<Image> {
    let mut command = Command::new("bash");
    let output = command.args(["-c", SCRIPT, "debian"]).arg(dir).args(packages).output().await?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "packages {packages:?}: {error}");
    std::fs::remove_dir_all(dir).context("removing the files of the image")?;
    let path = "/usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin";
    let config = json!({"Env": [format!("PATH={path}"), "LC_ALL=C.UTF-8"], "Cmd": ["/bin/sh", "-ec", script]});
    Image::new(&config, &[(output.stdout, Packing::Gzip)])
}
