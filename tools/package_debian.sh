#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Build the Debian packages in build/deb: pyralog (programs and systemd unit), libpyralog1 and
# libpyralog-dev. See docs/guides/install.md.
#
# The code is compiled in build/package, with the options of the release build. Root is needed only
# to install missing build dependencies.
set -euo pipefail
umask 022
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
build=$root/build/package
output=$root/build/deb
work=$output/work
if [ $# -gt 0 ]; then
    echo "usage: ${0##*/}" >&2
    exit 2
fi

bash "$root/tools/setup.sh" package </dev/null
# As debuild does, use only Debian's tools. Another compiler may link to libraries that no package has.
export PATH=/usr/sbin:/usr/bin
if [ ! -e "$build/build.ninja" ]; then
    CC=$(bash "$root/tools/compiler.sh") meson setup --prefix=/usr \
        --libdir="lib/$(dpkg-architecture -qDEB_HOST_MULTIARCH)" \
        -Dtests=disabled -Dzstd=enabled -Dsnappy=enabled -Dsqlite=enabled "$build" "$root"
fi
# Build only what is installed, which leaves out the benchmarks and examples.
ninja -C "$build" build.ninja
mapfile -t targets < <(meson introspect --targets "$build" | python3 -c '
import json, os, sys
for target in json.load(sys.stdin):
    if target["installed"]:
        print(os.path.relpath(target["filename"][0], sys.argv[1]))' "$build")
ninja -C "$build" "${targets[@]}"

rm -rf "$output"
mkdir -p "$work"
trap 'rm -rf "$work"' EXIT
cp -r "$root/packaging/debian" "$root/configs" "$work"
DESTDIR=$work/debian/tmp meson install --no-rebuild --quiet -C "$build"

version=$(sed -n "s/^  version: '\(.*\)',$/\1/p" "$root/meson.build")
seconds=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2>/dev/null || date +%s)}
# Until the release, the version sorts before it, and apt treats a later commit as an upgrade.
if grep -qF "## $version (unreleased)" "$root/CHANGELOG.md"; then
    version+="~dev$(date -u -d "@$seconds" +%Y%m%d%H%M%S)"
fi
. /etc/os-release
cat >"$work/debian/changelog" <<EOF
pyralog ($version) ${VERSION_CODENAME:-unstable}; urgency=medium

  * Built by tools/package.sh. CHANGELOG.md lists the changes.

 -- $(sed -n 's/^Maintainer: //p' "$work/debian/control")  $(date -u -R -d "@$seconds")
EOF
cp "$root/CHANGELOG.md" "$work"
(cd "$work" && dpkg-buildpackage --build=binary --no-sign --no-pre-clean --no-check-builddeps)
ls "$output"/*.deb
