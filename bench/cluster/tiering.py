# SPDX-License-Identifier: Apache-2.0
"""Measure tiered storage against SeaweedFS on loopback: its cost to producers, remote reads, and a topic far larger than the disks.

The S3 server shares the CPUs with the nodes. The references therefore make it do the same work, with the same request sizes.
"""

import base64
import collections
import contextlib
import hashlib
import json
import os
import re
import statistics
import subprocess
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import harness
import kafka_raw
import proxy
import seaweed

MIB, GIB = 1 << 20, 1 << 30
OBJECT_BYTES, BLOCK_BYTES, PARALLEL_GETS = 16 * MIB, 2 * MIB, 8  # As in a node with the default settings.
RECORD_BYTES, DELAY_MS = 1024, 30
BULK = f"--size={RECORD_BYTES}B --batch=100 --async=8"
TIERED = "remote.storage.enable=true"
SETTINGS = {"storage.shards": 1, "storage.wal.files_max": 4, "storage.wal.file_bytes": 16 * MIB, "storage.remote.upload_interval_ms": 1000}
UPLOADED_END, LOCAL_START = -6, -4  # Kafka's special timestamps.


@contextlib.contextmanager
def cluster_up(options, count=1, disk_bytes=0, delay_ms=0):
    """Yield a running cluster and its S3 server, whose requests take @delay_ms longer."""
    with contextlib.ExitStack() as closing:
        directory = Path(closing.enter_context(tempfile.TemporaryDirectory(dir=options.dir)))
        s3 = closing.enter_context(seaweed.Server(directory / "s3"))
        if delay_ms:
            network = closing.enter_context(contextlib.closing(proxy.Network({1: s3.port, 2: s3.port})))
            network.set(1, 2, "open", delay_ms)
            s3.port = network.ports[1, 2]
            s3.endpoint = f"http://{harness.HOST}:{s3.port}"
        os.environ.update(s3.env)
        settings = SETTINGS | {"storage.remote.url": s3.url("bench"), "storage.remote.endpoint": s3.endpoint}
        disks = dict.fromkeys(range(1, count + 1), disk_bytes) if disk_bytes else None
        cluster = closing.enter_context(harness.Cluster(count, settings, disks, with_proxy=False, keep=directory / "nodes"))
        cluster.start()
        yield cluster, s3


def create(cluster, topic, *settings):
    words = ["topic", "create", "--partitions=1", *(f"--config={setting}" for setting in settings), topic]
    harness.wait_for(f"{topic} is created", lambda: cluster.type(*words).returncode == 0)


def load(cluster, topic, words):
    """Run pyralog-load with the options @words, and return its report."""
    return json.loads(
        subprocess.check_output(
            [
                harness.program().with_name("pyralog-load"),
                f"--cluster={cluster.nodes[1].client}",
                f"--topic={topic}",
                "--json",
                "--quiet",
                *words.split(),
            ]
        )
    )


def mib_per_s(report, mode):
    return report[mode]["records_per_second"] * RECORD_BYTES / MIB


def offset_at(cluster, topic, timestamp):
    """Return the leader's answer to ListOffsets, or -1."""
    topics, offsets = [{"name": topic, "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": timestamp}]}], []
    for node in cluster.nodes.values():
        with kafka_raw.Connection(node.kafka_address) as connection:
            offsets.append(connection.call("list_offsets", replica_id=-1, topics=topics)["topics"][0]["partitions"][0]["offset"])
    return max(offsets)


def await_offset(cluster, topic, timestamp, offset):
    harness.wait_for(f"{topic} is uploaded", lambda: offset_at(cluster, topic, timestamp) >= offset)


def requests(cluster):
    """Return the number of requests that the nodes have sent to the store, by verb."""
    time.sleep(1.1)  # A shard publishes its counters once per second.
    counts = collections.Counter()
    for node in cluster.nodes.values():
        for verb, count in re.findall(r'^pyralog_remote_requests_total\S*"(\w+)"} (\d+)', node.get("/metrics", 30).read().decode(), re.M):
            counts[verb.upper()] += int(count)
    return counts


def summarize(what, pairs, target):
    ratios = [value / reference for value, reference in pairs]
    value, reference = map(statistics.median, zip(*pairs))
    print(
        f"{what}: {value:.0f} MiB/s against {reference:.0f} MiB/s, ratio {statistics.median(ratios):.2f} "
        f"({min(ratios):.2f} to {max(ratios):.2f}); the target is {target}"
    )


def produce(options):
    """Row T1: producing to a tiered topic reaches 0.8 times an untiered topic beside an equal upload by another program."""
    count, body, pairs = options.mib * MIB // RECORD_BYTES, os.urandom(OBJECT_BYTES), []
    with cluster_up(options) as (cluster, s3), ThreadPoolExecutor(8) as pool:

        def put(key):
            digest = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
            assert s3.request("PUT", key, body, {"Content-MD5": digest})[0] == 200

        load(cluster, "warm", f"{BULK} --count=100000")
        for run in range(options.runs):
            create(cluster, f"tiered{run}", TIERED)
            create(cluster, f"plain{run}")
            os.sync()
            tiered = load(cluster, f"tiered{run}", f"{BULK} --count={count}")
            objects = len(s3.keys("bench/topics/"))
            await_offset(cluster, f"tiered{run}", UPLOADED_END, count)
            objects = options.mib * MIB // OBJECT_BYTES - (len(s3.keys("bench/topics/")) - objects)
            os.sync()
            puts = [pool.submit(put, f"other/{run}/{number}") for number in range(objects)]
            plain = load(cluster, f"plain{run}", f"{BULK} --count={count}")
            print(f"  while producing, the node uploaded {objects} objects, and the other program {sum(one.done() for one in puts)}")
            for one in puts:
                one.result()
            pairs.append((mib_per_s(tiered, "append"), mib_per_s(plain, "append")))
    summarize("produce while uploading", pairs, 0.8)


def read(options):
    """Row T1: with 30 ms added to each request, a consumer of remote data reaches 0.7 times a plain parallel download."""
    count, pairs = options.mib * MIB // RECORD_BYTES, []
    with cluster_up(options, delay_ms=DELAY_MS) as (cluster, s3), ThreadPoolExecutor(PARALLEL_GETS) as pool:

        def get(block):
            status, body = s3.request("GET", block[0], headers={"Range": f"bytes={block[1]}-{block[1] + BLOCK_BYTES - 1}"})
            assert status == 206, body
            return len(body)

        create(cluster, "old", TIERED, "local.retention.bytes=1", f"segment.bytes={MIB}")
        load(cluster, "old", f"{BULK} --count={count}")
        await_offset(cluster, "old", LOCAL_START, count - 2 * MIB // RECORD_BYTES)
        listing = s3.request("GET", "", query={"list-type": 2, "prefix": "bench/topics/"})[1].decode()
        blocks = [
            (key, at)
            for key, size in re.findall(r"<Key>([^<]*)</Key>.*?<Size>(\d+)", listing)
            for at in range(0, int(size) - BLOCK_BYTES + 1, BLOCK_BYTES)
        ]
        for _ in range(options.runs):
            cluster.stop()  # To empty the cache.
            cluster.start()
            await_offset(cluster, "old", UPLOADED_END, count)
            begun = time.monotonic()
            reference = sum(pool.map(get, blocks)) / MIB / (time.monotonic() - begun)
            pairs.append((mib_per_s(load(cluster, "old", "--mode=read"), "read"), reference))
    summarize(f"remote read with {DELAY_MS} ms per request", pairs, 0.7)


@contextlib.contextmanager
def phase(cluster, name, total_bytes):
    """Print the speed, the requests and the largest node's memory during the body, and fail if the memory keeps growing."""

    def sample():
        while not done.wait(0.1):
            pages = [Path(f"/proc/{node.process.pid}/status").read_text() for node in cluster.nodes.values()]
            samples.append(max(int(re.search(r"VmRSS:\s*(\d+)", page)[1]) >> 10 for page in pages))

    samples, done, before = [], threading.Event(), requests(cluster)
    threading.Thread(target=sample, daemon=True).start()
    begun = time.monotonic()
    try:
        yield
    finally:
        done.set()
    rate = total_bytes / MIB / (time.monotonic() - begun)
    peaks = [max(samples[len(samples) * part // 4 : len(samples) * (part + 1) // 4]) for part in range(4)]
    costs = ", ".join(f"{count * GIB / total_bytes:.0f} {verb}" for verb, count in (requests(cluster) - before).items())
    print(f"{name}: {rate:.0f} MiB/s; peak memory in each quarter: {peaks} MiB; requests per GiB: {costs}", flush=True)
    if peaks[3] > max(peaks[:2]) + 128:  # The upload buffers come and go.
        raise harness.ClusterError("the memory of a node grows with the topic")


def larger_than_disks(options):
    """Write and verify a topic ten times the size of each of three nodes' disks; report memory and requests per GiB. Needs root."""
    total_bytes = 10 * options.mib * MIB
    count = total_bytes // RECORD_BYTES
    with cluster_up(options, 3, options.mib * MIB) as (cluster, _):
        acks = cluster.directory / "acks"
        create(cluster, "large", TIERED, f"local.retention.bytes={options.mib * MIB // 8}")
        print(f"{total_bytes / GIB:.1f} GiB on three disks of {options.mib} MiB")
        with phase(cluster, "write", total_bytes):  # At a fixed rate, because a producer that outruns the store fills the disks.
            load(cluster, "large", f"{BULK} --count={count} --rate={options.mib * MIB // 10 // RECORD_BYTES} --ack-file={acks}")
            await_offset(cluster, "large", UPLOADED_END, count)
        with phase(cluster, "read and verify", total_bytes):
            load(cluster, "large", f"--verify-against={acks}")


SCENARIOS = [produce, read, larger_than_disks]
