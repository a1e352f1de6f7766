#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Check that Pyralog builds and runs on a minimal installation of a Debian release. Needs root.
#
#   tools/debian.sh [--without-optional] RELEASE [DIRECTORY [COMMAND]]
#
# The script installs RELEASE, such as trixie, in a temporary directory, copies the working tree to
# /src in it, and runs tools/run.sh and tools/test.sh in that chroot. With --without-optional, apt
# there refuses to install the optional packages of tools/setup.sh.
#
# To investigate a failure, name a DIRECTORY, and optionally another shell COMMAND. The directory is
# kept, and the next run reuses its packages and /src/build.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
refused_packages=
if [ "${1-}" = --without-optional ]; then
    refused_packages=$(bash "$root/tools/setup.sh" --list optional | xargs)
    shift
fi
if [ $# -lt 1 ] || [ $# -gt 3 ] || [[ $1 == -* ]]; then
    echo "usage: ${0##*/} [--without-optional] RELEASE [DIRECTORY [COMMAND]]" >&2
    exit 2
fi
if [ "$(id -u)" -ne 0 ]; then
    echo "${0##*/}: creating a chroot needs root; run this command with sudo" >&2
    exit 2
fi
if [ $# -eq 1 ]; then
    scratch=$(mktemp -d --tmpdir="${TMPDIR:-/var/tmp}")
    trap 'rm -rf --one-file-system "$scratch"' EXIT
fi
chroot=$(realpath -m "${2:-$scratch/root}")
command=${3:-"tools/run.sh && tools/test.sh"}

command -v debootstrap >/dev/null || bash "$root/tools/setup.sh" platforms
[ -x "$chroot/usr/bin/apt-get" ] || debootstrap --variant=minbase "$1" "$chroot"
if [ -n "$refused_packages" ]; then
    printf 'Package: %s\nPin: version *\nPin-Priority: -1\n' "$refused_packages" >"$chroot/etc/apt/preferences.d/optional"
fi
cp /etc/resolv.conf /etc/hosts "$chroot/etc"
mkdir -p "$chroot/src"
find "$chroot/src" -mindepth 1 -maxdepth 1 ! -name build -exec rm -rf {} +
git -C "$root" ls-files -z --cached --others --exclude-standard |
    tar -C "$root" --null --ignore-failed-read -T - -c | tar -C "$chroot/src" -x

# The mounts and processes are in namespaces of their own, so none outlives the command.
unshare --mount --pid --kill-child bash -ec '
    mount --bind "$0" "$0"
    mount -t proc proc "$0/proc"
    mount --rbind /dev "$0/dev"
    mount --rbind /sys "$0/sys"
    chroot "$0" env -i -C /src HOME=/root LANG=C.UTF-8 PATH=/usr/local/bin:/usr/sbin:/usr/bin sh -c "$1"
    exit' "$chroot" "$command"
