# SPDX-License-Identifier: Apache-2.0
"""Run a short mixed workload on instrumented programs, to get the profile that guides the optimization of a release.

The compiler optimizes code that the workload never runs for size. So each path whose speed matters needs a load here.
"""

import os
import sys
import tempfile
from pathlib import Path
from unittest import mock

from .target import ROOT, run

SECONDS = 2
# The options of pyralog-load, for clusters and for an embedded store.
LOADS = [
    "--topic=lone",
    "--topic=single --threads=30",
    "--topic=single --mode=read --order=random --threads=20",
    "--topic=bulk --threads=4 --batch=1000 --count=2000000",
    "--topic=bulk --mode=read",
    "--topic=spread --mode=mixed --partitions=100 --size=1000B --rate=5000 --async=64 --keys=1000",
    "--topic=packed --batch=100 --count=500000 --compression=lz4 --sync=batch:5ms",
    "--topic=table --table=mixed --keys=20000 --threads=16",
]
# The number of records for kcat, and its producer's settings: lone records, and Java's batch size.
KAFKA_LOADS = [(3000, ["batch.num.messages=1", "max.in.flight=1"]), (300_000, ["batch.size=16384", "enable.idempotence=true"])]


def load(programs, target):
    for options in LOADS:
        run(programs / "pyralog-load", target, f"--duration={SECONDS}s", "--quiet", *options.split())


def load_kafka(cluster, scratch):
    kcat = ["kcat", "-b", cluster.kafka_bootstrap]
    records = scratch / "records"
    for number, (count, settings) in enumerate(KAFKA_LOADS):
        topic = f"kafka-{number}"
        records.write_text("".join(f"{index}:{os.urandom(50).hex()}\n" for index in range(count)))
        run(*cluster.command("topic", "create", topic, "--partitions=16"))
        run(*kcat, "-P", "-t", topic, "-K:", "-l", records, *(f"-X{setting}" for setting in settings))
        run(*kcat, "-G", topic, "-o", "beginning", "-c", count, "-q", "-f", "", topic)


def train(build, profile):
    """Run the instrumented programs of Meson's directory @build, and write the file @profile."""
    sys.path.append(str(ROOT / "test" / "harness"))
    import harness

    programs = build / "src" / "cli"
    with tempfile.TemporaryDirectory(dir=build) as name:
        scratch = Path(name)
        with mock.patch.dict(os.environ, PYRALOG_BUILD=str(build), LLVM_PROFILE_FILE=str(scratch / "%p.profraw")):
            for count in (1, 3):
                with harness.Cluster(count, with_proxy=False, keep=scratch / f"cluster-{count}") as cluster:
                    cluster.start()
                    load(programs, f"--cluster={cluster.nodes[1].client}")
                    load_kafka(cluster, scratch)
                    cluster.stop(*cluster.nodes)  # A node writes its counts when it exits.
            load(programs, f"--embedded={scratch / 'store'}")
        run("llvm-profdata-22", "merge", f"--output={profile}", *scratch.glob("*.profraw"))
