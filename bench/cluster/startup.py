#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measure the time from launching `pyralog dev --temporary` until it has acknowledged a produce to a new topic.

    bench/cluster/startup.py PROGRAM [OPTION...]

The client sends the requests of an idempotent Kafka producer with acks=all, and never retries. The data is in $TMPDIR.
"""

import json
import statistics
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "test" / "harness"))
import kafka_raw
import wire

RUNS = 21


def steps(node):
    """Yield the name of each step when it is complete."""
    with kafka_raw.Connection(json.loads(node.stdout.readline())["kafka_address"]) as connection:
        yield "announced"
        connection.call("api_versions", 0)
        connection.call("metadata", 12, topics=[{"name": "new"}], allow_auto_topic_creation=True)
        yield "topic created"
        producer = connection.call("init_producer_id", 1)["producer_id"]
        yield "producer id"
        batch = wire.batch_of([b"hello"], (producer, 0, 0))
        response = connection.call(
            "produce", 9, acks=-1, timeout_ms=10000, topic_data=[{"name": "new", "partition_data": [{"records": batch}]}]
        )
        assert response["responses"][0]["partition_responses"][0]["error_code"] == 0, response
        yield "acknowledged"


def run():
    start = time.monotonic()
    with subprocess.Popen([sys.argv[1], "dev", "--temporary", *sys.argv[2:]], stdout=subprocess.PIPE) as node:
        try:
            times = {step: time.monotonic() - start for step in steps(node)}
        finally:
            node.terminate()
    return {**times, "stopped": time.monotonic() - start}


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    runs = [run() for _ in range(RUNS)]
    for name in runs[0]:
        values = [1000 * one[name] for one in runs]
        print(f"{name:14} p50 {statistics.median(values):6.1f} ms   max {max(values):6.1f} ms")
