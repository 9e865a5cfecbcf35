#!/bin/sh
# crun for tests. It refuses a machine with controllers in both versions of cgroups, so version 2 is hidden from it there.
unified=/sys/fs/cgroup/unified
[ -d $unified ] || exec crun "$@"
exec unshare --mount --propagation slave sh -c "mount -t tmpfs tmpfs $unified && exec crun \"\$@\"" crun "$@"
