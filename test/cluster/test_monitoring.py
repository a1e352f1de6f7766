# SPDX-License-Identifier: Apache-2.0
"""Tests configs/monitoring with promtool, and with Prometheus against a live cluster."""

import json
import re
import shutil
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.parse
import urllib.request

import harness
import preload
from migration import Migration

FILES = harness.ROOT / "configs" / "monitoring"
SETTINGS = {"storage.wal.file_bytes": 1 << 20, "storage.wal.files_max": 2}
PARALLEL_COUNT = 3  # See harness/run.py.
SECONDS_MAX = 60

# The alerts that each real fault must raise.
LAGGING_GROUP = {"ConsumerLag"}
FULL_DISK = {"DiskSpaceLow", "DiskFillingUp", "DiskFull"}
ONE_NODE_DOWN = {"NodeDown", "PeerUnreachable", "PartitionsUnderReplicated", "PartitionsOffline", "ReplicationLag"}
TWO_NODES_DOWN = {"NodeNotReady", "NoController"}
SLOW_DISK = {"SlowFsync", "SlowWrites"}
HUNG_DISK = {"WalStalled", "RequestsFailing"}
REJECTED_WRITES = {"WriteErrors"}
CRASH_LOOP = {"NodeRestarting"}

# The other alerts get an hour of recorded samples, in promtool's notation.
SAMPLES = {
    "NodeUnhealthy": {"pyralog_healthy": "0+0x60"},
    "BackgroundWorkFailing": {"pyralog_background_problems": "1+0x60"},
    "ReplicaFailed": {"pyralog_failed_replicas": "1+0x60"},
    "FrequentElections": {"pyralog_elections_won_total": "0+2x60", "pyralog_replicas": "10+0x60"},
    "ConsumerStuck": {"pyralog_group_stuck_seconds": "0+0x50 150+60x10"},
    "ShareGroupBlocked": {"pyralog_share_full_partitions": "1+0x60"},
    "LongTransaction": {"pyralog_transaction_oldest_seconds": "0+60x60"},
    "ForwarderDown": {"pyralog_forwarder_running": "1+0x50 0+0x10"},
    "ForwarderStopped": {"pyralog_forwarder_stopped_partitions": "1+0x60", "pyralog_forwarder_running": "1+0x60"},
    "ForwarderLostRecords": {"pyralog_forwarder_loss_timestamp_seconds": "_x50 3000+0x10"},
    "UploadsDelayed": {"pyralog_remote_delayed_partitions": "1+0x60", "pyralog_remote_backlog_bytes": "0+1000x60"},
    "CpuShort": {  # The slow fsyncs are a consequence.
        "pyralog_shard_cpu_wait_seconds_total": "0+50x60",
        'wal_fsync_duration_seconds_bucket{le="1"}': "0+0x60",
        'wal_fsync_duration_seconds_bucket{le="+Inf"}': "0+50x60",
    },
    "MemoryShort": {"pyralog_memory_refusals_total": "0+5x60"},
    "CompactionFailing": {"pyralog_compaction_errors_total": "0+0x50 1+0x10"},
    "DataCorruption": {"pyralog_scrub_corruptions_total": "0+0x50 1+0x10", "pyralog_repairs_total": "0+0x60"},
    "CertificateExpiring": {"pyralog_tls_certificate_expiry_seconds": "86400-60x60", "pyralog_tls_enabled": "1+0x60"},
}


class Rules(unittest.TestCase):
    def promtool(self, *words):
        done = subprocess.run(["promtool", *words], capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_files(self):
        """monitoring: promtool accepts the files, every alert has a test, and the reference lists every rule"""
        self.promtool("check", "config", FILES / "prometheus.yml")
        rules = (FILES / "alert-rules.yml").read_text() + (FILES / "recording-rules.yml").read_text()
        self.assertEqual(
            set(re.findall(r"- alert: Pyralog(\w+)", rules)),
            LAGGING_GROUP
            | FULL_DISK
            | ONE_NODE_DOWN
            | TWO_NODES_DOWN
            | SLOW_DISK
            | HUNG_DISK
            | REJECTED_WRITES
            | CRASH_LOOP
            | set(SAMPLES),
        )
        reference = (harness.ROOT / "docs" / "reference" / "alerts.md").read_text()
        self.assertEqual([name for name in re.findall(r"- (?:alert|record): (\w+)", rules) if f"`{name}`" not in reference], [])

    def test_samples(self):
        """monitoring: the samples of a fault raise its alert and no other"""
        tests = [
            {
                "interval": "1m",
                "input_series": [{"series": name, "values": values.strip()} for name, values in series.items()],
                "promql_expr_test": [
                    {
                        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                        "eval_time": "59m",
                        "exp_samples": [{"labels": f'{{alertname="Pyralog{alert}"}}', "value": 1}],
                    }
                ],
            }
            for alert, series in SAMPLES.items()
        ]
        with tempfile.NamedTemporaryFile("w") as file:
            json.dump({"rule_files": [str(FILES / "alert-rules.yml")], "tests": tests}, file)
            file.flush()
            self.promtool("test", "rules", file.name)


class Monitored(unittest.TestCase):
    """A cluster that Prometheus watches."""

    @classmethod
    def type(cls, *words, lines=""):
        done = cls.cluster.type(*words, lines=lines)
        if done.returncode != 0:
            raise harness.ClusterError(f"{words}: {done.stderr}")

    @classmethod
    def start_prometheus(cls):
        """Run Prometheus on the shipped files, with shorter times and this cluster's addresses."""
        directory, cls.port = cls.cluster.directory, harness.Port()
        cls.addClassCleanup(cls.port.holder.close)
        targets = json.dumps([str(node.http) for node in cls.cluster.nodes.values()])
        for path in FILES.glob("*.yml"):
            text = path.read_text()
            for old, new in (
                (r"\[\dm\]", "[10s]"),
                (r"\[(\d\dm|\dh)\]", "[2m]"),
                (r"for: \w+", "for: 2s"),
                ("15s", "1s"),
                ("targets: .*", "targets: " + targets),
            ):
                text = re.sub(old, new, text)
            (directory / path.name).write_text(text)
        process = subprocess.Popen(
            [
                "setpriv",
                "--pdeathsig",
                "KILL",
                "prometheus",
                "--config.file=prometheus.yml",
                "--log.level=error",
                "--storage.tsdb.path=tsdb",
                f"--web.listen-address={cls.port}",
            ],
            cwd=directory,
        )
        cls.addClassCleanup(process.wait)
        cls.addClassCleanup(process.kill)

    def get(self, path, **query):
        with urllib.request.urlopen(f"http://{self.port}/api/v1/{path}?{urllib.parse.urlencode(query)}", timeout=SECONDS_MAX) as response:
            return json.load(response)["data"]

    def has_started(self):
        try:
            return len(self.get("query", query="count_over_time(pyralog_info[1m]) > 4")["result"]) == len(self.cluster.nodes)
        except OSError:
            return False

    def firing(self):
        """Return the firing alerts, and check that their annotations were filled in."""
        alerts = [alert for alert in self.get("alerts")["alerts"] if alert["state"] == "firing"]
        for alert in alerts:
            for name in "summary", "description":
                self.assertNotRegex(alert["annotations"][name], r"<no value>|error expanding|  |\{\{| $")
        return {alert["labels"]["alertname"].removeprefix("Pyralog") for alert in alerts}

    def until_empty(self, find):
        end = time.monotonic() + SECONDS_MAX
        while (found := find()) and time.monotonic() < end:
            time.sleep(0.3)
        self.assertFalse(found)


class Live(Monitored):
    """The cases share one cluster, and run in the order of their names."""

    @classmethod
    def setUpClass(cls):
        try:
            cls.cluster = harness.Cluster(3, SETTINGS, {3: 128 << 20}, with_proxy=False)
        except (OSError, subprocess.CalledProcessError):
            cls.cluster = harness.Cluster(3, SETTINGS, with_proxy=False)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()
        cls.type("topic", "create", "--partitions=3", "orders")
        cls.type("topic", "create", "--partitions=3", "--replicas=1", "single")
        cls.type("produce", "single", lines="first\n")
        cls.type("consume", "--group=billing", "--count=1", "single")
        cls.type("topic", "create", "idle")
        cls.enterClassContext(Migration(cls.cluster.command("forward", "--to=127.0.0.1:1", "--topic=idle")))
        cls.start_load()
        cls.start_prometheus()

    @classmethod
    def start_load(cls):
        """Keep producing to and fetching from each partition of `orders`."""
        stop = threading.Event()

        def run():
            while not stop.wait(0.2):
                for partition in range(3):
                    cls.cluster.type("produce", "--timeout=1s", f"--partition={partition}", "orders", lines=("x" * 999 + "\n") * 50)
                cls.cluster.type("consume", "--timeout=1s", "--count=1", "orders")

        thread = threading.Thread(target=run)
        thread.start()
        cls.addClassCleanup(thread.join)
        cls.addClassCleanup(stop.set)

    def test_1_queries(self):
        """monitoring: every query of the dashboard and of the rules returns numbers"""
        harness.wait_for("Prometheus has scraped all nodes", self.has_started)
        panels = json.loads((FILES / "grafana-dashboard.json").read_text())["panels"]
        queries = [
            target["expr"].replace("$job", "pyralog").replace("$__rate_interval", "10s")
            for panel in panels
            for target in panel.get("targets", [])
        ]
        for group in self.get("rules")["groups"]:
            for rule in group["rules"]:
                conditions = [rule["name"]] if rule["type"] == "recording" else re.split(" (?:and|unless) (?=pyralog|avg)", rule["query"])
                queries += [re.sub(r" (==|<|>=?) \S+( \* \d+)?$", "", condition) for condition in conditions]
        queries += [
            "isr_count",
            "epoch_number",
            "rate(wal_append_total[10s])",
            "wal_active_segment_bytes",
            "wal_segment_rotations_total",
            "histogram_quantile(0.99, wal_append_duration_seconds)",
            "rate(wal_fsync_duration_seconds_sum[10s])",
            "histogram_quantile(0.99, rate(dlog_write_duration_seconds_bucket[10s]))",
        ]
        self.until_empty(
            lambda: [query for query in queries if all(row["value"][1] == "NaN" for row in self.get("query", query=query)["result"])]
        )

    def test_2_healthy(self):
        """monitoring: no alert has fired on a healthy cluster that has a topic with one replica"""
        self.assertTrue(self.get("query", query='isr_count{topic="single"} == 1')["result"])
        fired = {row["metric"]["alertname"] for row in self.get("query", query='ALERTS{alertstate="firing"}[1h]')["result"]}
        usage = shutil.disk_usage(self.cluster.directory)
        self.assertEqual(fired - ({"PyralogDiskSpaceLow"} if usage.free < usage.total / 9 else set()), set())

    def test_3_lagging_group(self):
        """monitoring: a group that stops consuming raises its alert"""
        self.type("produce", "single", lines="x\n" * 400000)
        self.until_empty(lambda: LAGGING_GROUP - self.firing())

    def test_4_full_disk(self):
        """monitoring: a full disk raises its alerts"""
        if not self.cluster.disks:
            self.skipTest("a disk of its own needs root and a loop device")
        self.cluster.disks[3].fill()
        self.until_empty(lambda: FULL_DISK - self.firing())

    def test_5_one_node_down(self):
        """monitoring: a dead node raises its alerts, but not those for a lost majority"""
        self.cluster.kill(3)
        self.until_empty(lambda: ONE_NODE_DOWN - self.firing())
        self.until_empty(lambda: TWO_NODES_DOWN & self.firing())

    def test_6_two_nodes_down(self):
        """monitoring: a lost majority raises its alerts"""
        self.cluster.kill(1, 2)
        self.cluster.launch(1)  # Without a restart, it would stay ready for its partition of `single`.
        self.until_empty(lambda: TWO_NODES_DOWN - self.firing())


class OneNode(Monitored):
    """Faults of a single node. The cases share it, and run in the order of their names."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = harness.Cluster(1, {"storage.backend": "posix", "storage.shards": 1}, with_proxy=False)
        cls.addClassCleanup(cls.cluster.close)
        cls.node = cls.cluster.nodes[1]
        preload.give(cls.node, preload.DELAYED)
        cls.cluster.start()
        cls.type("topic", "create", "orders")
        cls.type("topic", "create", "--compact", "users")
        cls.start_prometheus()

    def provoke(self, alerts, fault):
        """Call @fault until all @alerts fire, and check that none of them fired before."""
        harness.wait_for("Prometheus has scraped the node", self.has_started)
        self.assertFalse(alerts & self.firing())

        def missing():
            fault()
            return alerts - self.firing()

        self.until_empty(missing)

    def produce(self, topic, lines, *words):
        return self.cluster.type("produce", *words, topic, lines=lines)

    def test_1_rejected_writes(self):
        """monitoring: records that a topic rejects raise the alert for failed writes"""
        kcat = ["kcat", "-P", "-b", self.cluster.kafka_bootstrap, "-t", "users", "-X", "batch.num.messages=1"]
        self.provoke(REJECTED_WRITES, lambda: subprocess.run(kcat, input=b"no key\n" * 20, capture_output=True, check=False))

    def test_2_crash_loop(self):
        """monitoring: a node that keeps crashing raises its alert"""

        def crash():
            self.cluster.kill(1)
            killed = time.time()
            self.cluster.start()
            query = f"pyralog_uptime_seconds > 2 and timestamp(pyralog_uptime_seconds) > {killed}"
            harness.wait_for("two scrapes", lambda: self.get("query", query=query)["result"])

        self.provoke(CRASH_LOOP, crash)

    def test_3_slow_disk(self):
        """monitoring: a slow disk raises the latency alerts, and a hung one those for stalled writes"""
        delay = self.node.directory / "delay"
        self.addCleanup(delay.unlink)
        delay.write_text("1100 1")
        self.provoke(SLOW_DISK, lambda: self.produce("orders", "x\n"))
        delay.write_text("45000 1")
        self.provoke(HUNG_DISK, lambda: self.produce("orders", "x\n", "--timeout=1s"))
