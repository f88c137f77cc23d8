#!/usr/bin/env bash
# Usage: systemd.sh PACKAGE ROOT
#
# Boots Debian under systemd-nspawn, where systemd-guest.sh tests the package before and after a reboot. ROOT is a
# directory that keeps an unchanged Debian from one run to the next. It is created if it is missing.
checks=$(dirname "$(realpath "$0")")
source "$checks/common.sh"
package=$(realpath "$1")
root=$(realpath -m "$2")

require debootstrap systemd-nspawn findmnt
hierarchy=$(findmnt -nft cgroup2 -o TARGET) || skip "systemd needs version 2 of cgroups"
group=$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/pbft-check-$$
mkdir "$group" || skip "systemd needs a cgroup of its own"
work=$(mktemp -d)
trap 'rm -rf "$work"; eventually find "$group" -depth -type d -exec rmdir {} +' EXIT

if [ ! -d "$root" ]; then
  unshare --mount debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,curl,iproute2 bookworm \
    "$work/new" >"$work/debootstrap.log" || fail "$(tail "$work/debootstrap.log")"
  mv "$work/new" "$root"
fi

cd "$work"
mkdir share disk
cp "$package" share/pbft.deb
cp "$checks"/{common,systemd-guest}.sh share
cp -a "$root" root
cat >root/etc/systemd/system/check.service <<UNIT
[Unit]
After=multi-user.target
Wants=dbus.service
FailureAction=poweroff

[Service]
ExecStart=/bin/bash /share/systemd-guest.sh
StandardOutput=append:/share/log
UNIT
ln -s ../check.service root/etc/systemd/system/multi-user.target.wants/

# boot gives the guest a cgroup tree, a /run and a network of its own, so that the host needs no systemd.
boot() {
  local code=133 # This is how systemd-nspawn asks for a reboot.
  mount -t tmpfs tmpfs /run
  mount -t tmpfs tmpfs /sys/fs/cgroup
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
  mount -t tmpfs tmpfs disk

  while [ "$code" = 133 ]; do
    code=0
    SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn --boot --directory root --register=no --keep-unit \
      --link-journal=no --private-network --console=read-only --bind "$PWD/share:/share" --bind "$PWD/disk:/disk" ||
      code=$?
  done
}
export -f boot

(
  echo "$BASHPID" >"$group/cgroup.procs" &&
    exec timeout -s KILL 20m unshare --mount --cgroup --net --pid --kill-child --mount-proc bash -ec boot
) >console 2>&1 </dev/null || true # The guest's files tell how far it got.

[ -e share/log ] || skip "systemd does not boot on this machine: $(tail -n 3 console)"
[ -e share/passed ] || fail "$(tail -n 5 console; tail -n 70 share/log)"
grep '^ok: ' share/log
