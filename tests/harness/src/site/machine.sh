#!/bin/bash
# Usage: machine.sh DIR NAME. Becomes process 1 of a machine with file systems of its own, in namespaces that are made
# already. It installs nothing: the programs of this machine are there, and what is changed stays in DIR.
set -euo pipefail
dir=$1 name=$2 root=$1/root
mount --make-rprivate /
mkdir -p "$dir"/{root,usr,usr.work,var,var.work,state,tmp}
mount -t tmpfs -o mode=755 root "$root"
mkdir -p "$root"/{usr,var,etc,proc,sys,dev,run,tmp,root,opt,mnt,srv,old}
for link in bin sbin lib lib64; do ln -s "usr/$link" "$root/$link"; done
mount -t overlay -o "lowerdir=/usr,upperdir=$dir/usr,workdir=$dir/usr.work" usr "$root/usr"
mount -t overlay -o "lowerdir=/var,upperdir=$dir/var,workdir=$dir/var.work" var "$root/var"
# The PATH of this machine may have directories that the new one lacks.
for program in kubectl docker-registry busybox runc; do
  found=$(command -v "$program") || continue
  case $(realpath "$found") in /usr/bin/"$program" | /usr/sbin/"$program") continue ;; esac
  rm -f "$root/usr/bin/$program"
  touch "$root/usr/bin/$program"
  mount --bind -o ro "$found" "$root/usr/bin/$program"
done
cp -a /etc/. "$root/etc/"
echo "$name" >"$root/etc/hostname"
printf '127.0.0.1 localhost %s\n' "$name" >"$root/etc/hosts"
# Containers have overlays of their own, which can't lie on an overlay.
mkdir -p "$root/var/lib/trireme"
mount --bind "$dir/state" "$root/var/lib/trireme"
mount --bind "$dir/tmp" "$root/tmp"
mount -t tmpfs -o mode=755 run "$root/run"
mount --rbind /dev "$root/dev"
mount -t proc proc "$root/proc"
mount -t sysfs sys "$root/sys"
if [ -f /sys/fs/cgroup/cgroup.controllers ]; then
  mount -t cgroup2 cgroup "$root/sys/fs/cgroup"
else
  mount -t tmpfs -o mode=755 cgroup "$root/sys/fs/cgroup"
  for controller in /sys/fs/cgroup/*/; do
    controller=$(basename "$controller") at=$root/sys/fs/cgroup/$(basename "$controller")
    mkdir -p "$at"
    case $controller in
      unified) mount -t cgroup2 cgroup "$at" ;;
      systemd) mount -t cgroup -o none,name=systemd cgroup "$at" ;;
      *) mount -t cgroup -o "$controller" cgroup "$at" ;;
    esac
  done
fi
hostname "$name"
cd "$root"
pivot_root . old
umount -l /old
cd /
exec >/var/log/init.log 2>&1 </dev/null
touch /run/up
# Buries processes that their parents have left.
while :; do sleep 1000000 & wait -n || true; done
