#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measure the cost of TLS, and what one abusive client does to the others, on three real nodes.

    security.py                  run every scenario; takes about five minutes
    security.py tls --runs 5     run only this one
"""
import argparse
import contextlib
import json
import multiprocessing
import ssl
import statistics
import subprocess
import sys
import threading
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "test" / "harness"))
import harness  # noqa: E402
import wire  # noqa: E402

BULK = "--size=1000B --batch=100 --async=8"
VICTIM = "--topic=victim --rate=500 --async=16"
QUOTA = "--produce-bytes=2MiB --fetch-bytes=2MiB --requests=500"
GUESSERS = 32


def load(cluster, user, words):
    """Return the command line of pyralog-load with the options @words."""
    return [harness.program().with_name("pyralog-load"), f"--cluster={cluster.nodes[1].client}", *words.split(),
            *(cluster.security.options(user) if cluster.security else [])]


def report(cluster, words):
    path = cluster.directory / "report.json"
    subprocess.run(load(cluster, "victim", f"{words} --report={path}"), stdout=subprocess.DEVNULL, check=True)
    return json.loads(path.read_text())


@contextlib.contextmanager
def cluster_up(count, is_secure):
    """Start a cluster, and fill its WAL files once, because their creation takes disk bandwidth."""
    with harness.Cluster(count, {"storage.wal.files_max": 4, "storage.wal.file_bytes": 32 << 20}, with_proxy=False,
                         is_secure=is_secure) as cluster:
        cluster.start()
        if is_secure:
            cluster.security.add_users(cluster, "victim", "abuser")
        report(cluster, "--topic=filled --size=1000B --batch=10 --async=64 --count=130000")
        yield cluster


def epochs(cluster):
    return json.loads(cluster.type("topic", "describe", "victim", "--json").stdout)["partitions"][0]["epoch"]


def tls(options):
    """Row S1: bulk writes and reads with TLS and a login reach 0.75 times those in plaintext."""
    for count in (1, 3):
        with cluster_up(count, False) as plain, cluster_up(count, True) as secure:
            for mode, words in (("append", f"{BULK} --count=300000"), ("read", "--mode=read")):
                rates = [[report(cluster, f"--topic=bulk{run} {words}")[mode]["records_per_second"] for cluster in (plain, secure)]
                         for run in range(options.runs)]
                ratios = [with_tls / without for without, with_tls in rates]
                yield (f"{count} node(s), {mode}: {statistics.median(ratios):.2f} times plaintext ({min(ratios):.2f} to {max(ratios):.2f}), "
                       f"{statistics.median(rate[1] for rate in rates):,.0f} records/s")


def guess_passwords(cluster):
    def guess(number):
        while True:
            with contextlib.suppress(OSError, wire.WireError), wire.Client(str(cluster.nodes[number].client), 60, context=context,
                                                                           source="127.0.0.2") as client:
                client.ask("LOGIN", mechanism="PLAIN", message="\0victim\0a wrong password")
    context = ssl.create_default_context(cafile=cluster.security.native.ca)
    for index in range(GUESSERS):
        threading.Thread(target=guess, args=[index % len(cluster.nodes) + 1]).start()


@contextlib.contextmanager
def abusing(cluster, words):
    """Run pyralog-load with @words as a user with a quota, or guess passwords if @words is None."""
    if words:
        process = subprocess.Popen(load(cluster, "abuser", f"{words} --duration=1h --timeout=10m"), stdout=subprocess.DEVNULL)
    else:
        process = multiprocessing.Process(target=guess_passwords, args=[cluster])
        process.start()
    try:
        time.sleep(3)  # Quotas and failed logins are allowed a burst.
        yield
        if (process.poll() if words else process.exitcode) is not None:
            raise harness.ClusterError("the abusive client has ended")
    finally:
        process.kill()
        (process.wait if words else process.join)()


def abuse(options):
    """One abusive client raises the p99 latency of another by at most 2 times, and causes no election."""
    def p99():
        """Return the median of each second's p99, in ms, because one stall of the disk would dominate an overall p99."""
        seconds = report(cluster, f"{VICTIM} --duration={options.seconds}s")["append"]["over_time"]
        return statistics.median(second["p99_ns"] / 1e6 for second in seconds)

    with cluster_up(3, True) as cluster:
        cluster.type("user", "quota", "abuser", *QUOTA.split()).check_returncode()
        p99()
        for name, words in {"bulk writes": f"--topic=victim {BULK} --threads=4", "small writes": "--topic=victim --async=256 --threads=8",
                            "random reads": "--topic=filled --mode=read --order=random --batch=1000 --threads=16",
                            "wrong passwords": None}.items():
            pairs, epoch = [], epochs(cluster)
            for _ in range(options.runs):
                before = p99()
                with abusing(cluster, words):
                    pairs.append((before, p99()))
            before, during = (statistics.median(column) for column in zip(*pairs))
            yield (f"{name}: p99 {before:.1f} ms before and {during:.1f} ms meanwhile, {during / before:.2f} times; "
                   f"{'no' if epochs(cluster) == epoch else 'an'} election")


def main():
    scenarios = {"tls": tls, "abuse": abuse}
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("scenario", nargs="?", choices=scenarios, help="default: all")
    parser.add_argument("--runs", type=int, default=3, help="pairs of runs for each figure (3)")
    parser.add_argument("--seconds", type=int, default=5, help="length of a run of the abuse scenario (5)")
    options = parser.parse_args()
    for name in [options.scenario] if options.scenario else scenarios:
        print(scenarios[name].__doc__)
        for line in scenarios[name](options):
            print(f"  {line}", flush=True)


if __name__ == "__main__":
    main()
