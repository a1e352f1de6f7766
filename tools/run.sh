#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Build pyralog and pyralog-load, put them on the PATH, and run a short demonstration.
#
#   tools/run.sh [OPTION]...     options are passed to pyralog-load, such as --size=1KiB or --duration=5s
#
# The demonstration starts a three-node cluster in a temporary directory and writes to it for ten
# seconds. Midway, all nodes are killed with SIGKILL and restarted. The script then reads the topic
# back, and exits with status 0 only if every acknowledged record is there exactly once and in order.
# On a terminal, it then prints the address of the web console, and keeps the cluster running under
# a light load until Ctrl-C.
#
# It uses free ports on localhost and removes its data, also on Ctrl-C. tools/link.sh describes the
# links that it creates.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
build=$root/build

bash "$root/tools/setup.sh" run </dev/null
python=$(bash "$root/tools/python.sh")
mkdir -p "$build"
# The lock waits for a test run that is using build/.
flock "$build/.lock" "$python" -B "$root/tools/build.py" release src/cli/pyralog src/cli/pyralog-load </dev/null
next_steps=$(bash "$root/tools/link.sh")

# Keep the data under build/, because /tmp may be a tmpfs, where fsync costs nothing.
data=$(mktemp -d "$build/demo-XXXXXX")
nodes=
load=
consumer=
stop() {
    trap - INT TERM HUP
    for child in $consumer $load $nodes; do
        kill -KILL "$child" 2>/dev/null || true
        wait "$child" 2>/dev/null || true
    done
    exit "$1"
}
trap 'rm -rf "$data"' EXIT
trap 'stop 130' INT
trap 'stop 143' TERM
trap 'stop 129' HUP

# Start the nodes, with $1 as the first port if given, and wait until they print their addresses.
start_nodes() {
    "$build/src/cli/pyralog" dev --dir="$data/nodes" ${1:+--port=$1} </dev/null >"$data/output" &
    nodes=$!
    for _ in $(seq 300); do
        ! grep -q Ctrl-C "$data/output" || return 0
        kill -0 "$nodes" 2>/dev/null || break
        sleep 0.1
    done
    echo "tools/run.sh: the demonstration cluster did not start within 30 s" >&2
    stop 1
}

start_nodes
addresses=$(awk '$2 ~ /^127/ {printf "%s%s", comma, $2; comma = ","}' "$data/output")
echo "Started three nodes: $addresses"
echo "A record is acknowledged once two of them have it on disk."
echo "Writing to a topic. Midway, all three nodes are killed with SIGKILL and restarted."
# Run in the background, so that this script handles signals immediately.
timeout --kill-after=5 60 "$build/src/cli/pyralog-load" --cluster="$addresses" --threads=16 \
    --ack-file="$data/acks" "$@" </dev/null &
load=$!

# Wait for the first acknowledgments.
while kill -0 "$load" 2>/dev/null && [ ! -s "$data/acks" ]; do sleep 0.1; done
sleep 1
kill -KILL "$nodes"
wait "$nodes" 2>/dev/null || true
port=${addresses%%,*}
start_nodes "${port##*:}"
wait "$load" || stop 1
load=

"$build/src/cli/pyralog-load" --cluster="$addresses" --verify-against="$data/acks" </dev/null || stop 1
"$build/src/cli/pyralog" cluster status --server="$addresses" </dev/null || [ $? = 4 ] || stop 1
echo
echo "No acknowledged record was lost."
echo
echo "$next_steps"

if [ -t 0 ] && [ -t 1 ]; then
    trap 'stop 0' INT
    # The retention limit keeps the disk from filling up.
    "$build/src/cli/pyralog" topic create demo --partitions=6 --segment-bytes=4MiB --retention-bytes=16MiB \
        --server="$addresses" </dev/null >/dev/null || stop 1
    "$build/src/cli/pyralog-load" --cluster="$addresses" --topic=demo --rate=200 --keys=1000 --duration=24h \
        </dev/null >/dev/null 2>&1 &
    load=$!
    "$build/src/cli/pyralog" consume demo --group=demo-readers --follow --server="$addresses" \
        </dev/null >/dev/null 2>&1 &
    consumer=$!
    echo
    echo "The cluster keeps running under a light load. Ctrl-C stops it and removes its data."
    echo "Web console: $(grep -o -m 1 'http://.*' "$data/output")"
    wait "$nodes" || stop 1
    stop 0
fi
kill -INT "$nodes"
wait "$nodes" || stop 1
