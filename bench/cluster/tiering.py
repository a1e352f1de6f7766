# SPDX-License-Identifier: Apache-2.0
"""Row T1: what does tiered storage cost producers, and how fast are remote reads? The store is SeaweedFS on loopback.

The S3 server shares the CPUs with the nodes. The references therefore make it do the same work, with the same request sizes.
"""

import base64
import contextlib
import hashlib
import json
import os
import re
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import harness
import kafka_raw
import proxy
import seaweed

MIB = 1 << 20
OBJECT_BYTES, BLOCK_BYTES, PARALLEL_GETS = 16 * MIB, 2 * MIB, 8  # As in a node with the default settings.
RECORD_BYTES, RECORDS, DELAY_MS = 1024, 512 * 1024, 30
BULK = f"--size={RECORD_BYTES}B --batch=100 --async=8"
TIERED = "remote.storage.enable=true"
SETTINGS = {"storage.shards": 1, "storage.wal.files_max": 4, "storage.wal.file_bytes": 16 * MIB, "storage.remote.upload_interval_ms": 1000}
UPLOADED_END, LOCAL_START = -6, -4  # Kafka's special timestamps.


@contextlib.contextmanager
def cluster_up(parent, delay_ms=0):
    """Yield a running cluster and its S3 server, whose requests take @delay_ms longer."""
    with contextlib.ExitStack() as closing:
        directory = Path(closing.enter_context(tempfile.TemporaryDirectory(dir=parent)))
        s3 = closing.enter_context(seaweed.Server(directory / "s3"))
        if delay_ms:
            network = closing.enter_context(contextlib.closing(proxy.Network({1: s3.port, 2: s3.port})))
            network.set(1, 2, "open", delay_ms)
            s3.port = network.ports[1, 2]
            s3.endpoint = f"http://{harness.HOST}:{s3.port}"
        os.environ.update(s3.env)
        settings = SETTINGS | {"storage.remote.url": s3.url("bench"), "storage.remote.endpoint": s3.endpoint}
        cluster = closing.enter_context(harness.Cluster(1, settings, with_proxy=False, keep=directory / "nodes"))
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


def bytes_per_s(report, mode):
    return report[mode]["records_per_second"] * RECORD_BYTES


def offset_at(cluster, topic, timestamp):
    """Return the leader's answer to ListOffsets, or -1."""
    topics, offsets = [{"name": topic, "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": timestamp}]}], []
    for node in cluster.nodes.values():
        with kafka_raw.Connection(node.kafka_address) as connection:
            offsets.append(connection.call("list_offsets", replica_id=-1, topics=topics)["topics"][0]["partitions"][0]["offset"])
    return max(offsets)


def await_offset(cluster, topic, timestamp, offset):
    harness.wait_for(f"{topic} is uploaded", lambda: offset_at(cluster, topic, timestamp) >= offset)


def produce(parent):
    """Return the rate of a tiered topic, and that of an untiered topic beside an equal upload by another program."""
    body = os.urandom(OBJECT_BYTES)
    with cluster_up(parent) as (cluster, s3), ThreadPoolExecutor(8) as pool:

        def put(key):
            digest = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
            assert s3.request("PUT", key, body, {"Content-MD5": digest})[0] == 200

        load(cluster, "warm", f"{BULK} --count=100000")
        create(cluster, "tiered", TIERED)
        create(cluster, "plain")
        os.sync()
        tiered = load(cluster, "tiered", f"{BULK} --count={RECORDS}")
        key_count = len(s3.keys("bench/topics/"))
        await_offset(cluster, "tiered", UPLOADED_END, RECORDS)
        # The other program uploads as many objects as the node did while the producer ran.
        objects = RECORDS * RECORD_BYTES // OBJECT_BYTES - (len(s3.keys("bench/topics/")) - key_count)
        os.sync()
        puts = [pool.submit(put, f"other/{number}") for number in range(objects)]
        plain = load(cluster, "plain", f"{BULK} --count={RECORDS}")
        for one in puts:
            one.result()
    return bytes_per_s(tiered, "append"), bytes_per_s(plain, "append")


def read(parent):
    """Return the rate of a consumer of remote data, and that of a plain parallel download."""
    with cluster_up(parent, DELAY_MS) as (cluster, s3), ThreadPoolExecutor(PARALLEL_GETS) as pool:

        def get(block):
            status, body = s3.request("GET", block[0], headers={"Range": f"bytes={block[1]}-{block[1] + BLOCK_BYTES - 1}"})
            assert status == 206, body
            return len(body)

        create(cluster, "old", TIERED, "local.retention.bytes=1", f"segment.bytes={MIB}")
        load(cluster, "old", f"{BULK} --count={RECORDS}")
        await_offset(cluster, "old", LOCAL_START, RECORDS - 2 * MIB // RECORD_BYTES)
        listing = s3.request("GET", "", query={"list-type": 2, "prefix": "bench/topics/"})[1].decode()
        blocks = [
            (key, at)
            for key, size in re.findall(r"<Key>([^<]*)</Key>.*?<Size>(\d+)", listing)
            for at in range(0, int(size) - BLOCK_BYTES + 1, BLOCK_BYTES)
        ]
        cluster.stop()  # To empty the cache.
        cluster.start()
        await_offset(cluster, "old", UPLOADED_END, RECORDS)
        begun = time.monotonic()
        reference = sum(pool.map(get, blocks)) / (time.monotonic() - begun)
        return bytes_per_s(load(cluster, "old", "--mode=read"), "read"), reference


def run(parent, case):
    """Yield the result for bench/run."""
    measure, against = {"produce": (produce, "untiered, beside an upload"), "read": (read, "a parallel download")}[case]
    value, reference = measure(parent)
    yield {"case": case, "value": value, "unit": "bytes/s", "sync": "always", "against": against, "against_value": reference}
