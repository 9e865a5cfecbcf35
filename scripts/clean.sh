#!/usr/bin/env bash
# Deletes the data directory of a dev cluster that has ended: clean.sh DIR.
set -euo pipefail
dir=$(realpath -m "$1")
refuse() { echo "error: $dir was not deleted: $1" >&2; exit 1; }

[ -e "$dir" ] || exit 0
if [ ! -f "$dir/lock" ] || [ ! -f "$dir/cluster.json" ]; then
  rmdir "$dir" 2>/dev/null || refuse "it contains no cluster of trireme dev"
  exit 0
fi
exec 9<"$dir/lock"
flock --nonblock 9 || refuse "its cluster is running; stop it with Ctrl-C"
# A killed cluster leaves the mounts of volumes, and rm would empty the directories behind them.
mounts=$(LC_ALL=C.UTF-8 findmnt --list --noheadings --output TARGET)
[[ $mounts != *"$dir/"* ]] || refuse "it has mounts; start the cluster and stop it with Ctrl-C"
rm -rf --one-file-system "$dir"
