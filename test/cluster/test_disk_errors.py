# SPDX-License-Identifier: Apache-2.0
"""Tests what users see when a disk is full or fails, and that a rolling restart does not affect them."""

import contextlib
import json
import re
import shutil
import subprocess
import threading
import unittest
import urllib.request
from pathlib import Path

import failing_disk
import harness
import preload
import rdkafka
from health import HealthError

SMALL = {"storage.wal.file_bytes": 1 << 20, "storage.wal.files_max": 2}


class DiskErrors(unittest.TestCase):
    """Each test starts its own cluster."""

    def start(self, cluster):
        self.addCleanup(cluster.close)
        cluster.start()
        self.assertEqual(cluster.type("topic", "create", "orders").stderr, "")
        self.assertEqual(cluster.type("produce", "orders", lines="first\n").stderr, "")

    def test_new_volume(self):
        """disk errors: the root of a new ext4 volume counts as empty, and its lost+found stays in place"""
        cluster = harness.Cluster(1)
        volumes = [cluster.directory / name for name in ("store", "backup", "init")] + [cluster.nodes[1].data]
        for volume in volumes:
            (volume / "lost+found").mkdir(mode=0, parents=True)
        store, backup, init, data = volumes

        self.start(cluster)
        self.assertEqual(cluster.type("backup", "create", backup).stderr, "")
        self.assertEqual(cluster.type("backup", "restore", "--topic=orders", "--as=copy", backup).returncode, 0)
        cluster.stop()
        cluster.start()  # Recovery would quarantine an unknown directory.
        cluster.stop()
        for words in (
            [harness.program(), "log", "verify", data],
            [harness.program(), "cluster", "init", f"--dir={init}", "localhost"],
            [harness.program().with_name("pyralog-load"), f"--embedded={store}", "--count=1"],
        ):
            subprocess.run(words, stdout=subprocess.DEVNULL, check=True)

        self.assertEqual([volume for volume in volumes if not (volume / "lost+found").is_dir()], [])

    def test_full_disk(self):
        """disk errors: a full disk gives a one-line error, reads still work, and appends resume when space is freed"""
        try:
            cluster = harness.Cluster(1, {}, {1: 32 << 20})
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a disk of its own needs root and a loop device")
        self.start(cluster)
        lines = ("x" * 999 + "\n") * 4000
        self.assertEqual(cluster.type("topic", "create", "bulk").stderr, "")
        self.assertEqual(cluster.type("kv", "create", "users").stderr, "")

        def fill():
            """Return the problems once they last. A first refusal can end by itself, when the node measures its space again."""
            if "is full" in cluster.type("produce", "--timeout=1s", "bulk", lines=lines).stderr:
                with contextlib.suppress(HealthError):
                    return cluster.health.expect("disk_full", "produce", "--timeout=1s", "orders", lines="second\n")
            return None

        problems = harness.wait_for("a full disk that pyralog why reports", fill)
        self.assertRegex(cluster.nodes[1].log.read_text(), r"warn.*disk_(low|full)")
        self.assertEqual(len(problems), 1, problems)
        cluster.health.follow_advice()
        harness.wait_for("the purge", lambda: not list(cluster.nodes[1].data.glob("bulk-*")))
        cluster.disks[1].fill()
        harness.wait_for("a finding", lambda: "has been full" in cluster.type("why").stdout)
        with self.assertRaises(urllib.error.HTTPError) as refusal:
            urllib.request.urlopen(
                urllib.request.Request(
                    f"http://{cluster.nodes[1].http}/api/v1/topics/orders/records",
                    b'{"records": [{"value": "x"}]}',
                    {"Content-Type": "application/json"},
                ),
                timeout=14,
            )  # A write that waited for space would take 15 s.
        self.assertEqual(refusal.exception.code, 507)
        self.assertIn("is full", cluster.type("kv", "put", "--timeout=1s", "users", "key", "value").stderr)

        done = cluster.type("produce", "--timeout=2s", "--receipts", "--json", "orders", lines=("x" * 999 + "\n") * 12000)

        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stderr, r"^pyralog: produce: lines \d+ to .*'orders-0'.*disk.* is full.*\n$")
        acknowledged = sum(json.loads(line)["records"] for line in done.stdout.splitlines())
        self.assertGreater(len(cluster.type("consume", "orders").stdout.splitlines()), acknowledged)
        cluster.disks[1].free()
        harness.wait_for("free space", lambda: cluster.type("produce", "orders", lines="last\n").returncode == 0)
        self.assertTrue(cluster.type("consume", "orders").stdout.endswith("\nlast\n"))

    def test_less_memory_on_a_full_disk(self):
        """disk errors: a full disk does not keep a crashed node from reducing its shards"""
        # Seven shards are the default with eight cores. The long buffer time leaves many records unflushed at the crash.
        settings = {"storage.shards": 7, "storage.cache_config.max_buffer_time_ms": 600000}
        try:
            cluster = harness.Cluster(1, settings, {1: 200 << 20})
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a disk of its own needs root and a loop device")
        node = cluster.nodes[1]
        self.start(cluster)
        self.assertEqual(cluster.type("topic", "create", "--partitions=14", "bulk").stderr, "")
        lines = "".join(f"{key}:{'x' * 999}\n" for key in range(20000))
        harness.wait_for("a refusal", lambda: "is full" in cluster.type("produce", "--timeout=1s", "-K:", "bulk", lines=lines).stderr)
        records = cluster.type("consume", "--format=%p %o\\n", "bulk").stdout.splitlines()
        self.assertGreater(len(records), 20000)
        cluster.kill(1)
        cluster.disks[1].fill()

        node.configure({1: node.peer}, {"limits.memory": "128MiB"})
        cluster.start()

        self.assertIn("shards_reduced", node.log.read_text())
        self.assertEqual(set(records) - set(cluster.type("consume", "--format=%p %o\\n", "bulk").stdout.splitlines()), set())

    def test_first_start_on_a_full_disk(self):
        """disk errors: a full disk stops a new node with advice that works"""
        try:
            cluster = self.enterContext(harness.Cluster(1, {}, {1: 80 << 20}))
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a disk of its own needs root and a loop device")
        node = cluster.nodes[1]
        cluster.disks[1].fill()

        node.launch()

        self.assertEqual(node.process.wait(harness.STOP_SECONDS_MAX), 1)
        self.assertIn("remove other files from it, or enlarge it, and start the node again", node.log_tail())
        cluster.disks[1].free()
        cluster.start()

    def test_copy_to_small_disk(self):
        """disk errors: a new replica that does not fit leaves a part of the reserve free"""
        try:  # Half of the reserve must cover one more replication message and two new WAL files, of 1 MiB each.
            cluster = self.enterContext(harness.Cluster(2, {}, {2: 80 << 20}, with_proxy=False))
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a disk of its own needs root and a loop device")
        cluster.start()
        cluster.type("cluster", "remove", "2").check_returncode()
        cluster.type("topic", "create", "--partitions=4", "bulk").check_returncode()
        for partition in range(4):
            cluster.type("produce", f"--partition={partition}", "bulk", lines=("x" * 999 + "\n") * 22000).check_returncode()
        cluster.type("cluster", "remove", "--cancel", "2").check_returncode()
        self.assertIn("node 2 has too little free disk space", cluster.type("cluster", "rebalance", "--dry-run").stdout)
        cluster.type("topic", "alter", "--replicas=2", "bulk").check_returncode()
        harness.wait_for("a full disk", lambda: "has been full" in cluster.type("why").stdout)
        cluster.stop(2)  # Flushes the write cache.
        usage = shutil.disk_usage(cluster.nodes[2].data)
        self.assertGreater(usage.free, 128 << 10)

    def test_largest_records_on_a_small_disk(self):
        """disk errors: the largest records stay within limits.disk, and the WAL shrinks again"""
        cluster = harness.Cluster(1, {"limits.disk": "64MiB"}, with_proxy=False)
        self.start(cluster)
        cluster.type("topic", "create", "large").check_returncode()

        def used_mib(name="."):
            return int(subprocess.run(["du", "-sm", cluster.nodes[1].data / name], capture_output=True, check=False).stdout.split()[0])

        line = "x" * (16000 << 10) + "\n"
        errors = [cluster.type("produce", "--compression=none", "--timeout=5s", "large", lines=line).stderr for _ in range(2)]
        self.assertEqual(errors[0], "")
        self.assertIn("too full for a batch", errors[1])
        self.assertLess(used_mib(), 48)
        self.assertEqual(cluster.type("produce", "orders", lines="second\n").stderr, "")

        cluster.type("topic", "delete", "large").check_returncode()
        harness.wait_for("the WAL has shrunk", lambda: used_mib("wal") < 10)

    def test_full_of_keys(self):
        """disk errors: deleting keys frees a disk that a table has filled"""
        try:
            cluster = harness.Cluster(1, {}, {1: 64 << 20})
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a disk of its own needs root and a loop device")
        self.start(cluster)
        self.assertEqual(cluster.type("kv", "create", "users").stderr, "")
        keys = []

        def fill():
            keys.extend(range(len(keys), len(keys) + 100))
            lines = "".join(f"{key}:{'x' * 20000}\n" for key in keys[-100:])
            return "is full" in cluster.type("produce", "--timeout=1s", "-K:", "users", lines=lines).stderr

        harness.wait_for("a refusal", fill)
        self.assertEqual(cluster.type("kv", "del", "--timeout=10s", "users", "1").stderr, "")
        self.assertEqual(cluster.type("produce", "-K:", "-Z", "users", lines="".join(f"{key}:\n" for key in keys[1:])).stderr, "")
        for _ in range(5):  # More than the reserve.
            self.assertEqual(cluster.type("produce", "orders", lines=("x" * 20000 + "\n") * 100).stderr, "", cluster.log_tail())
        self.assertIn("x" * 20000, cluster.type("kv", "get", "users", "0").stdout)

    def corrupt_sole_replica(self):
        """Return a cluster of one node, with a changed byte in the first of the three records of the topic `sole`."""
        cluster = harness.Cluster(1, SMALL)
        node = cluster.nodes[1]
        self.start(cluster)
        self.assertEqual(cluster.type("topic", "create", "--segment-bytes=32KiB", "sole").stderr, "")
        for character in "xyz":
            self.assertEqual(cluster.type("produce", "sole", lines=character * 40000 + "\n").stderr, "")
        cluster.stop()  # Empties the write cache.
        node.forget_wal()
        cluster.start()
        for path in node.data.glob("sole-0/*.log"):
            with path.open("r+b") as file:
                if (position := file.read().find(b"x" * 100)) >= 0:
                    file.seek(position + 50)
                    file.write(b"?")
        return cluster

    def test_corrupt_sole_replica(self):
        """disk errors: one corrupt record of the only replica costs only itself, and the advice of `why` gets past it"""
        cluster = self.corrupt_sole_replica()
        cluster.stop()
        cluster.start()
        later = "y" * 40000 + "\n" + "z" * 40000 + "\nnew\n"

        self.assertEqual(cluster.type("produce", "sole", lines="new\n").stderr, "")
        self.assertEqual(cluster.type("consume", "--from=1", "sole").stdout, later)
        self.assertIn("from offset 0 are damaged", cluster.type("consume", "sole").stderr)
        with self.assertRaisesRegex(rdkafka.KafkaError, "Invalid message"):
            rdkafka.kcat(cluster.kafka_bootstrap, "-C", "-e", "-t", "sole")
        backup = cluster.directory / "backup"
        self.assertNotEqual(cluster.type("backup", "create", backup).returncode, 0)
        self.assertEqual(cluster.type("backup", "restore", "--topic=orders", "--as=copy", backup).returncode, 0)
        advice = harness.wait_for(
            "a finding",
            lambda: re.search(r"the record at offset 0.*`pyralog (topic accept-loss \S+)`", " ".join(cluster.type("why").stdout.split())),
        )
        self.assertIn("dropping the damaged record at offset 0", cluster.type(*advice[1].split()).stdout)

        self.assertEqual(cluster.type("consume", "sole").stdout, later)
        self.assertEqual(rdkafka.kcat(cluster.kafka_bootstrap, "-C", "-e", "-t", "sole"), later)
        self.assertEqual(cluster.type("why").returncode, 0)
        (saved,) = cluster.nodes[1].data.glob("sole-0/quarantine/*")
        self.assertIn(b"xx?xx", saved.read_bytes())

    def test_fill_from_backup(self):
        """disk errors: `backup fill` puts damaged records back, and keeps the newer ones"""
        cluster = harness.Cluster(1, SMALL)
        self.start(cluster)
        old, backup = cluster.directory / "old", cluster.directory / "backup"
        lines = [f"{number:0999}\n" for number in range(21)]
        for number, line in enumerate(lines):
            cluster.type("produce", "--compression=none", "orders", lines=line).check_returncode()
            if number in (5, 19):
                cluster.type("backup", "create", old if number == 5 else backup).check_returncode()
        cluster.stop()
        cluster.nodes[1].forget_wal()
        with next(cluster.nodes[1].data.glob("orders-0/*.log")).open("r+b") as file:
            file.seek(4096)
            file.write(bytes(8192))
        cluster.start()
        cluster.health.expect("records_damaged", "consume", "orders")

        self.assertRegex(cluster.type("backup", "fill", old).stderr, r"orders-0: the backup lacks \d+ of .* add --accept-loss")
        self.assertRegex(cluster.type("backup", "fill", backup).stdout, r"orders: filled in \d+ records")

        self.assertEqual(cluster.type("consume", "orders").stdout, "first\n" + "".join(lines))
        harness.wait_for("health", lambda: cluster.type("why").returncode == 0)

    def test_fill_after_restore(self):
        """disk errors: `backup fill` takes the backup that a topic was restored from, but not one with other records"""
        cluster = harness.Cluster(1, SMALL)
        self.start(cluster)
        source, other = cluster.directory / "source", cluster.directory / "other"

        def produce_and_back_up(line, backup):
            for value in line, "last\n":
                cluster.type("produce", "--compression=none", "orders", lines=value).check_returncode()
            cluster.type("backup", "create", backup).check_returncode()
            cluster.type("topic", "delete", "orders").check_returncode()

        cluster.type("backup", "create", cluster.directory / "first").check_returncode()
        produce_and_back_up("y" * 40000 + "\n", other)
        cluster.type("backup", "restore", "--topic=orders", cluster.directory / "first").check_returncode()
        line = "x" * 40000 + "\n"
        produce_and_back_up(line, source)
        cluster.type("backup", "restore", "--topic=orders", source).check_returncode()
        cluster.type("produce", "orders", lines="newer\n").check_returncode()
        cluster.stop()
        cluster.nodes[1].forget_wal()
        for path in cluster.nodes[1].data.glob("orders-0/*.log"):
            path.write_bytes(path.read_bytes().replace(b"x" * 4096, bytes(4096), 1))
        cluster.start()

        # This backup has the same records before the gap, and the same value after it.
        self.assertRegex(cluster.type("backup", "fill", other).stderr, "is of another topic.*--topic=orders --as=COPY")
        self.assertRegex(cluster.type("backup", "fill", source).stdout, r"orders: filled in \d+ record")

        self.assertTrue(cluster.type("consume", "orders").stdout == "first\n" + line + "last\nnewer\n")

    def test_fill_large_gap(self):
        """disk errors: `backup fill` finds and replaces more damaged records than fit into a request"""
        cluster = harness.Cluster(1, SMALL)
        self.start(cluster)
        backup = cluster.directory / "backup"
        lines = "".join(f"{number:09999}\n" for number in range(2400))
        cluster.type("produce", "--compression=none", "orders", lines=lines).check_returncode()
        cluster.type("backup", "create", backup).check_returncode()
        cluster.stop()
        with max(cluster.nodes[1].data.glob("orders-0/*.log"), key=lambda path: path.stat().st_size).open("r+b") as file:
            file.write(bytes(18 << 20))
        cluster.start()

        self.assertEqual(cluster.type("backup", "fill", backup).stderr, "")

        self.assertTrue(cluster.type("consume", "orders").stdout == "first\n" + lines)
        self.assertEqual(list(cluster.nodes[1].data.glob("orders-0/fill*")), [])

    def test_same_damage_on_all_replicas(self):
        """disk errors: damage that three replicas share costs only its own record, which can be filled in or given up"""
        cluster = harness.Cluster(3)
        self.start(cluster)
        backup = cluster.directory / "backup"
        lines = [character * 40000 + "\n" for character in "xyz"]
        cluster.type("topic", "create", "saved").check_returncode()
        for topic in ("orders", "saved"):
            for line in lines:
                cluster.type("produce", "--compression=none", topic, lines=line).check_returncode()
        cluster.type("backup", "create", "--topic=saved", backup).check_returncode()
        cluster.stop()
        for node in cluster.nodes.values():
            for path in node.data.glob("wal/*/*.wal"):  # Later writes would overwrite these copies.
                path.unlink()
            for path in node.data.glob("*/*.log"):
                path.write_bytes(path.read_bytes().replace(b"y" * 4096, bytes(4096), 1))
        cluster.start()

        # No snapshot covers the damage.
        self.assertIn("run 'pyralog why'", cluster.type("produce", "orders", lines="refused\n").stderr)
        self.assertEqual(cluster.type("consume", "--from=3", "orders").stdout, lines[2])
        self.assertIn("saved: filled in 1 record", cluster.type("backup", "fill", backup).stdout)
        harness.wait_for("health", lambda: cluster.type("why", "saved").returncode == 0)
        for node in cluster.nodes.values():
            self.assertIn(b"y" * 40000, b"".join(path.read_bytes() for path in node.data.glob("saved-0/*.log")))
        self.assertEqual(cluster.type("consume", "saved").stdout, "".join(lines))
        (problem,) = harness.wait_for("a finding", cluster.health.problems)
        self.assertRegex(problem["what"], "orders-0 is damaged: .* the record at offset 2,")
        cluster.health.follow_advice()
        self.assertEqual(cluster.type("produce", "orders", lines="new\n").stderr, "")
        self.assertEqual(cluster.type("consume", "orders").stdout, "first\n" + lines[0] + lines[2] + "new\n")

    def test_lost_files_of_sole_replica(self):
        """disk errors: `why` names the records of a lost segment or directory, and its advice restores service"""
        cluster = harness.Cluster(1, SMALL)
        directory = cluster.nodes[1].data / "sole-0"
        self.start(cluster)
        self.assertEqual(cluster.type("topic", "create", "--segment-bytes=32KiB", "sole").stderr, "")
        lines = [character * 40000 + "\n" for character in "xyz"]
        for line in lines:
            self.assertEqual(cluster.type("produce", "--compression=none", "sole", lines=line).stderr, "")

        def lose_segment():
            (first,) = (path for path in directory.glob("*.log") if b"x" * 100 in path.read_bytes())
            for path in directory.glob(first.stem + ".*"):
                path.unlink()

        # The checkpoint has a copy of the last segment, which is shorter than a block.
        for lose, lost, left in (
            (lose_segment, "the record at offset 0", "".join(lines[1:])),
            (lambda: shutil.rmtree(directory), "the records at offsets 0 to 2", "new\n"),
        ):
            cluster.stop()
            lose()
            for path in directory.parent.glob("wal/*/*.wal"):
                path.unlink()
            cluster.start()
            advice = harness.wait_for(
                "a finding",
                lambda lost=lost: re.search(lost + r".*`pyralog (topic accept-loss \S+)`", " ".join(cluster.type("why").stdout.split())),
            )
            cluster.type(*advice[1].split()).check_returncode()
            self.assertEqual(cluster.type("produce", "sole", lines="new\n").stderr, "")
            self.assertEqual(cluster.type("consume", "sole").stdout, left + "new\n")
            harness.wait_for("health", lambda: cluster.type("why").returncode == 0)

    def expect_exit_without_directory(self, cluster, node):
        """Check that the next write gets no acknowledgement from @node, which creates nothing and exits with the reason."""
        done = cluster.type("produce", "--timeout=1s" if len(cluster.nodes) == 1 else "--timeout=60s", "orders", lines="second\n")
        self.assertEqual(done.returncode, 1 if len(cluster.nodes) == 1 else 0, done.stderr)
        self.assertEqual(node.process.wait(harness.STOP_SECONDS_MAX), 1)
        self.assertIn(f"data directory '{node.data}' was deleted, emptied, moved, replaced or unmounted", node.log_tail())
        self.assertEqual(list(node.data.glob("*")), [])

    def test_directory_emptied_or_moved(self):
        """disk errors: a node whose directory is moved or emptied stops, and its advice works"""
        cluster = harness.Cluster(1)
        node = cluster.nodes[1]
        self.start(cluster)

        moved = node.data.rename(node.directory / "moved")
        self.expect_exit_without_directory(cluster, node)
        moved.rename(node.data)
        cluster.start()
        self.assertEqual(cluster.type("consume", "orders").stdout, "first\n")

        cluster.type("backup", "create", cluster.directory / "backup").check_returncode()
        cluster.pause(1)  # Until the markers are gone, a node would name one of the other files.
        subprocess.run(["rm", "-rf", *node.data.iterdir()], check=True)
        cluster.resume(1)
        self.expect_exit_without_directory(cluster, node)
        cluster.start()
        cluster.type("backup", "restore", cluster.directory / "backup").check_returncode()
        self.assertEqual(cluster.type("consume", "orders").stdout, "first\n")

    def test_directory_of_a_leader_deleted(self):
        """disk errors: if a leader's directory is deleted, the other nodes go on, and `why` leads back to health"""
        cluster = harness.Cluster(3, with_proxy=False)
        node = cluster.nodes[1]
        self.start(cluster)
        harness.wait_for("the transfer", lambda: cluster.type("cluster", "transfer", "--to=1", "orders-0").returncode == 0)

        shutil.rmtree(node.data.rename(node.directory / "deleted"))

        self.expect_exit_without_directory(cluster, node)
        harness.wait_for("a finding", cluster.health.problems)
        cluster.health.follow_advice()
        self.assertEqual(cluster.type("consume", "orders").stdout, "first\nsecond\n")

    def test_volume_unmounted(self):
        """disk errors: after a lazy unmount a node stops, and writes nothing beneath the mount point"""
        cluster = harness.Cluster(1)
        node = cluster.nodes[1]
        self.addCleanup(cluster.close)
        try:
            disk = cluster.disks[1] = harness.Disk(node.data, 128 << 20)
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a disk of its own needs root and a loop device")
        cluster.start()
        cluster.type("topic", "create", "orders").check_returncode()
        cluster.type("produce", "orders", lines="first\n").check_returncode()

        disk.close()

        self.expect_exit_without_directory(cluster, node)
        disk.mount()
        cluster.start()
        self.assertEqual(cluster.type("consume", "orders").stdout, "first\n")

    def test_damaged_metadata_of_one_node(self):
        """disk errors: a single node restores either copy of its metadata log, and keeps its topics"""
        cluster = harness.Cluster(1)
        self.start(cluster)
        node = cluster.nodes[1]
        first = node.data / "__meta-0" / "00000000000000000000.log"
        second = first.with_suffix(".log.copy")

        for path, damage in ((first, lambda path: path.write_bytes(bytes(100))), (second, Path.unlink), (first, Path.unlink)):
            cluster.stop()
            repairs = node.log.read_text().count("log_repaired")
            damage(path)
            cluster.start()
            self.assertEqual(cluster.type("consume", "orders").stdout, "first\n")
            harness.wait_for("the log line", lambda before=repairs: node.log.read_text().count("log_repaired") > before)

        cluster.stop()
        verified = subprocess.run([harness.program(), "log", "verify", node.data], capture_output=True, text=True, check=True)
        self.assertNotIn(".copy", verified.stdout)
        self.assertEqual(list(node.data.rglob("quarantine")), [])

    def start_with_failing_disk(self, settings):
        """Start three nodes, and return the cluster, node 1 and its disk."""
        cluster = self.enterContext(harness.Cluster(3, {**settings, "storage.shards": 1}, with_proxy=False))
        node = cluster.nodes[1]
        try:
            disk = cluster.disks[1] = failing_disk.FailingDisk(node.data, 128 << 20)
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a failing disk needs root, a loop device and FUSE")
        cluster.start()
        return cluster, node, disk

    def test_bad_sector_in_recent_records(self):
        """disk errors: a bad sector in a leader's records since its last checkpoint does not stop consumers"""
        # The records must leave the write cache, and the damaged replica must still lead when they are read.
        cluster, node, disk = self.start_with_failing_disk(
            {"storage.cache_config.max_size": "256KiB", "replication.balance_leaders": False}
        )
        cluster.type("topic", "create", "orders").check_returncode()
        cluster.type("cluster", "transfer", "--to=1", "orders-0").check_returncode()
        lines = ("x" * 999 + "\n") * 100
        for _ in range(10):
            cluster.type("produce", "--compression=none", "orders", lines=lines).check_returncode()
        (segment,) = harness.wait_for("the segment", lambda: list(node.data.glob("orders-0/*.log")))
        harness.wait_for("the flush", lambda: segment.read_bytes().count(b"x" * 999) == 1000)
        disk.break_sector(segment, 10000)

        done = cluster.type("consume", "orders")

        self.assertEqual((done.stderr, done.stdout == lines * 10), ("", True))
        harness.wait_for("the repair", lambda: not disk.has_bad_sector())

    def test_bad_sector_in_old_records(self):
        """disk errors: a bad sector in a leader's checkpointed files stops no client, and is repaired"""
        cluster, node, disk = self.start_with_failing_disk(SMALL)
        cluster.type("topic", "create", "--segment-bytes=256KiB", "orders").check_returncode()
        lines = [f"{number:0999}\n" for number in range(400)]
        for first in range(0, len(lines), 50):
            cluster.type("produce", "--compression=none", "orders", lines="".join(lines[first : first + 50])).check_returncode()
        harness.wait_for("all records on node 1", lambda: len(lines) in [row["end"] for row in node.status()["partitions"]])
        cluster.stop()  # Writes a checkpoint, and empties the write caches.
        cluster.start()
        sealed, newer, *_ = sorted(node.data.glob("orders-0/*.log"))

        def consume_from_node():
            harness.wait_for("the transfer", lambda: cluster.type("cluster", "transfer", "--to=1", "orders-0").returncode == 0)
            done = cluster.type("consume", "orders")
            self.assertEqual((done.stderr, done.stdout == "".join(lines)), ("", True))
            return not disk.has_bad_sector()

        for path, position in (sealed, 100000), (sealed, sealed.stat().st_size - 1), (newer, 10000):
            with self.subTest(file=path.name, position=position):
                original = path.read_bytes()
                disk.break_sector(path, position)
                harness.wait_for("the repair", consume_from_node)
                self.assertTrue(path.read_bytes().startswith(original.rstrip(b"\0")))

        def append_to_node():
            lines.append(f"{len(lines):0999}\n")
            cluster.type("produce", "--compression=none", "orders", lines=lines[-1]).check_returncode()

        append_to_node()
        (active,) = harness.wait_for(
            "the flush", lambda: [path for path in node.data.glob("orders-0/*.log") if lines[-1].strip().encode() in path.read_bytes()]
        )
        disk.break_sector(active, len(active.read_bytes().rstrip(b"\0")) - 1)
        repairs = node.log.read_text().count("log_repaired")
        append_to_node()
        harness.wait_for("the rewrite", lambda: node.must_run() or node.log.read_text().count("log_repaired") > repairs)

        cluster.stop(1)
        self.assertFalse(disk.has_bad_sector())
        disk.break_sector(sealed.with_suffix(".digest"), 0)
        cluster.launch(1)
        cluster.wait_ready(1)
        consume_from_node()
        self.assertEqual([path.suffix for path in node.data.glob("orders-0/quarantine/*")], [".digest"])

    def test_failed_sync(self):
        """disk errors: after a failed fsync a node stops acknowledging, logs the error and exits"""
        cluster = harness.Cluster(1, {**SMALL, "storage.backend": "posix"})
        node = cluster.nodes[1]
        preload.give(node, preload.BROKEN)
        self.start(cluster)
        (node.directory / "broken").touch()

        done = cluster.type("produce", "--timeout=1s", "orders", lines="second\n")

        self.assertEqual((done.returncode, done.stdout, done.stderr.count("\n")), (1, "", 1), done.stderr)
        self.assertEqual(node.process.wait(harness.STOP_SECONDS_MAX), 1)
        self.assertRegex(node.log_tail(), r"\.wal.*Input/output error")
        self.assertEqual(cluster.type("why", "--timeout=1s").returncode, 1)
        (node.directory / "broken").unlink()
        cluster.start()
        self.assertEqual(cluster.type("consume", "orders").stdout, "first\n")

    def test_slow_shutdown(self):
        """disk errors: a shutdown waits for a slow disk, but not for one that hangs"""
        cluster = harness.Cluster(1, {**SMALL, "storage.backend": "posix"})
        node = cluster.nodes[1]
        preload.give(node, preload.SLOW)
        self.start(cluster)
        self.assertEqual(cluster.type("topic", "create", "--partitions=8", "wide").stderr, "")

        for fault, status in ("slow", 0), ("hung", 1):
            for partition in range(8):
                self.assertEqual(cluster.type("produce", f"--partition={partition}", "wide", lines="record\n").stderr, "")
            (node.directory / fault).touch()
            node.process.terminate()
            self.assertEqual(node.process.wait(harness.STOP_SECONDS_MAX), status, node.log_tail())
            (node.directory / fault).unlink()
            cluster.start()

    def test_rolling_restart(self):
        """disk errors: a rolling restart under load loses no records, and the replicas' digests match"""
        cluster = harness.Cluster(3, SMALL)
        self.start(cluster)
        producer = subprocess.Popen(
            cluster.command("produce", "orders"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )
        self.addCleanup(producer.kill)
        sent, is_over = ["first"], threading.Event()

        def write():
            while not is_over.wait(0.002):
                sent.append(str(len(sent)))
                print(sent[-1], file=producer.stdin, flush=True)

        writer = threading.Thread(target=write, daemon=True)
        writer.start()
        for number in cluster.nodes:
            harness.wait_for(f"node {number} may go", lambda: cluster.type("cluster", "check", str(number)).returncode == 0)
            cluster.stop(number)
            cluster.launch(number)
            cluster.wait_ready(number)
        is_over.set()
        writer.join()

        self.assertEqual((producer.communicate(timeout=harness.STOP_SECONDS_MAX)[1], producer.returncode), ("", 0))
        self.assertEqual(cluster.type("consume", "orders").stdout.splitlines(), sent)

        def written():
            rows = [row for node in cluster.nodes.values() for row in node.status()["partitions"] if row["topic"] == "orders"]
            return (
                len(rows) == 3
                and all(row.get("digest_offset", 0) == rows[0].get("digest_offset") > row["end"] == len(sent) for row in rows)
                and rows
            )

        rows = harness.wait_for("all is in segments", written)
        self.assertEqual(len({(row["digest"], row["bytes"]) for row in rows}), 1)
        self.assertTrue(int(rows[0]["digest"], 16) and rows[0]["bytes"] > len(sent) and not rows[0]["is_recovering"])
