#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Rows D5 and D6: what do three nodes send while they are idle, and what does the distance between them cost?

    unshare --map-root-user --net bench/cluster/links.py DIRECTORY SECONDS idle|ROUND_TRIP_MS

The nodes reach each other through a TUN device that returns each packet after a delay, with its two addresses swapped.
So the kernel's TCP sees the delay, and counts whole IP packets. Clients use loopback. The device has no limit on its rate and loses
nothing, but the process behind it shares the cores with the nodes.
"""

import collections
import contextlib
import fcntl
import json
import multiprocessing
import os
import select
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path[:0] = [str(Path(__file__).resolve().parents[2] / directory) for directory in ("bench", "test/harness")]
import clients  # noqa: E402
import harness  # noqa: E402

NEAR, FAR = "10.9.0.1", "10.9.0.2"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
IDLE_PARTITIONS = 100
SETTLE_SECONDS = 45  # By then, the nodes have closed the connections that only replication uses.
ROUND_TRIPS_ALLOWED = 1.2
LATENCY_LOADS = {"1 producer": "--size=100B", "2,000 records/s": "--size=100B --rate=2000 --threads=32 --async=8"}
BULK_LOAD = "--batch=64 --size=16000B --async=16"


def reflect(device, delay_s):
    """Swapping the addresses leaves the checksums valid."""
    queue = collections.deque()
    while True:
        if select.select([device], [], [], max(queue[0][0] - time.monotonic(), 0) if queue else None)[0]:
            packet = os.read(device, 1 << 16)
            queue.append((time.monotonic() + delay_s, packet[:12] + packet[16:20] + packet[12:16] + packet[20:]))
        while queue and queue[0][0] <= time.monotonic():
            os.write(device, queue.popleft()[1])


def create_link(delay_s):
    """Make FAR an address of this machine that packets reach after @delay_s."""
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", b"far", IFF_TUN | IFF_NO_PI))
    for words in "link set lo up", f"address add {NEAR} peer {FAR} dev far", "link set far mtu 65000 txqueuelen 5000 up":
        subprocess.run(["ip", *words.split()], check=True)
    multiprocessing.get_context("fork").Process(target=reflect, args=[device, delay_s], daemon=True).start()


@contextlib.contextmanager
def nodes_at(host, parent, partitions):
    """Yield three nodes that reach each other at @host, once they have a topic with @partitions."""
    settings = {"network.allow_insecure": True, "network.peer_address": lambda node: f"0.0.0.0:{node.peer.number}"}
    with (
        tempfile.TemporaryDirectory(dir=parent) as directory,
        harness.Cluster(3, with_proxy=False, keep=Path(directory) / "cluster") as cluster,
    ):
        for node in cluster.nodes.values():
            node.configure({number: f"{host}:{other.peer.number}" for number, other in cluster.nodes.items()}, settings)
        cluster.start()
        clients.create_topic(cluster, "bench", partitions)
        clients.find_partition(cluster, "bench", 0)
        yield cluster


def link_bytes():
    line = next(line for line in Path("/proc/net/dev").read_text(encoding="utf-8").splitlines() if line.strip().startswith("far:"))
    return int(line.partition(":")[2].split()[0])


def idle(parent, seconds):
    create_link(0)
    with nodes_at(FAR, parent, IDLE_PARTITIONS):
        time.sleep(SETTLE_SECONDS)
        before, start = link_bytes(), time.monotonic()
        time.sleep(seconds)
        return [{"case": "traffic", "value": (link_bytes() - before) / (time.monotonic() - start) * 86400 / 1e9, "unit": "GB/day"}]


def plain_tcp(host, seconds):
    """Return the round trip of a connection to @host in microseconds, and then its rate in bytes per second."""
    with (
        socket.create_server(("0.0.0.0", 0)) as listener,
        socket.create_connection((host, listener.getsockname()[1])) as sender,
        listener.accept()[0] as receiver,
    ):
        round_trips = []
        for _ in range(21):
            start = time.monotonic()
            for source, target in (sender, receiver), (receiver, sender):
                source.sendall(b"x")
                target.recv(1)
            round_trips.append(1e6 * (time.monotonic() - start))

        def send():
            while time.monotonic() < start + seconds:
                sender.sendall(message)
            sender.shutdown(socket.SHUT_WR)

        message, space, total, start = os.urandom(1 << 20), bytearray(1 << 20), 0, time.monotonic()
        threading.Thread(target=send).start()
        while count := receiver.recv_into(space, 0, socket.MSG_WAITALL):
            total += count
        return statistics.median(round_trips), total / (time.monotonic() - start)


def run_loads(host, parent, seconds):
    """Return the p50 of each of LATENCY_LOADS in microseconds, and the rate of BULK_LOAD."""
    with nodes_at(host, parent, 1) as cluster:

        def load(options):
            words = [
                harness.program().with_name("pyralog-load"),
                f"--cluster={cluster.nodes[1].client}",
                "--topic=bench",
                "--json",
                "--warmup=2s",
                f"--duration={seconds}s",
                *options.split(),
            ]
            return json.loads(subprocess.run(words, stdout=subprocess.PIPE, check=True).stdout)["append"]

        latencies = {name: load(options)["latency_ns"]["p50"] / 1e3 for name, options in LATENCY_LOADS.items()}
        return latencies, load(BULK_LOAD)["bytes_per_second"]


def apart(round_trip_ms, parent, seconds):
    create_link(round_trip_ms / 2000)
    round_trip_us, tcp_rate = plain_tcp(FAR, seconds)
    (near_latencies, near_rate), (latencies, rate) = (run_loads(host, parent, seconds) for host in (NEAR, FAR))
    return [
        *(
            {
                "case": name,
                "value": latencies[name],
                "unit": "us",
                "sync": "always",
                "against": "loopback + 1.2 round trips",
                "against_value": near_latencies[name] + ROUND_TRIPS_ALLOWED * round_trip_us,
            }
            for name in LATENCY_LOADS
        ),
        {
            "case": "bulk",
            "value": rate,
            "unit": "bytes/s",
            "sync": "always",
            "against": "the lower of loopback and TCP",
            "against_value": min(near_rate, tcp_rate),
        },
    ]


def main(parent, seconds, case):
    for result in idle(parent, int(seconds)) if case == "idle" else apart(float(case), parent, int(seconds)):
        print(json.dumps(result))


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    main(*sys.argv[1:])
