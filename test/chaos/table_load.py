# SPDX-License-Identifier: Apache-2.0
"""A served table for the chaos test.

table_client.c reads, writes and watches the table through the C library, and test/history checks its history. The
table has small segments, frequent compactions, short-lived tombstones and more data than its memory limit. At the end,
all replicas must have the same entries.
"""

import collections
import subprocess

import clients
import harness
import wire

TOPIC = "accounts"
PARTITION_COUNT = 2
INDEX = "group"  # As in test/history/workload.h.
SETTINGS = {
    "cleanup.policy": "compact",
    "segment.bytes": 64 << 10,
    "min.cleanable.dirty.ratio": 0.01,
    "delete.retention.ms": 1000,
    "pyralog.table": "true",
    "pyralog.table.memory.bytes": 2 << 20,
    "pyralog.table.indexes": f"{INDEX}:bytes:8:2",
}
SECONDS_MAX = 120
TAIL_BYTES = 16384


def program(path):
    """Return the test program @path in the build under test."""
    return harness.program().parents[2] / "test" / path


def check(text, is_compacted=True):
    """Return the violation in the history @text, or None."""
    done = subprocess.run(
        [program("history/check_history"), *["--compacted"] * is_compacted],
        input=text,
        capture_output=True,
        text=True,
        timeout=10 * SECONDS_MAX,
        check=False,
    )
    return (done.stdout + done.stderr).strip() or f"status {done.returncode}" if done.returncode else None


def examples():
    """Return (verdict, description, history) for each case in test/history/examples.txt."""
    cases = (harness.ROOT / "test" / "history" / "examples.txt").read_text().split("\n## ")[1:]
    return [(*case.partition("\n")[0].split(": ", 1), case.partition("\n")[2]) for case in cases]


class Load:
    """The table and its client process."""

    def __init__(self, cluster, directory, seed):
        self.cluster, self.history, self.errors = cluster, directory / "table-history.txt", directory / "table-client.log"
        clients.create_topic(cluster, TOPIC, PARTITION_COUNT, SETTINGS)
        self.logs = [clients.find_partition(cluster, TOPIC, number)["log"] for number in range(PARTITION_COUNT)]
        addresses = ",".join(str(node.client) for node in cluster.nodes.values())
        login = [cluster.security.native.ca, "tables", harness.PASSWORD] if cluster.security else []
        with open(self.history, "w") as output, open(self.errors, "w") as errors:
            self.process = subprocess.Popen(
                [program("chaos/table_client"), addresses, TOPIC, str(seed), *login], stdin=subprocess.PIPE, stdout=output, stderr=errors
            )

    def tail(self):
        """Return the last complete lines of the history."""
        with open(self.history) as file:
            file.seek(max(0, self.history.stat().st_size - TAIL_BYTES))
            return file.read().split("\n")[1:-1]

    def failure(self):
        return harness.ClusterError(f"the table's client exited with status {self.process.returncode}: {self.errors.read_text()}")

    def recover(self, healed_ns):
        """Wait until the table has acknowledged a write that was sent after the time @healed_ns."""

        def has_recovered():
            if self.process.poll() is not None:
                raise self.failure()
            return any(line.startswith("ok") and "write" in line and int(line.split()[3]) > healed_ns for line in self.tail())

        harness.wait_for("the table accepts writes again", has_recovered, SECONDS_MAX)

    def entries(self, node, log, index):
        """Return all entries of one replica, or None if it cannot serve them yet."""
        try:
            with self.cluster.connect(node, 10) as client:
                rows, page = [], {"has_more": True, "resume": ""}
                while page["has_more"]:
                    page, _ = client.call(
                        "TABLE_SCAN",
                        query={"log": log, "timeout_ms": clients.REQUEST_TIMEOUT_MS},
                        index=index,
                        has_after=bool(page["resume"]),
                        after=page["resume"],
                    )
                    rows += page["rows"]
                return rows
        except (OSError, wire.WireError):
            return None

    def finish(self, holders):
        """Stop the client, check its history, and compare the replicas on the nodes holders(log). Return the number of
        operations of each kind."""
        self.process.stdin.close()
        if self.process.wait(SECONDS_MAX) != 0:
            raise self.failure()
        text = self.history.read_text()
        if violation := check(text):
            raise harness.ClusterError(f"{TOPIC}: {violation}")
        for number, log in enumerate(self.logs):

            def agree():
                first, *others = ([self.entries(node, log, index) for index in ("", INDEX)] for node in holders((TOPIC, number)))
                return all(first) and all(other == first for other in others)

            harness.wait_for(f"the replicas of {TOPIC}-{number} have the same entries", agree, SECONDS_MAX)
        return collections.Counter(f"table {line.split()[0]}" for line in text.splitlines() if not line.startswith("#"))

    def close(self):
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()
