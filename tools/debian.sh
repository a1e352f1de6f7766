#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Check that Pyralog builds and runs on a minimal installation of a Debian release. Needs root.
#
#   tools/debian.sh RELEASE DIRECTORY [COMMAND]     for example: tools/debian.sh trixie build/trixie
#
# The script installs RELEASE in DIRECTORY unless it is already there, copies the working tree to
# /src in it, and runs the shell command COMMAND in that chroot. The default command runs
# tools/run.sh, tools/package.sh deb and tools/test.sh. A second run keeps /src/build.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
if [ $# -lt 2 ] || [ $# -gt 3 ]; then
    echo "usage: ${0##*/} RELEASE DIRECTORY [COMMAND]" >&2
    exit 2
fi
chroot=$(realpath -m "$2")
command=${3:-"tools/run.sh && tools/package.sh deb && tools/test.sh"}

[ -x "$chroot/usr/bin/apt-get" ] || debootstrap --variant=minbase "$1" "$chroot"
cp /etc/resolv.conf /etc/hosts "$chroot/etc"
mkdir -p "$chroot/src"
find "$chroot/src" -mindepth 1 -maxdepth 1 ! -name build -exec rm -rf {} +
git -C "$root" ls-files -z --cached --others --exclude-standard |
    tar -C "$root" --null --ignore-failed-read -T - -c | tar -C "$chroot/src" -x

# The mounts and processes are in namespaces of their own, so none outlives the command.
exec unshare --mount --pid --kill-child bash -ec '
    mount --bind "$0" "$0"
    mount -t proc proc "$0/proc"
    mount --rbind /dev "$0/dev"
    mount --rbind /sys "$0/sys"
    chroot "$0" env -i -C /src HOME=/root LANG=C.UTF-8 PATH=/usr/local/bin:/usr/sbin:/usr/bin sh -c "$1"
    exit' "$chroot" "$command"
