# SPDX-License-Identifier: Apache-2.0
"""Tests `pyralog why --deep`: its findings, its silence on a healthy cluster, and the support archive.

Covers admin/health/readings.c, admin/health/findings.c and cli/cluster/bundle.c.
"""

import contextlib
import http.server
import json
import os
import pathlib
import re
import subprocess
import tarfile
import tempfile
import threading
import unittest
import urllib.request

import harness
import preload

FINDINGS = 4  # Exit status if there are findings.
MIB, GIB = 1 << 20, 1 << 30
FSYNC, READ = "wal_fsync_duration_seconds", "pyralog_read_duration_seconds"
LIVE = {
    "node_unreachable",
    "too_many_shards",
    "fsync_slow",
    "fsync_per_write",
    "fsync_spikes",
    "slow_writes",
    "cache_disabled",
    "small_writes",
    "wal_rotation",
    "small_segments",
    "compaction_backlog",
    "cache_misses",
    "compression_cpu",
    "large_records",
    "cpu_contended",  # This finding and the next are in test_causes.py.
    "fsync_delayed",
    "replication_lag",
    "write_errors",
}
BUSY_DISK = {
    "disk_busy_seconds": [0, 1],
    "disk_request_seconds": [0, 8],
    "disk_reads": 0,
    "disk_read_bytes": 0,
    FSYNC + "_count": [0, 2],
    FSYNC + "_sum": [0, 0.02],
}  # test_slow_disks.py has these findings on real nodes too.
# The other findings need a certain host or a certain share of its CPU. Each is provoked by editing a real reading: a number is
# the value in both readings, and a list has the values in two readings that are one second apart.
EDITS = {
    "oauth_keys_missing": {"pyralog_oauth_keys_missing": 1},
    "clients_throttled": {"pyralog_quota_throttled_seconds_total": [0, 1]},
    "disk_space": {"pyralog_disk_free_bytes": GIB, "pyralog_disk_total_bytes": 20 * GIB, "pyralog_disk_trimmable_bytes": 0},
    "io_wait": {"machine_iowait_seconds": [0, 3], "disk_request_seconds": [0, 0.02], FSYNC + "_count": [0, 2], FSYNC + "_sum": [0, 0.02]},
    "disk_bandwidth": BUSY_DISK | {"disk_writes": [0, 500], "disk_written_bytes": [0, 125 * MIB]},
    "disk_operations": BUSY_DISK | {"disk_writes": [0, 3000], "disk_written_bytes": [0, 12 * MIB]},
    "wal_disk_busy": {
        "wal_devices": 1,
        "wal_disk_busy_seconds": [0, 1],
        "wal_disk_request_seconds": [0, 8],
        "wal_disk_written_bytes": [0, 125 * MIB],
        FSYNC + "_count": [0, 2],
        FSYNC + "_sum": [0, 0.02],
    },
    "data_disk_busy": BUSY_DISK | {"wal_devices": 1, "disk_writes": [0, 500], "disk_written_bytes": [0, 125 * MIB]},
    "slow_recovery": {"recovery_seconds": 42},
    "compaction_heavy": {
        "pyralog_compaction_processed_bytes_total": [0, 100 * MIB],
        "disk_request_seconds": [0, 1],
        FSYNC + "_sum": [0, 1],
        FSYNC + "_count": [0, 100],
        FSYNC + '_bucket{le="0.025"': [0, 80],
        FSYNC + '_bucket{le="0.25"': [0, 100],
    },
    "job_queue": {'pyralog_waits_total{site="job_queue"': [0, 30], 'pyralog_wait_seconds_total{site="job_queue"': [0, 30]},
    "cpu_saturated": {"pyralog_cpu_seconds_total": [0, 3.8]},
    "shard_saturated": {"pyralog_shard_cpu_seconds_total": [5, 6], "pyralog_cpu_seconds_total": [0, 1.2]},
    "shards_share_slow_disk": {
        "shards": 3,
        "disk_request_seconds": [0, 6],
        "wal_flush_total": [0, 2000],
        "wal_flush_bytes_total": [0, 16 * MIB],
        FSYNC + "_count": [0, 2000],
        FSYNC + "_sum": [0, 6],
        FSYNC + '_bucket{le="0.025"': [0, 2000],
        FSYNC + '_bucket{le="0.25"': [0, 2000],
        "pyralog_cpu_seconds_total": [0, 0.3],
    },
    "cpu_quota": {"quota_periods": [0, 10], "quota_periods_throttled": [0, 5]},
    "cpu_stolen": {"machine_steal_seconds": [0, 1]},
    "cpu_overheated": {"thermal_throttles": [4, 6]},
    "small_batches": {
        "pyralog_shard_cpu_seconds_total": [0, 0.8],
        "pyralog_writes_total": [0, 30000],
        "pyralog_written_records_total": [0, 30000],
    },
    "lock_contention": {
        'pyralog_waits_total{site="transport"': [0, 3000],
        'pyralog_wait_seconds_total{site="transport"': [0, 0.8],
        'pyralog_wait_acquisitions_total{site="transport"': [0, 10000],
    },
    "memory_limit": {
        "pyralog_memory_state_bytes": 90 * MIB,
        "pyralog_memory_state_free_bytes": 10 * MIB,
        'pyralog_memory_charged_bytes{use="offsets"': 80 * MIB,
    },
    "swapping": {"swapped_bytes": 200 * MIB},
    "out_of_memory": {"machine_available_bytes": 100 * MIB},
    "memory_growth": {'pyralog_memory_bytes{subsystem="group"': [7 * GIB, 7 * GIB + MIB], "pyralog_memory_used_bytes": 7 * GIB},
    "memory_fragmented": {"anonymous_bytes": 8 * GIB},
    "page_cache_misses": {
        'pyralog_cache_misses_total{cache="page"': [0, 90],
        READ + "_count": [0, 90],
        READ + "_sum": [0, 3],
        READ + '_bucket{le="0.25"': [0, 90],
    },
    "network_saturated": {"link_bytes_per_s": 125e6, "link_sent_bytes": [0, 1e6], "link_received_bytes": [0, 120e6]},
    "packet_loss": {"tcp_segments_sent": [0, 10000], "tcp_segments_resent": [0, 500]},
    "slow_reads": {READ + "_count": [0, 10], READ + "_sum": [0, 4], READ + '_bucket{le="0.25"': [0, 2]},
}
IDLE_HOST = {
    "time_ns": [0, 10**9],
    "cores": 4,
    "machine_cores": 4,
    "machine_idle_seconds": [0, 4],
    "swapped_bytes": 0,
    "disk_request_seconds": 0,
    "recovery_seconds": 0.1,
    "machine_memory_bytes": 32 * GIB,
    "machine_available_bytes": 16 * GIB,
    "pyralog_memory_budget_bytes": 8 * GIB,
    "anonymous_bytes": 20 * MIB,
    "pyralog_disk_free_bytes": 1024 * GIB,
}


def page(node, path):
    with urllib.request.urlopen(f"http://{node.http}{path}", timeout=harness.READY_SECONDS_MAX) as response:
        return response.read().decode()


def without_warnings(report):
    """Return the findings of @report, except for warnings such as link_slow, which a busy machine can cause."""
    return [one for one in report["findings"] if one["source"] != "status" or not one["is_warning"]]


def doctor(*words):
    """Run a deep diagnosis for one second, and return its problems and recommendations."""
    done = subprocess.run(
        [harness.program(), "why", "--seconds=1", "--json", *words],
        capture_output=True,
        text=True,
        timeout=harness.READY_SECONDS_MAX,
        check=False,
    )
    assert done.stdout, done.stderr
    findings = without_warnings(json.loads(done.stdout))
    assert done.returncode == (FINDINGS if findings else 0), done
    return findings


def server(cluster):
    return cluster.command()[-1]


@contextlib.contextmanager
def background(words, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL):
    with subprocess.Popen(words, stdin=stdin, stdout=stdout, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def load(cluster, *words):
    return background([harness.program().with_name("pyralog-load"), f"--cluster={cluster.nodes[1].client}", "--duration=5m", *words])


def edit(pages, edits, turn):
    """Return the reading @pages with the values that @edits has for reading number @turn."""
    host, lines = json.loads(pages["/debug/host"]), pages["/metrics"].splitlines()
    for key, values in edits.items():
        value = values[turn] if isinstance(values, list) else values
        if key in host:
            host[key] = value
            continue
        name, _, label = key.partition("{")
        found = [index for index, line in enumerate(lines) if re.match(name + "[{ ]", line) and label in line]
        assert found, f"the node has no {key}"
        lines[found[0]] = f"{lines[found[0]].split()[0]} {value}"
    return {**pages, "/debug/host": json.dumps(host), "/metrics": "\n".join(lines) + "\n"}


class Replay(http.server.BaseHTTPRequestHandler):
    """Serves the server's `readings`, one after the other."""

    def do_GET(self):
        path = self.path.partition("?")[0]
        body = (self.server.readings.pop(0) if path == "/metrics" else self.server.readings[0])[path].encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Doctor(unittest.TestCase):
    def start(self, settings, count=1):
        cluster = harness.Cluster(count, {"storage.shards": 1, **settings}, with_proxy=False)
        self.addCleanup(cluster.close)
        return cluster

    def create(self, cluster, *words):
        done = cluster.type("topic", "create", *words)
        self.assertEqual(done.returncode, 0, done.stderr)

    def replay(self, readings):
        """Serve @readings over HTTP until the test ends, and return the address."""
        replay = http.server.HTTPServer((harness.HOST, 0), Replay)
        replay.readings = readings
        threading.Thread(target=replay.serve_forever, args=(0.02,), daemon=True).start()
        self.addCleanup(replay.server_close)
        self.addCleanup(replay.shutdown)
        return f"{harness.HOST}:{replay.server_port}"

    def check_texts(self, finding):
        for name in ("title", "evidence", "change", "effect"):
            self.assertNotRegex(finding[name], r"^$|[{}]|unknown", finding)
        self.assertRegex(finding["evidence"], r"\d")

    def expect(self, cluster, *kinds, seconds=1):
        """Run the doctor on node 1 until it has reported each of @kinds."""
        missing = set(kinds)
        self.assertLessEqual(missing, LIVE)

        def examine():
            for finding in doctor(f"--http={cluster.nodes[1].http}", f"--seconds={seconds}"):
                if finding["kind"] in missing:
                    self.check_texts(finding)
                    missing.remove(finding["kind"])
            return not missing

        harness.wait_for(f"the findings {kinds}", examine, 60)

    def test_every_rule_is_covered(self):
        """doctor: every rule is tested and documented, and names real configuration keys and options"""
        rules = (harness.ROOT / "src/admin/health/rules.def").read_text()
        kinds = set(re.findall(r"^MEASURED\((\w+)", rules, re.M) + re.findall(r"^RULE\(\w+, (\w+), ADVICE", rules, re.M))
        self.assertEqual(kinds, LIVE | set(EDITS) | {"object_store"})  # See test_object_store.py.
        reference = (harness.ROOT / "docs/reference/findings.md").read_text().partition("\n## ")[0]
        self.assertEqual(kinds, set(re.findall(r"\| `(\w+)` \|", reference)))
        keys = (harness.ROOT / "src/config/keys.def").read_text()
        for key in re.findall(r"\b(?:storage|limits|network|node)\.[a-z_.]*[a-z]", rules):
            self.assertIn(f'"{key}"', keys)
        for words, option in set(re.findall(r"pyralog ((?:[a-z]+ ){1,2})(--[a-z-]+)", re.sub(r'"\n +"', "", rules))):
            usage = subprocess.run([harness.program(), *words.split(), "--help"], capture_output=True, text=True, check=False)
            self.assertIn(option, usage.stdout, words)

    def test_edited_readings(self):
        """doctor: each edited reading yields its finding and no other"""
        cluster = self.start({})
        cluster.start()
        pages = {path: page(cluster.nodes[1], path) for path in ("/debug/config", "/debug/host", "/metrics")}
        cases = {kind: [edit(pages, {**IDLE_HOST, **edits}, turn) for turn in (0, 1)] for kind, edits in {**EDITS, None: {}}.items()}
        cases["node_unreachable"] = [{**pages, "/debug/host": "[1"}] * 2
        expected = {}
        for kind, readings in cases.items():
            expected[self.replay(readings)] = kind
        findings = doctor(*[f"--http={address}" for address in expected])
        self.assertCountEqual([(expected[one["address"]], one["kind"]) for one in findings], [(kind, kind) for kind in cases if kind])
        evidence = {one["kind"]: one["evidence"] for one in findings}
        self.assertIn("The subsystem group grows by 1.0 MiB/s", evidence["memory_growth"])
        self.assertIn("The largest use is offsets, with 80.0 MiB", evidence["memory_limit"])
        self.assertIn("30% of 10,000 lock acquisitions", evidence["lock_contention"])
        for finding in findings:
            if finding["kind"] in EDITS:
                self.check_texts(finding)

    def test_stall_hides_disk_findings(self):
        """doctor: readings that would blame the disk do not if the shards wait for a core or for pages"""
        cluster = self.start({})
        cluster.start()
        pages = {path: page(cluster.nodes[1], path) for path in ("/debug/config", "/debug/host", "/metrics")}
        kinds = {kind for kind, edits in EDITS.items() if any("disk_request" in key for key in edits)} | {"page_cache_misses"}
        saturated = {"disk_bandwidth", "disk_operations", "wal_disk_busy", "data_disk_busy"}
        for stall, expected in (
            ({"pyralog_shard_cpu_wait_seconds_total": [0, 2.7]}, {"cpu_contended"} | saturated),
            ({"pyralog_shard_major_faults_total": [0, 500]}, set()),
        ):
            addresses = [self.replay([edit(pages, IDLE_HOST | EDITS[kind] | stall, turn) for turn in (0, 1)]) for kind in kinds]
            self.assertEqual({one["kind"] for one in doctor(*[f"--http={address}" for address in addresses])}, expected)

    def test_slow_disk(self):
        """doctor: finds slow and stalling fsyncs"""
        cluster = self.start({"storage.backend": "posix"})
        preload.give(cluster.nodes[1], preload.DELAYED)
        cluster.start()
        self.create(cluster, "load")
        delay = cluster.nodes[1].directory / "delay"
        with load(cluster):
            delay.write_text("40 1")
            self.expect(cluster, "fsync_slow", "fsync_per_write")
            delay.write_text("270 4")
            self.expect(cluster, "fsync_spikes")
        with load(cluster, "--threads=8"):
            delay.write_text("270 1")
            self.expect(cluster, "slow_writes")

    def advice(self, cluster, kind):
        """Return the change that a deep diagnosis of @cluster recommends, once it has a finding of @kind."""
        return harness.wait_for(kind, lambda: [one["change"] for one in doctor(server(cluster)) if one["kind"] == kind], 60)[0]

    def test_advice_fits_the_load(self):
        """doctor: does not advise a sync policy that the load has already, or name followers on a single node"""
        cluster = self.start({"storage.backend": "posix"})
        preload.give(cluster.nodes[1], preload.DELAYED)
        cluster.start()
        self.create(cluster, "load")
        self.create(cluster, "--sync=batch", "relaxed")
        delay = cluster.nodes[1].directory / "delay"
        delay.write_text("40 1")
        with load(cluster, "--topic=relaxed", "--rate=200"):
            self.assertNotIn("--sync=batch", self.advice(cluster, "fsync_slow"))
        with load(cluster, "--threads=8"):
            self.assertIn("--sync=batch", self.advice(cluster, "fsync_slow"))
            delay.write_text("270 1")
            self.assertNotRegex(self.advice(cluster, "slow_writes"), "follower|transfer")

    def test_transfer_needs_a_better_node(self):
        """doctor: advises moving leadership only if another node does not have the same finding"""
        cluster = self.start({})
        cluster.start()
        pages = {path: page(cluster.nodes[1], path) for path in ("/debug/config", "/debug/host", "/metrics")}

        def advice(*nodes):
            addresses = [self.replay([edit(pages, IDLE_HOST | edits, turn) for turn in (0, 1)]) for edits in nodes]
            return doctor(*[f"--http={address}" for address in addresses])[0]["change"]

        for kind in "cpu_stolen", "cpu_overheated":
            self.assertIn("cluster transfer --from=1", advice(EDITS[kind], {}))
            self.assertNotIn("transfer", advice(EDITS[kind], EDITS[kind]))

    def test_wal_device_needs_a_second_copy(self):
        """doctor: advises a device for the WAL only if the WAL is a large part of the writes"""
        cluster = self.start({})
        cluster.start()
        pages = {path: page(cluster.nodes[1], path) for path in ("/debug/config", "/debug/host", "/metrics")}

        def advice(wal_bytes):
            edits = IDLE_HOST | EDITS["disk_bandwidth"] | {"wal_flush_bytes_total": [0, wal_bytes]}
            return doctor(f"--http={self.replay([edit(pages, edits, turn) for turn in (0, 1)])}")[0]["change"]

        self.assertIn("storage.wal.dir", advice(60 * MIB))
        self.assertNotIn("storage.wal.dir", advice(10 * MIB))

    def test_long_sync_interval(self):
        """doctor: a write that waits for its sync interval is no sign of a hung disk, but one that the disk holds up is"""
        cluster = self.start({"storage.backend": "posix", "node.cluster_nodes": []})  # A list of nodes would shorten the interval.
        node = cluster.nodes[1]
        preload.give(node, preload.DELAYED)
        cluster.start()
        self.create(cluster, "--sync=batch", "--sync-interval-ms=1h", "hourly")
        self.create(cluster, "--sync=batch", "--sync-interval-ms=2s", "load")

        def hangs():
            return [one for one in json.loads(cluster.type("why", "--json").stdout)["findings"] if one["kind"] == "disk_hangs"]

        def metric(name):
            return float(re.search(rf"^{name}\S* (\S+)", page(node, "/metrics"), re.M)[1])

        with load(cluster, "--topic=hourly", "--rate=2"):
            # The records of the first two seconds are synced early, to prove that the producer's id is durable.
            harness.wait_for("four seconds of records", lambda: metric("pyralog_written_records_total") >= 8)
            self.assertEqual(hangs(), [])
            self.assertLess(metric("pyralog_wal_waiting_seconds"), 1)
        (node.directory / "delay").write_text("60000 1")
        with load(cluster, "--rate=1"):
            harness.wait_for("a hung disk", hangs)
            self.assertEqual(page(node, "/health"), "ok\n")  # A restart would not help.
        cluster.kill(1)

    def test_saved_metrics(self):
        """doctor: examines two files of metrics, and refuses files that do not fit"""

        def save(name, seconds, count):
            path = pathlib.Path(directory, name)
            path.write_text(
                f'pyralog_uptime_seconds {seconds}\n{FSYNC}_count{{shard="0"}} {count}\n{FSYNC}_sum{{shard="0"}} {count / 20}\n'
                f'{FSYNC}_bucket{{shard="0",le="0.025"}} 0\n'
            )
            return f"--metrics={path}"

        with tempfile.TemporaryDirectory() as directory:
            before, after = save("before", 10, 0), save("after", 20, 100)
            self.assertEqual(
                [(one["kind"], one["evidence"].partition(" The kernel's")[0]) for one in doctor(before, after)],
                [("fsync_delayed", "100% of 100 WAL fsyncs took longer than 25 ms. The mean was 50.0 ms.")],
            )
            for words, message in (
                ([after, before], "must be saved after"),
                ([before], "twice"),
                ([before, f"--metrics={__file__}"], "not contain"),
            ):
                done = subprocess.run([harness.program(), "why", *words], capture_output=True, text=True, check=False)
                self.assertIn(message, done.stderr)

    def test_alias(self):
        """doctor: `pyralog doctor` runs a deep diagnosis, and prints its findings as JSON"""
        cluster = self.start({}, 3)
        cluster.start()
        cluster.kill(3)
        done = subprocess.run([harness.program(), server(cluster), "doctor", "--json"], capture_output=True, text=True, check=False)
        report = json.loads(done.stdout)
        self.assertEqual((done.returncode, report["seconds"], report["nodes"], report["is_healthy"]), (FINDINGS, 5, 3, False))
        for finding in report["findings"]:
            self.assertLessEqual({"kind", "node", "address", "source", "title", "evidence", "change", "effect"}, set(finding))

    @harness.margin
    def test_small_buffers(self):
        """doctor: finds files, buffers and limits that are too small"""
        cluster = self.start(
            {
                "storage.wal.file_bytes": "256KiB",
                "storage.cache_config.max_size": "1MiB",
                "storage.cache_config.max_buffer_time_ms": 1,
                "storage.compaction.bytes_per_s": "1KiB",
            }
        )
        cluster.start()
        self.create(cluster, "--segment-bytes=4KiB", "--compact", "load")
        with load(cluster, "--size=3KiB", "--keys=100", "--rate=1000", "--async=8"):
            self.expect(cluster, "wal_rotation", "small_writes", "small_segments", "compaction_backlog")
            with load(cluster, "--mode=read", "--order=random"):
                self.expect(cluster, "cache_misses")

    @harness.margin
    def test_costly_records(self):
        """doctor: finds slow compression, large records and a disabled cache"""
        cluster = self.start(
            {"storage.cache_config.enabled": False, "topics.defaults.retention_bytes": "16MiB", "storage.segment_config.max_size": "16MiB"}
        )
        cluster.start()
        self.create(cluster, "--compression-type=gzip", "packed")
        with load(cluster, "--rate=500"):
            self.expect(cluster, "cache_disabled")
        with (
            background(["basenc", "--base16", "--wrap=4000", "/dev/urandom"], stdout=subprocess.PIPE) as text,
            background(
                ["kcat", "-P", "-b", cluster.kafka_bootstrap, "-t", "packed", "-X", "queue.buffering.max.kbytes=16384"], stdin=text.stdout
            ),
        ):
            self.expect(cluster, "compression_cpu")
        with load(cluster, "--size=2MiB", "--rate=5"):
            self.expect(cluster, "large_records")

    @harness.margin
    def test_too_many_shards(self):
        """doctor: finds more shards than cores"""
        cluster, cores = self.start({"storage.shards": 2}), os.sched_getaffinity(0)
        os.sched_setaffinity(0, {min(cores)})
        try:
            cluster.start()
        finally:
            os.sched_setaffinity(0, cores)
        self.expect(cluster, "too_many_shards")

    def test_lost_follower(self):
        """doctor: finds replication lag and failing writes"""
        cluster = self.start({}, 3)
        cluster.start()
        self.create(cluster, "--partitions=3", "load")
        self.create(cluster, "--partitions=3", "--write-quorum=3", "strict")
        with load(cluster, "--rate=100"):
            cluster.kill(3)
            self.expect(cluster, "replication_lag")
        with load(cluster, "--topic=strict", "--threads=12", "--async=4"):
            self.expect(cluster, "write_errors")

    def test_healthy_cluster_and_bundle(self):
        """doctor: a healthy cluster has no findings, and the archive is written while nodes are down"""
        with harness.Cluster(3, {"storage.shards": 1, "tracing.otlp_url": "http://127.0.0.1:1/?key=SECRET"}, with_proxy=False) as cluster:
            cluster.start()
            self.assertEqual(cluster.type("topic", "create", "--partitions=3", "load").returncode, 0)
            self.assertEqual([one for one in doctor(server(cluster)) if one["source"] != "host"], [])
            with load(cluster, "--mode=mixed", "--rate=500", "--threads=4"):
                harness.wait_for("records", lambda: json.loads(page(cluster.nodes[1], "/api/v1/topics/load"))["records"])
                report = json.loads(page(cluster.nodes[1], "/api/v1/doctor?seconds=2"))
            self.assertEqual((report["nodes"], [one for one in without_warnings(report) if one["source"] != "host"]), (3, []))

            self.assertEqual(cluster.type("topic", "create", "private").returncode, 0)
            self.assertEqual(cluster.type("produce", "--key=SECRET", "private", lines="SECRET\n").returncode, 0)
            cluster.kill(3)
            archive = cluster.directory / "one.tar.gz"
            findings = doctor(server(cluster), f"--output={archive}")
            self.assertEqual(
                [(one["kind"], one["node"]) for one in findings if one["kind"].startswith("node_")],
                [("node_down", 3), ("node_unreachable", 3)],
            )
            with tarfile.open(archive) as tar:
                files = {one.name.removeprefix("pyralog-bundle/"): tar.extractfile(one).read() for one in tar}
                self.assertEqual({one.mode for one in tar} | {archive.stat().st_mode & 0o777}, {0o600})
            self.assertEqual(without_warnings(json.loads(files["doctor.json"])), findings)
            self.assertEqual(json.loads(files["node1/config.json"])["storage.wal.file_bytes"], 64 << 20)
            self.assertEqual([name for name in files if name.endswith(".error")], [])
            self.assertTrue(files["node2/cpu.pprof"].startswith(b"\x1f\x8b"))
            self.assertIn(b"pyralog_writes_total", files["node1/metrics.txt"])
            self.assertEqual([name for name, data in files.items() if b"SECRET" in data], [])

            cluster.kill(1, 2)
            again = cluster.type("doctor", "--seconds=1", f"--output={archive}")
            self.assertEqual(again.returncode, 1, "an existing file is not overwritten")
            self.assertIn("no node can be reached", again.stdout)
            archive.unlink()
            doctor(server(cluster), f"--output={archive}")
            with tarfile.open(archive) as tar:
                self.assertEqual(tar.getnames(), ["pyralog-bundle/doctor.json"])
