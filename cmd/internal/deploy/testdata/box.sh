#!/usr/bin/env bash
# Sets up a box for container engines, and runs a command in it. When the command ends, so does everything in the box.
# The box has no link to the machine's network. Of the machine's files, it can write only BOX and Go's build cache.
# Usage: BOX=DIR GOCACHE=DIR OUTSIDE="$(readlink /proc/self/ns/*)" unshare -mnpui --fork --mount-proc --kill-child box.sh COMMAND...
set -eu
for kind in mnt net pid uts ipc; do
	if [[ $$ != 1 || $OUTSIDE != *"$kind:["* || $OUTSIDE == *"$(readlink /proc/self/ns/$kind)"* ]]; then
		echo "box.sh: this is not process 1 in a new $kind namespace" >&2
		exit 2
	fi
done

mkdir -p "$BOX"/{etc,etc.work,lib,log,bin,sys,home,tmp}
mount --bind "$BOX" "$BOX"
mount --bind "$GOCACHE" "$GOCACHE"
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$BOX/etc,workdir=$BOX/etc.work" /etc
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /dev/shm
mount --bind "$BOX/lib" /var/lib
mount --bind "$BOX/log" /var/log
# crun refuses a mix of both versions of control groups.
if mountpoint -q /sys/fs/cgroup/unified; then umount /sys/fs/cgroup/unified; fi
for point in / $(findmnt -Rnlo TARGET /sys); do mount -o remount,bind,ro "$point"; done
for dir in /proc/sys/{vm,kernel,fs}; do mount --bind -o ro "$dir" "$dir"; done
# A kubelet sets these for the whole machine unless it finds them so. It gets plain files.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
	kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
	file=$BOX/sys/$(basename "${setting%=*}")
	echo "${setting#*=}" >"$file"
	mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount --make-rshared /

hostname box
ip link set lo up
ip link add v0 type veth peer v1
ip link set v0 up
ip link set v1 up
ip addr add 10.77.0.1/24 dev v0
ip route add default dev v0
echo 1 >/proc/sys/net/ipv4/ip_forward
rm -f /etc/resolv.conf /etc/hosts
echo 'nameserver 10.77.0.1' >/etc/resolv.conf
printf '127.0.0.1 localhost\n10.77.0.1 box\n' >/etc/hosts
rm -rf /etc/containers /etc/docker /etc/containerd
mkdir /etc/containers
echo '{"default": [{"type": "insecureAcceptAnything"}]}' >/etc/containers/policy.json

# The engines get a runtime that needs no control groups, and cannot load kernel modules.
printf '#!/bin/sh\nLD_LIBRARY_PATH=%s exec %s --cgroup-manager=disabled "$@"\n' "${LD_LIBRARY_PATH:-}" "$(command -v crun)" >"$BOX/bin/runc"
printf '#!/bin/sh\nexit 1\n' >"$BOX/bin/modprobe"
chmod +x "$BOX"/bin/*
export PATH=$BOX/bin:$PATH HOME=$BOX/home TMPDIR=$BOX/tmp

# This shell stays process 1, to reap orphans.
"$@" &
wait $!
