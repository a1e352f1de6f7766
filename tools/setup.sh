#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Install the Debian packages that Pyralog needs.
#
#   tools/setup.sh [LEVEL]          install the missing packages (default level: test)
#   tools/setup.sh --list LEVEL     print the packages, one per line, and change nothing
#
# The levels are:
#   run     build and run Pyralog
#   package run, plus the tools that build the Debian packages
#   test    run, plus the test suite
#   peers   test, plus the systems that the benchmarks compare against
#   interop test, plus the tools that install the Kafka clients and the packages for `tools/test.sh --interop`
#   long    interop, plus the file systems, cross compilers and emulator for `tools/test.sh --long`
#
# The script runs apt-get as root or through `sudo -n`. If neither is possible, it prints the command
# to run and exits with status 2. If nothing is missing, it needs no network or privileges. It does
# not start the services of installed packages, and concurrent runs wait for each other.
set -euo pipefail
export LC_ALL=C
# This script's tests set PYRALOG_SETUP_ROOT to redirect the two system files that it writes.
policy=${PYRALOG_SETUP_ROOT-}/usr/sbin/policy-rc.d
lock=${PYRALOG_SETUP_ROOT-}/run/pyralog-setup.lock

packages_run=(
    gcc libc6-dev meson ninja-build pkg-config python3
    liburing-dev liblz4-dev libcjson-dev libnng-dev libisal-dev libxxhash-dev zlib1g-dev libzstd-dev
    libsnappy-dev libmicrohttpd-dev libcurl4-openssl-dev libjs-dygraphs libsqlite3-dev libssl-dev openssl
)
packages_package=(debhelper dpkg-dev)
packages_test=(
    chromium sqlite3
    python3-dev python3-cffi python3-setuptools python3-pytest
    g++ binutils clang-14 clang-format-14 clang-tidy-14 llvm-14 libclang-rt-14-dev
    libcmocka-dev librdkafka-dev kcat mandoc cppcheck spin e2fsprogs mount util-linux procps prometheus
)
packages_peers=(librocksdb-dev liblmdb-dev etcd-server redis-server mmdebstrap)
packages_interop=(ca-certificates make patch dpkg-dev rapidjson-dev python3-venv openjdk-17-jdk-headless maven)
packages_interop+=(debhelper lintian debootstrap systemd iproute2 curl python3-yaml mypy)
# Go and Node.js often come from their makers instead, and NodeSource's package conflicts with Debian's.
command -v go >/dev/null || packages_interop+=(golang-go)
command -v npm >/dev/null || packages_interop+=(npm)
packages_long=(
    xfsprogs btrfs-progs gcc-aarch64-linux-gnu gcc-s390x-linux-gnu qemu-user-static
)

usage() {
    printf 'usage: %s [run|package|test|peers|interop|long] | --list LEVEL\n' "${0##*/}" >&2
    exit 2
}

# Print the packages of level $1 and of the levels that it includes.
level_packages() {
    case "$1" in
    run) printf '%s\n' "${packages_run[@]}" ;;
    package) printf '%s\n' "${packages_run[@]}" "${packages_package[@]}" ;;
    test) printf '%s\n' "${packages_run[@]}" "${packages_test[@]}" ;;
    peers) printf '%s\n' "${packages_run[@]}" "${packages_test[@]}" "${packages_peers[@]}" ;;
    interop) printf '%s\n' "${packages_run[@]}" "${packages_test[@]}" "${packages_interop[@]}" ;;
    long) level_packages interop && printf '%s\n' "${packages_long[@]}" ;;
    *) usage ;;
    esac
}

# Print those of the given packages that are not installed.
missing_of() {
    local installed package
    installed=$(dpkg-query -W -f='${db:Status-Abbrev} ${Package}\n' "$@" 2>/dev/null || true)
    for package in "$@"; do
        grep -qx "[hi]i  *$package" <<<"$installed" || printf '%s\n' "$package"
    done
}

# Install the given packages as root, without prompting and without starting services.
install_as_root() {
    local has_made_policy=false
    local apt=(apt-get -o DPkg::Lock::Timeout=900 -o Acquire::Retries=3 -o Dpkg::Use-Pty=0 -q)
    if [ -d "${policy%/*}" ] && [ ! -e "$policy" ]; then
        printf '#!/bin/sh\n# Left by an interrupted tools/setup.sh; may be removed.\nexit 101\n' >"$policy"
        chmod 755 "$policy"
        has_made_policy=true
        trap 'rm -f "$policy"' EXIT
    fi
    export DEBIAN_FRONTEND=noninteractive
    # The package lists may be missing or stale. Refresh them only if the installation fails.
    if ! "${apt[@]}" install -y --no-install-recommends "$@" </dev/null; then
        "${apt[@]}" update </dev/null
        "${apt[@]}" install -y --no-install-recommends "$@" </dev/null
    fi
    if [ "$has_made_policy" = true ]; then
        rm -f "$policy"
        trap - EXIT
    fi
}

main() {
    local level=test
    case "${1-}" in
    --list)
        [ $# -eq 2 ] || usage
        level_packages "$2"
        return 0
        ;;
    -*) usage ;;
    *)
        [ $# -le 1 ] || usage
        level=${1:-test}
        ;;
    esac

    local wanted missing
    level_packages "$level" >/dev/null
    mapfile -t wanted < <(level_packages "$level")
    if ! command -v dpkg-query >/dev/null 2>&1; then
        printf 'setup: this is not a Debian system; install the equivalents of: %s\n' "${wanted[*]}" >&2
        exit 2
    fi
    mapfile -t missing < <(missing_of "${wanted[@]}")
    [ "${#missing[@]}" -gt 0 ] || return 0

    if [ "$(id -u)" -ne 0 ]; then
        if command -v sudo >/dev/null 2>&1 && sudo -n true </dev/null 2>/dev/null; then
            sudo -n bash "$(realpath "${BASH_SOURCE[0]}")" "$level" </dev/null
            return
        fi
        printf 'setup: these packages are missing, and installing them needs root. Run:\n\n' >&2
        printf '    sudo apt-get install -y --no-install-recommends %s\n\n' "${missing[*]}" >&2
        exit 2
    fi

    printf 'setup: installing %s\n' "${missing[*]}" >&2
    # Check again after taking the lock: a concurrent run may have installed the packages.
    exec 9>"$lock"
    flock 9
    mapfile -t missing < <(missing_of "${wanted[@]}")
    [ "${#missing[@]}" -eq 0 ] || install_as_root "${missing[@]}" 1>&2 9>&-

    mapfile -t missing < <(missing_of "${wanted[@]}")
    if [ "${#missing[@]}" -gt 0 ]; then
        printf 'setup: still missing after the install: %s\n' "${missing[*]}" >&2
        exit 1
    fi
}

main "$@"
