#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Make the release build usable without installing it, and print how. Called by tools/run.sh.
#
# It creates symbolic links to the programs in build/bin, and to the libraries in build/lib. The
# links to pyralog-sim and to the libraries start to work once those are built. It also links the
# programs into ~/.local/bin or /usr/local/bin, whichever is first found to be writable and on the
# PATH. It never replaces or shadows an existing program. PYRALOG_LINK_DIRS overrides the
# colon-separated list of directories; set it to "" to create nothing outside build/.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
bin=$root/build/bin
lib=$root/build/lib
programs=(pyralog pyralog-load pyralog-sim)
directories=${PYRALOG_LINK_DIRS-${HOME-}/.local/bin:/usr/local/bin}

# Succeed if links in the directory $1 would be on the PATH, and would replace or shadow nothing.
can_link_into() {
    local name path
    [[ :$PATH: == *":$1:"* && -d $1 && -w $1 ]] || return 1
    for name in "${programs[@]}"; do
        for path in "$1/$name" "$(command -v "$name" || true)"; do
            [[ ! -e $path && ! -L $path || $path -ef $bin/$name || $(readlink "$path") == "$bin/$name" ]] || return 1
        done
    done
}

mkdir -p "$bin" "$lib"
for name in "${programs[@]}"; do
    ln -sfn "../src/cli/$name" "$bin/$name"
done
for name in libpyralog.so libpyralog.so.1 libpyralog.a; do
    ln -sfn "../src/lib/$name" "$lib/$name"
done

IFS=: read -ra candidates <<<"$directories"
for directory in "${candidates[@]}"; do
    can_link_into "$directory" || continue
    for name in "${programs[@]}"; do
        [ -L "$directory/$name" ] || ln -s "$bin/$name" "$directory/$name"
    done
    echo "pyralog and pyralog-load are now on your PATH, as links in $directory."
    printf 'To undo this: rm %q/pyralog{,-load,-sim}\n' "$directory"
    break
done
if ! [ "$(command -v pyralog || true)" -ef "$bin/pyralog" ]; then
    echo "To put pyralog and pyralog-load on your PATH:"
    printf '    export PATH=%q:"$PATH"\n' "$bin"
fi
echo "To start your own cluster:"
echo "    pyralog dev"
echo "To build the C library and pyralog-sim, and then a program that uses the library:"
printf '    ninja -C %q library simulator\n' "$root/build"
printf '    cc program.c -I%q -L%q -Wl,-rpath,%q -lpyralog\n' "$root/include" "$lib" "$lib"
