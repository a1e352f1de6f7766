# SPDX-License-Identifier: Apache-2.0
"""Row S1: does TLS cost a node more CPU time than its cipher must?

pyralog-load produces and consumes in bulk, with TLS and a login, and in plaintext. The reference is the node's CPU time in plaintext
plus the time in which `openssl speed` encrypts as many bytes.
"""

import json
import re
import subprocess
import tempfile
import time
from pathlib import Path

import harness

RECORD_BYTES = 1000
BULK = f"--size={RECORD_BYTES}B --batch=100 --async=8 --count=500000"
SETTINGS = {"storage.wal.files_max": 4, "storage.wal.file_bytes": 32 << 20}


def cipher_ns_per_byte():
    words = ["openssl", "speed", "-mr", "-seconds", "1", "-bytes", "16384", "-evp", "aes-128-gcm"]
    return 1e9 / float(re.search(r"(?m)^\+F:.*:([\d.]+)$", subprocess.run(words, capture_output=True, text=True, check=True).stdout)[1])


def node_ns_per_byte(parent, is_secure):
    with (
        tempfile.TemporaryDirectory(dir=parent) as directory,
        harness.Cluster(1, SETTINGS, with_proxy=False, is_secure=is_secure, keep=Path(directory, "nodes")) as cluster,
    ):
        cluster.start()
        node = cluster.nodes[1]
        words = [harness.program().with_name("pyralog-load"), f"--cluster={node.client}", "--json"]
        if is_secure:
            cluster.security.add_users(cluster, "bench")
            words += cluster.security.options("bench")

        def measure(mode, options):
            clock = ~node.process.pid << 3 | 2  # Linux's id of the CPU clock of a process.
            before_ns = time.clock_gettime_ns(clock)
            records = json.loads(subprocess.check_output([*words, *options.split()]))[mode]["records"]
            return (time.clock_gettime_ns(clock) - before_ns) / records / RECORD_BYTES

        measure("append", f"--topic=warm {BULK}")  # The node creates its WAL files, and allocates its caches.
        return {"produce": measure("append", f"--topic=bulk {BULK}"), "consume": measure("read", "--topic=bulk --mode=read")}


def run(parent):
    """Yield the results for bench/run."""
    plain, secure, cipher = node_ns_per_byte(parent, False), node_ns_per_byte(parent, True), cipher_ns_per_byte()
    for name, value in secure.items():
        reference = {"against": "plaintext + the cipher", "against_value": plain[name] + cipher}
        yield {"case": name, "value": value, "unit": "ns/byte", "sync": "always", **reference}
