# SPDX-License-Identifier: Apache-2.0
"""Tests pyralog-load against failing nodes, and its machine-readable reports.

Most tests of the embedded mode are in cli/test_load.c.
"""

import contextlib
import csv
import json
import re
import signal
import subprocess
import tempfile
import time
import unittest
import urllib.request
from pathlib import Path

import harness

SECONDS_MAX = 120
SMALL = "--wal-file-bytes=1MiB"
SYNC_IN_BATCHES = {"topics.defaults.sync": "batch", "topics.defaults.sync_interval_ms": 7}


def load_program():
    return harness.program().with_name("pyralog-load")


class Load(unittest.TestCase):
    """Helpers that run pyralog-load."""

    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="pyralog-load-")))

    def enterContext(self, context):
        value = context.__enter__()
        self.addCleanup(context.__exit__, None, None, None)
        return value

    def start(self, *words):
        process = subprocess.Popen([load_program(), *words], cwd=self.directory, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def end(self, process, status, error=""):
        """Wait for @process. Check its exit @status and that stderr is one line matching @error, or empty."""
        output, complaint = process.communicate(timeout=SECONDS_MAX)
        self.assertEqual(process.returncode, status, output + complaint)
        self.assertRegex(complaint, rf"\A{error}\n\Z" if error else r"\A\Z")
        return output


class Results(Load):
    """Tests of the reports, using an embedded store."""

    def test_files(self):
        """load_results: the JSON, CSV and HTML reports agree"""
        output = self.end(
            self.start(
                "--embedded=store",
                SMALL,
                "--mode=mixed",
                "--size=100B:9,1KiB..2KiB:1",
                "--threads=2",
                "--rate=2000",
                "--count=4000",
                "--verify",
                "--report=all.json",
                "--report=all.csv",
                "--report=all.html",
            ),
            0,
        )
        kept = json.loads((self.directory / "all.json").read_text())
        self.assertEqual((kept["program"], kept["format"], kept["interrupted"]), ("pyralog-load", 1, False))
        self.assertEqual(kept["options"]["mode"], "mixed")
        self.assertEqual(kept["acknowledged"], "once the record is on stable storage")
        self.assertTrue(kept["verify"]["passed"])
        for role in ("append", "read"):
            tally = kept[role]
            self.assertIn(f"({tally['records']:,} records in ", output)
            self.assertGreater(tally["bytes"], 100 * tally["records"])
            self.assertEqual(sum(second["records"] for second in tally["over_time"]), tally["records"])
            latency = [tally["latency_ns"][name] for name in ("min", "p50", "p90", "p99", "p99.9", "p99.99")]
            self.assertEqual(latency, sorted(latency))
            curve = tally["latency_ns"]["curve"]
            self.assertEqual(curve, sorted(curve))
            self.assertEqual(dict(map(tuple, curve))[90], tally["latency_ns"]["p90"])
        with open(self.directory / "all.csv", newline="", encoding="utf-8") as file:
            rows = list(csv.DictReader(file))
        self.assertEqual(sum(int(row["records"]) for row in rows if row["role"] == "append"), kept["append"]["records"])
        self.assertEqual(len(rows), len(kept["append"]["over_time"]) + len(kept["read"]["over_time"]))
        page = (self.directory / "all.html").read_text()
        inside = re.search(r'<script type="application/json" id="results">(.*?)</script>', page, re.DOTALL)
        self.assertEqual(json.loads(inside[1]), {"names": [""], "runs": [kept]})
        self.assertNotRegex(page, r"(src|href)=|@import|url\(")  # The page must be self-contained.

    @harness.margin
    def test_comparison(self):
        """load_baseline: a regression against the baseline exits with status 4"""
        self.end(self.start("--embedded=fast", SMALL, "--sync=os", "--rate=4000", "--duration=1s", "--report=fast.json"), 0)
        slow = ["--embedded=slow", SMALL, "--sync=os", "--rate=400", "--duration=1s", "--baseline=fast.json"]
        self.assertIn("rate         4000 in A, 400 in B\n", self.end(self.start(*slow, "--report=slow.json"), 0))
        self.end(
            self.start(*slow, "--fail-over=50%", "--json"),
            4,
            r"pyralog-load: worse than 'fast.json' by more than 50%: append records/s [0-9]+, was [0-9,]+ \(.*",
        )
        output = self.end(
            self.start("--compare", "fast.json", "slow.json", "--fail-over=50%", "--report=both.html"), 4, "pyralog-load: worse than .*"
        )
        self.assertRegex(output, r"\n  records/s +[0-9,]+ +[0-9,]+ +(/ 10|-[89][0-9]\.[0-9]%)  worse\n")
        self.end(self.start("--compare", "slow.json", "slow.json", "--fail-over=0"), 0)
        self.assertIn('{"names":["fast.json","slow.json"],"runs":[{', (self.directory / "both.html").read_text())

    @harness.margin
    def test_outstanding(self):
        """load_writer: at a fixed rate, acknowledgements are timed on arrival, not when the window fills"""
        kept = json.loads(
            self.end(self.start("--embedded=store", SMALL, "--sync=os-now", "--rate=1100", "--async=2000", "--duration=2s", "--json"), 0)
        )
        self.assertLess(kept["append"]["latency_ns"]["p50"], 400e6)  # Collecting them late would measure about 900 ms.

    @harness.margin
    def test_rate(self):
        """load_writer: --rate limits the appends, and the report leaves out the warm-up"""
        process = self.start("--embedded=store", SMALL, "--sync=os", "--rate=400", "--warmup=500ms", "--duration=1s", "--json")
        self.assertIn(json.loads(self.end(process, 0))["append"]["records"], range(200, 501))

    def test_refusals(self):
        """load_results: invalid report and baseline files are rejected before the run starts"""
        (self.directory / "other.json").write_text("{}")
        begin = ["--embedded=store", "--duration=1h"]
        self.end(self.start(*begin, "--report=none/x.json"), 1, "pyralog-load: --report: create 'none/x.json': No such .*")
        self.end(self.start(*begin, "--report=x.txt"), 2, "pyralog-load: --report: 'x.txt' must end in .*")
        self.end(self.start(*begin, "--baseline=other.json"), 2, "pyralog-load: --baseline: 'other.json' is not a pyralog-load result; .*")
        self.end(self.start("--compare", "other.json"), 2, "pyralog-load: --compare takes two results: .*")
        self.end(self.start(*begin, "--fail-over=10%"), 2, "pyralog-load: --fail-over needs .*")
        self.assertFalse((self.directory / "store").exists())


class Tables(Load):
    def test_ycsb(self):
        """load_tables: YCSB A to F run against a served table, which is filled once"""
        cluster = self.enterContext(contextlib.closing(harness.Cluster(1, with_proxy=False)))
        cluster.start()
        node = cluster.nodes[1]
        words = [f"--cluster={node.client}", "--keys=500", "--threads=4", "--duration=400ms", "--json"]

        def table():
            with urllib.request.urlopen(f"http://{node.http}/api/v1/tables/load", timeout=SECONDS_MAX) as response:
                found = json.load(response)
            return found["keys"], [int(version) for version in found["position"].split(",")]

        self.end(self.start(*words, "--table=c", "--partitions=3", "--level=quorum"), 0)
        keys, versions = table()
        self.assertEqual((keys, len(versions), sum(versions)), (500, 3, 500))
        for mix, operations in (
            ("a", {"get", "put"}),
            ("b", {"get", "put"}),
            ("d", {"get", "insert"}),
            ("e", {"scan", "insert"}),
            ("f", {"get", "change"}),
        ):
            result = json.loads(self.end(self.start(*words, f"--table={mix}"), 0))
            counts = {name: row["operations"] for name, row in result.items() if isinstance(row, dict) and "p50" in row}
            self.assertEqual(sum(counts.values()), result["all"]["operations"])
            self.assertTrue(counts and counts.keys() <= operations, result)
            written = sum(counts.get(name, 0) for name in ("put", "insert", "change"))
            expected = keys + counts.get("insert", 0), sum(versions) + written
            keys, versions = table()
            self.assertEqual((keys, sum(versions)), expected, result)
        self.end(self.start(*words, "--table=a", "--partitions=2"), 2, ".*--partitions: topic 'load' has 3; .*")

    def test_reports(self):
        """load_tables: a table workload has reports, and is compared with a baseline"""
        words = ["--embedded=store", SMALL, "--table=a", "--keys=500", "--sync=os", "--duration=50ms"]
        self.end(self.start(*words, "--report=a.json", "--report=a.csv", "--report=a.html"), 0)
        kept = json.loads((self.directory / "a.json").read_text())
        with open(self.directory / "a.csv", newline="", encoding="utf-8") as file:
            self.assertEqual(sum(int(row["records"]) for row in csv.DictReader(file) if row["role"] == "all"), kept["all"]["operations"])
        self.assertIn('"table":"a"', (self.directory / "a.html").read_text())

        kept["all"]["records_per_second"] *= 1e6
        (self.directory / "fast.json").write_text(json.dumps(kept))
        worse = "pyralog-load: worse than 'fast.json' by more than 50%: all ops/s .*"
        self.end(self.start(*words, "--baseline=fast.json", "--fail-over=50%"), 4, worse)
        self.assertRegex(self.end(self.start("--compare", "a.json", "a.json", "--fail-over=0"), 0), r"\nall +A +B +CHANGE\n  ops/s ")
        self.end(self.start("--embedded=log", SMALL, "--count=1", "--report=log.json"), 0)
        self.end(self.start("--compare", "a.json", "log.json"), 2, ".* have no figures in common; .*")


class Configured(Load):
    """Tests against a node whose default sync policy is not `always`."""

    def setUp(self):
        super().setUp()
        cluster = self.enterContext(contextlib.closing(harness.Cluster(1, SYNC_IN_BATCHES, with_proxy=False)))
        cluster.start()
        self.address = f"--cluster={cluster.nodes[1].client}"

    def test_policy(self):
        """load_cluster: a new topic or table gets the cluster's policy, unless --sync names another"""
        for words, policy in (
            ("--topic=log --count=1", "batch:7ms"),
            ("--topic=table --table=c --keys=10 --duration=10ms", "batch:7ms"),
            ("--topic=interval --count=1 --sync=batch", "batch:7ms"),
            ("--topic=always --count=1 --sync=always", "always"),
        ):
            output = self.end(self.start(self.address, *words.split()), 0)
            self.assertIn(f"  policy     sync {policy}, write quorum 1 and read quorum 1 of 1 replica\n", output)
        self.end(self.start(self.address, "--topic=log", "--sync=batch:9ms"), 2, ".*already has the policy batch:7ms; .*")

    def test_suite(self):
        """load_suite: each of the five workloads has figures and a report"""
        output = self.end(self.start(self.address, "--suite", "--duration=50ms", "--size=32B", "--json", "--report=row.json"), 0)
        rows = json.loads(output)["suite"]
        self.assertEqual([row["name"] for row in rows], ["write-single", "write-100", "write-1000", "read-single", "read-sequential"])
        for row in rows:
            kept = json.loads((self.directory / f"row-{row['name']}.json").read_text())
            self.assertEqual(row["records_per_second"], kept["read" if "read" in row["name"] else "append"]["records_per_second"])
            self.assertIn("sync batch:7ms", row["policy"])


class NodeFailures(Load):
    """Tests against a three-node cluster with node failures."""

    def setUp(self):
        super().setUp()
        self.cluster = self.enterContext(contextlib.closing(harness.Cluster(3, with_proxy=False)))
        self.cluster.start()
        self.address = "--cluster=" + ",".join(str(node.client) for node in self.cluster.nodes.values())

    def wait_for_records(self, process):
        """Wait until the --ack-file of @process shows acknowledgements."""
        path = self.directory / "acks"
        harness.wait_for("an acknowledgement", lambda: path.exists() and path.read_text().count("\n") > 100)
        self.assertIsNone(process.poll())

    def written(self, unit):
        """Return the total of the "bytes" or "records" that clients have sent to all nodes."""
        total = 0
        for node in self.cluster.nodes.values():
            with urllib.request.urlopen(f"http://{node.http}/metrics", timeout=SECONDS_MAX) as response:
                found = re.findall(rf"(?m)^pyralog_written_{unit}_total\S* (\d+)$", response.read().decode())
            total += sum(map(int, found))
        return total

    def test_compression(self):
        """load_cluster: --compression reduces the bytes sent, and records read back unchanged"""
        self.end(
            self.start(
                self.address,
                "--threads=2",
                "--size=1KiB",
                "--batch=50",
                "--count=5000",
                "--verify",
                "--compression=lz4",
                "--report=all.json",
            ),
            0,
        )
        kept = json.loads((self.directory / "all.json").read_text())
        self.assertEqual(kept["options"]["compression"], "lz4")
        harness.wait_for("the metrics count all records", lambda: self.written("records") >= 5000)
        self.assertLess(self.written("bytes"), kept["append"]["bytes"] / 2)
        self.assertGreater(self.written("bytes"), 0)

    def test_node_failures(self):
        """load_cluster: survives a leader failure; quorum loss gives a one-line error, or none after Ctrl-C"""
        process = self.start(
            self.address, "--threads=4", "--count=2000", "--rate=500", "--verify", "--ack-file=acks", "--retention-size=1GiB"
        )
        self.wait_for_records(process)
        self.cluster.kill(1)
        self.assertIn("2,000 acknowledged: none missing, repeated, out of order or changed", self.end(process, 0))

        (self.directory / "acks").unlink()
        process = self.start(self.address, "--threads=4", "--async=8", "--verify", "--duration=1h", "--timeout=1h", "--ack-file=acks")
        self.wait_for_records(process)
        self.cluster.kill(2)
        time.sleep(0.5)  # Let all in-flight appends block.
        process.send_signal(signal.SIGINT)
        output = self.end(process, 1)  # It does not wait for --timeout.
        self.assertIn("interrupted; 32 appends were not acknowledged; nothing was verified", output)
        self.assertIn("  throughput ", output)

        self.end(
            self.start(self.address, "--timeout=500ms"),
            1,
            "pyralog-load: .*no leader responded within 500 ms; check pyralog cluster status and the nodes' logs",
        )
