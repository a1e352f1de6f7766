#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Install the Debian packages that Pyralog needs. On a system without dpkg, list what is missing instead.
#
#   tools/setup.sh [LEVEL]          install the missing packages (default level: test)
#   tools/setup.sh --list LEVEL     print the packages, one per line, and change nothing
#
# The levels are:
#   run        build and run Pyralog
#   package    run, plus the tools with which `tools/package.sh` builds a release
#   test       run, plus what the default tests need
#   ci         test, plus the linters, sanitizers, model checker, browser and Prometheus for `tools/test.sh --ci`
#   clients    test, plus faketime and the tools that install the Kafka clients of `tools/test.sh --nightly`
#   platforms  test, plus the file systems, cross compilers and emulator of `tools/test.sh --nightly`
#   guest      test and package, plus the virtual machine of `tools/test.sh --guest`
#   interop    clients and package, plus the tools that install the other Kafka clients for `tools/test.sh --interop`
#   site       run, plus MkDocs, with which `tools/manual.py` builds the documentation as a site
#   manual     test and site, plus the browser in which `tools/test.sh --nightly` reads that site
#   peers      test, plus the systems that the benchmarks compare against
#   optional   only the packages that the other levels can do without
#
# Every level also installs clang, unless tools/compiler.sh finds a C23 compiler. Debian's GCC is too old for Pyralog itself, but
# compiles the programs that use its library.
#
# Debian's CMake, Go, JDK, Maven, Node.js and Rust are too old for the levels package, clients and interop.
# Install the versions that tools/toolchains.py lists.
#
# The script runs apt-get as root or through `sudo -n`. If neither is possible, it prints the command
# to run and exits with status 2. If nothing is missing, it needs no network or privileges. It does
# not start the services of installed packages, and concurrent runs wait for each other. An optional
# package that cannot be installed is reported, and is not an error.
set -euo pipefail
export LC_ALL=C
# This script's tests set PYRALOG_SETUP_ROOT to redirect the system files that it writes or runs.
policy=${PYRALOG_SETUP_ROOT-}/usr/sbin/policy-rc.d
ccache_links=${PYRALOG_SETUP_ROOT-}/usr/sbin/update-ccache-symlinks
lock=${PYRALOG_SETUP_ROOT-}/run/pyralog-setup.lock

packages_run=(
    gcc g++ libc6-dev meson ninja-build pkg-config python3
    liburing-dev liblz4-dev libcjson-dev libnng-dev libisal-dev libxxhash-dev zlib1g-dev libzstd-dev
    libsnappy-dev libmicrohttpd-dev libcurl4-openssl-dev libjs-dygraphs libsqlite3-dev libssl-dev openssl
    libpcre2-dev librdkafka-dev libprotobuf-dev libprotoc-dev
)
# Clang compiles for every architecture, but each has its own linker.
packages_cross=(clang-22 binutils-x86-64-linux-gnu binutils-aarch64-linux-gnu)
packages_package=(
    debhelper dpkg-dev make patch nasm buildah python3-venv ca-certificates debian-archive-keyring
    kcat libclang-rt-22-dev lld-22 llvm-22 # For the profile of the programs, and to optimize them while linking.
    "${packages_cross[@]}"
)
packages_test=(
    binutils mold libcmocka-dev kcat sqlite3 mandoc e2fsprogs mount util-linux procps
    curl iproute2 libtcmalloc-minimal4 valgrind libuv1-dev
)
packages_ci=(abigail-tools ccache cmake spin chromium prometheus)
packages_ci+=(clang-22 clang-format-22 clang-tidy-22 libclang-rt-22-dev llvm-22) # The sanitizers' reports need llvm-symbolizer.
packages_ci+=(ca-certificates python3-venv) # tools/lint.py installs ruff from PyPI.
packages_clients=(ca-certificates make patch dpkg-dev python3-venv faketime)
packages_site=(mkdocs mkdocs-material python3-pymdownx)
packages_peers=(librocksdb-dev liblmdb-dev etcd-server redis-server)
packages_interop=(rapidjson-dev zstd protobuf-compiler)
packages_interop+=("${packages_package[@]}" lintian debootstrap systemd runc podman qemu-user-static)
packages_platforms=(debootstrap git xfsprogs btrfs-progs qemu-user-static binutils-s390x-linux-gnu "${packages_cross[@]}")
packages_guest=(qemu-system-x86 qemu-utils mmdebstrap)

# The optional packages, and the effect of their absence.
declare -A optional=(
    [g++]="Protobuf schemas are not supported"
    [libprotobuf-dev]="Protobuf schemas are not supported"
    [libprotoc-dev]="Protobuf schemas are not supported"
    [libjs-dygraphs]="the web console has no charts"
    [mold]="linking the tests takes longer"
    [libtcmalloc-minimal4]="the simulators run more slowly"
    [valgrind]="the test that counts instructions is left out"
    [ccache]="a new checkout is compiled from the start"
)

# The C library of Debian 12. It identifies the age of a derived system too, without asking the network.
libc_version_min=2.36

# How to recognize a package without dpkg. The default is a program with the package's name.
declare -A provides=(
    [gcc]="program cc" [abigail-tools]="program abidiff" [ninja-build]="program ninja" [binutils]="program objdump"
    [e2fsprogs]="program chattr" [util-linux]="program setpriv" [procps]="program pgrep" [iproute2]="program ip"
    [libc6-dev]="header stdio.h" [liburing-dev]="header liburing.h" [liblz4-dev]="header lz4.h"
    [libcjson-dev]="header cjson/cJSON.h" [libnng-dev]="header nng/nng.h" [libisal-dev]="header isa-l/crc.h"
    [libxxhash-dev]="header xxhash.h" [zlib1g-dev]="header zlib.h" [libzstd-dev]="header zstd.h"
    [libpcre2-dev]="header pcre2posix.h" [protobuf-compiler]="program protoc"
    [libsnappy-dev]="header snappy-c.h" [libmicrohttpd-dev]="header microhttpd.h" [libsqlite3-dev]="header sqlite3.h"
    [libssl-dev]="header openssl/ssl.h" [libcurl4-openssl-dev]="header curl/curl.h"
    [libuv1-dev]="header uv.h" [libcmocka-dev]="header cmocka.h" [librdkafka-dev]="header librdkafka/rdkafka.h"
    [python3-venv]="module ensurepip"
    [llvm-22]=unchecked [libclang-rt-22-dev]=unchecked [ca-certificates]=unchecked
    [mkdocs-material]="module material" [python3-pymdownx]="module pymdownx"
)

usage() {
    printf 'usage: %s [run|package|test|ci|clients|platforms|guest|interop|site|manual|peers|optional] | --list LEVEL\n' "${0##*/}" >&2
    exit 2
}

# Print the packages of level $1 and of the levels that it includes.
level_packages() {
    case "$1" in
    run) printf '%s\n' "${packages_run[@]}" ;;
    package) printf '%s\n' "${packages_run[@]}" "${packages_package[@]}" ;;
    site) printf '%s\n' "${packages_run[@]}" "${packages_site[@]}" ;;
    manual) level_packages test && printf '%s\n' "${packages_site[@]}" chromium ;;
    test) printf '%s\n' "${packages_run[@]}" "${packages_test[@]}" ;;
    peers) printf '%s\n' "${packages_run[@]}" "${packages_test[@]}" "${packages_peers[@]}" ;;
    ci) level_packages test && printf '%s\n' "${packages_ci[@]}" ;;
    clients) level_packages test && printf '%s\n' "${packages_clients[@]}" ;;
    platforms) level_packages test && printf '%s\n' "${packages_platforms[@]}" ;;
    guest) level_packages test && printf '%s\n' "${packages_package[@]}" "${packages_guest[@]}" ;;
    interop) level_packages clients && printf '%s\n' "${packages_interop[@]}" ;;
    optional) printf '%s\n' "${!optional[@]}" ;;
    *) usage ;;
    esac
}

# Print the package of a C23 compiler, unless the machine has one. It is the newest clang that apt knows.
# Debian 12 has clang-22 only among its security updates.
compiler_package() {
    if ! bash "$(dirname "${BASH_SOURCE[0]}")/compiler.sh" >/dev/null 2>&1; then
        apt-cache pkgnames clang- 2>/dev/null | grep -xE 'clang-(19|2[0-2])' | sort | tail -n 1 | grep . || echo clang-22
    fi
}

# Print those of the given packages that are not installed. A name also counts as installed if another package
# provides it: for libtcmalloc-minimal4, apt installs libtcmalloc-minimal4t64 on Debian 13.
missing_of() {
    local installed package
    installed=$(dpkg-query -W -f='${db:Status-Abbrev} ${Package}, ${Provides}\n' | sed -n 's/^[hi]i //p' | tr ',\n' '  ')
    for package in "$@"; do
        [[ $installed == *" $package "* ]] || printf '%s\n' "$package"
    done
}

# Print those of the given packages that are not optional.
required_of() {
    local package
    for package in "$@"; do
        [ -n "${optional[$package]-}" ] || printf '%s\n' "$package"
    done
}

# Say what is lost without each of the given optional packages.
report_optional() {
    local package
    for package in "$@"; do
        printf 'setup: the optional package %s is not installed, so %s\n' "$package" "${optional[$package]}" >&2
    done
}

# Exit with status 2 if this system's packages are too old to build Pyralog.
check_system_age() {
    local version
    version=$(dpkg-query -W -f='${Version}' libc-bin)
    if dpkg --compare-versions "$version" lt "$libc_version_min"; then
        printf 'setup: this system is too old to build Pyralog: it has glibc %s, and %s is needed.\n' \
            "${version%%-*}" "$libc_version_min" >&2
        printf 'Build on Debian 12, Ubuntu 24.04 or later. The static archive that tools/package.sh builds there\n' >&2
        printf 'also runs on older systems; see docs/guides/install.md.\n' >&2
        exit 2
    fi
}

# Print a description of the $1 (program, header or module) named $2, unless it is installed.
describe_if_missing() {
    case "$1" in
    program) command -v "$2" >/dev/null || echo "the program $2" ;;
    header) cc -E - <<<"#include <$2>" >/dev/null 2>&1 || echo "the library with the header $2" ;;
    module) python3 -c "import $2" 2>/dev/null || echo "the Python module $2" ;;
    esac
}

# Exit with status 2 and a list of what is missing, unless equivalents of all given packages are installed.
check_without_dpkg() {
    local package kind name description missing=()
    for package in $(required_of "$@"); do
        read -r kind name <<<"${provides[$package]-program $package}"
        description=$(describe_if_missing "$kind" "$name")
        [ -z "$description" ] || missing+=("$description (Debian's $package)")
    done
    [ "${#missing[@]}" -gt 0 ] || return 0
    printf 'setup: install these with your package manager, and then run this command again:\n' >&2
    printf '    %s\n' "${missing[@]}" >&2
    exit 2
}

run_apt() {
    DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=900 -o Acquire::Retries=3 -o Dpkg::Use-Pty=0 -q "$@" </dev/null
}

apt_install() {
    run_apt install -y --no-install-recommends "$@"
}

# Install as many of the given packages as possible. The caller checks which ones are still missing.
install_available() {
    local required package
    mapfile -t required < <(required_of "$@")
    apt_install "$@" && return

    if [ "${#required[@]}" -gt 0 ]; then
        # The package lists may be missing or stale. The update also fails if only an unrelated source is unreachable.
        run_apt update || true
        apt_install "$@" && return
        apt_install "${required[@]}" || return 0
    fi

    # One unavailable package makes apt refuse the whole list.
    for package in $(missing_of "$@"); do
        apt_install "$package" || true
    done
}

# Install the given packages as root, without prompting and without starting services.
install_as_root() {
    local has_made_policy=false
    if [ -d "${policy%/*}" ] && [ ! -e "$policy" ]; then
        printf '#!/bin/sh\n# Left by an interrupted tools/setup.sh; may be removed.\nexit 101\n' >"$policy"
        chmod 755 "$policy"
        has_made_policy=true
        trap 'rm -f "$policy"' EXIT
    fi
    install_available "$@"
    # Installing clang does not add its links to /usr/lib/ccache, which .ci/run uses.
    [ ! -x "$ccache_links" ] || "$ccache_links"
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
    mapfile -t wanted < <(level_packages "$level" && compiler_package)
    if ! command -v dpkg-query >/dev/null || ! command -v apt-get >/dev/null; then
        check_without_dpkg "${wanted[@]}"
        return
    fi
    check_system_age
    mapfile -t missing < <(missing_of "${wanted[@]}")
    [ "${#missing[@]}" -gt 0 ] || return 0

    if [ "$(id -u)" -ne 0 ]; then
        if command -v sudo >/dev/null 2>&1 && sudo -n true </dev/null 2>/dev/null; then
            sudo -n bash "$(realpath "${BASH_SOURCE[0]}")" "$level" </dev/null
            return
        fi
        if [ -z "$(required_of "${missing[@]}")" ]; then
            report_optional "${missing[@]}"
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
    if [ -n "$(compiler_package)" ]; then
        run_apt update 1>&2 9>&- || true # Without lists, apt cannot tell which clang it has.
    fi
    mapfile -t wanted < <(level_packages "$level" && compiler_package)
    mapfile -t missing < <(missing_of "${wanted[@]}")
    [ "${#missing[@]}" -eq 0 ] || install_as_root "${missing[@]}" 1>&2 9>&-

    mapfile -t missing < <(missing_of "${wanted[@]}")
    if [ -n "$(required_of "${missing[@]}")" ]; then
        printf 'setup: cannot install %s; see the messages of apt-get above\n' "${missing[*]}" >&2
        exit 1
    fi
    report_optional "${missing[@]}"
}

main "$@"
