# SPDX-License-Identifier: Apache-2.0
"""A sample of the simulated year (test/sim/year) on real nodes with default settings.

libfaketime shifts only the wall clock. So days pass while the nodes are stopped, and a shift while they run is a step of NTP.
"""

import glob
import json
import os
import time
import unittest

import harness

DAY_S = 86400
RETENTION_DAYS = 4
COMPACTION_DAYS = 7
# The days on which the nodes run: nights, a weekend, a vacation, and then longer and longer breaks.
DAYS = [0, 1, 3, 6, 20, 90, 365]


class ShiftedClocks(unittest.TestCase):
    def install(self, count):
        libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
        if not libraries:
            self.skipTest("libfaketime is not installed")
        self.cluster = self.enterContext(harness.Cluster(count, with_proxy=False))
        self.shift_file = self.cluster.directory / "shift"
        self.shift(0)
        for node in self.cluster.nodes.values():
            node.environment |= {
                "LD_PRELOAD": libraries[0],
                "FAKETIME_TIMESTAMP_FILE": str(self.shift_file),
                "FAKETIME_NO_CACHE": "1",
                "FAKETIME_DONT_FAKE_MONOTONIC": "1",
                "FAKETIME_FORCE_MONOTONIC_FIX": "0",
            }
        self.cluster.start()
        self.cli(f"topic create --partitions=1 --retention-ms={RETENTION_DAYS}d events")
        self.cli(f"topic create --partitions=1 --compact --max-compaction-lag-ms={COMPACTION_DAYS}d profiles")
        self.cli("kv create --partitions=1 leases")

    def cli(self, text, lines=""):
        done = self.cluster.type(*text.split(), lines=lines)
        self.assertEqual(done.returncode, 0, f"{text}: {done.stdout}{done.stderr}")
        return done.stdout

    def shift(self, seconds):
        """Put the wall clocks of all nodes @seconds ahead of the real time."""
        draft = self.shift_file.with_suffix(".new")
        draft.write_text(f"{seconds:+}\n")
        os.replace(draft, self.shift_file)

    def reboot(self, seconds, is_clean):
        if is_clean:
            self.cluster.stop()
        else:
            self.cluster.kill(*self.cluster.nodes)
        self.shift(seconds)
        self.cluster.start()

    def write(self, day):
        self.cli("produce events", f"{day}\n")
        self.cli("produce -K= profiles", f"user={day}\nuser=redacted\n")
        self.cli(f"kv put --ttl={RETENTION_DAYS}d leases {day} holder")

    def days_in(self, text):
        return {int(word) for word in self.cli(text).split() if word.isdigit()}

    def check_lease(self):
        """A watcher must learn that a new key has expired. Meanwhile, the nodes also check their retention."""
        self.cli("kv put --ttl=2s leases short holder")
        harness.wait_for("the deletion of an expired key", lambda: self.last_change() is None)

    def last_change(self):
        records = [json.loads(line) for line in self.cli("consume --from=start --json leases").splitlines()]
        return [record["value"] for record in records if record["key"] == "short"][-1]

    def check(self, today, days):
        """Check which of the records of the @days are left @today."""

        def younger_than(age):
            return {day for day in days if today - day < age}

        self.check_lease()
        events, profiles = "consume --from=start events", "consume --from=start profiles"
        harness.wait_for("retention", lambda: self.days_in(events) <= younger_than(RETENTION_DAYS + 2))
        harness.wait_for("compaction", lambda: self.days_in(profiles) <= younger_than(COMPACTION_DAYS + 1))
        self.assertGreaterEqual(self.days_in(events), younger_than(RETENTION_DAYS))
        self.assertEqual(self.days_in("kv scan --keys-only leases"), younger_than(RETENTION_DAYS))
        harness.wait_for("a healthy cluster", lambda: self.cluster.health.problems() == [])

    def run_year(self, count):
        self.install(count)
        self.write(DAYS[0])
        for number, day in enumerate(DAYS[1:], 1):
            self.reboot(day * DAY_S, is_clean=number % 2 == 0)
            self.write(day)
            self.check(day, DAYS[: number + 1])

        # The machines boot in 1970. NTP then sets their clocks, and later puts them a year ahead.
        days = [*DAYS, DAYS[-1] + 1]
        self.reboot(60 - int(time.time()), is_clean=True)
        self.write(days[-1])
        for shown_day in days[-1], days[-1] + 365, days[-1]:
            self.shift(shown_day * DAY_S)
            self.check(days[-1], days)

        # Downtime counts again.
        today = days[-1] + 10
        self.reboot(today * DAY_S, is_clean=False)
        self.write(today)
        self.check(today, [*days, today])

    def test_one_node(self):
        """clocks: on one node, data expires with the days that it was switched off, and not with steps of its clock"""
        self.run_year(1)

    def test_three_nodes(self):
        """clocks: the same holds for three nodes"""
        self.run_year(3)
