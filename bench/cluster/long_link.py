#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Compare the bulk throughput of several builds over the Kafka port, on loopback and over a link with a round trip of 20 ms.

    sudo unshare --net bench/cluster/long_link.py PROGRAM...

One kcat produces to a single node and another consumes, each over one connection, so the node's socket buffers decide the rate on the
long link. The link is a TUN device, which returns each packet after a delay, with its two addresses swapped. The data is in $TMPDIR.
"""

import collections
import fcntl
import multiprocessing
import os
import select
import statistics
import struct
import subprocess
import sys
import tempfile
import time

RUNS, RECORD_BYTES, RECORDS, DELAY_S = 7, 10_000, 40_000, 0.01
NEAR, FAR, PORT = "10.9.0.1", "10.9.0.2", 9092
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
CONSUME = ["-C", "-c", str(RECORDS), "-f", "", "-X", "fetch.message.max.bytes=8388608", "-X", "queued.max.messages.kbytes=1000000"]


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
    multiprocessing.Process(target=reflect, args=[device, delay_s], daemon=True).start()


def time_kcat(host, *words):
    start = time.monotonic()
    subprocess.run(["kcat", "-q", "-b", f"{host}:{PORT}", "-t", "bulk", "-p", "0", *words], stdout=subprocess.DEVNULL, check=True)
    return RECORDS * RECORD_BYTES / 1e6 / (time.monotonic() - start)


def run(program, host, records):
    """Return the rates of producing and consuming, in MB/s."""
    with tempfile.TemporaryDirectory() as directory:
        settings = {
            "node.data_dir": directory,
            "network.kafka_address": f"0.0.0.0:{PORT}",
            "log.level": "error",
            "network.kafka_advertised_address": f"{host}:{PORT}",
            "network.allow_insecure": "true",
        }
        with subprocess.Popen([program, "serve", *(f"--set={key}={value}" for key, value in settings.items())]) as node:
            try:
                subprocess.run([program, "topic", "create", "bulk"], stdout=subprocess.DEVNULL, check=True)
                return time_kcat(host, "-P", "-l", records), time_kcat(host, *CONSUME)
            finally:
                node.kill()


def main(programs):
    create_link(DELAY_S)
    with tempfile.NamedTemporaryFile() as records:
        records.write((b"x" * (RECORD_BYTES - 1) + b"\n") * RECORDS)
        records.flush()
        for link, host in ("loopback", NEAR), ("20 ms", FAR):
            turns = [[run(program, host, records.name) for program in programs] for _ in range(RUNS)]
            for program, rates in zip(programs, zip(*turns)):
                produce, consume = (f"{statistics.median(one):5.0f} MB/s ({min(one):.0f} to {max(one):.0f})" for one in zip(*rates))
                print(f"{link:9} produce {produce}   consume {consume}   {program}", flush=True)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    main(sys.argv[1:])
