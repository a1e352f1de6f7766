#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
#
# src/lib/join.sh - merge the modules' archives into one whose only global symbols are pyr_*.
#
#   join.sh OUTPUT MODULE.a... -- COMPILER...
#
# The objects are linked into one relocatable object, and all other symbols are made local, so that
# they cannot clash with an application's own functions, such as list_push or wal_open.
set -eu

output=$1
shift
modules=
while [ "$1" != -- ]; do
    modules="$modules $1"
    shift
done
shift

object=${output%.a}.o
# The archive paths come from meson and contain no spaces. OBJCOPY and AR can override the tools.
# shellcheck disable=SC2086
"$@" -r -nostdlib -o "$object" -Wl,--whole-archive $modules -Wl,--no-whole-archive
"${OBJCOPY:-objcopy}" --wildcard --keep-global-symbol='pyr_*' "$object"
rm -f "$output"
"${AR:-ar}" rcsD "$output" "$object"
rm -f "$object"
