# SPDX-License-Identifier: Apache-2.0
"""Tests that the checks of kafka_load.py accept valid histories and reject each kind of invalid one."""

import unittest

import kafka_load


class Histories(unittest.TestCase):
    def problems(self, group, log=(0, 1, 2), acknowledged=(0, 1, 2)):
        """Return the names of the violations in a history of one partition.

        @acknowledged lists the offset that each record got, and @log the record at each offset. @group has one word
        for each step of a member, such as "a=" (a is assigned), "a1" (a receives offset 1), "a!2" (a commits offset 2)
        or "a?2" (that commit fails).
        """
        steps = [("acknowledged", "producer", offset, number) for number, offset in enumerate(acknowledged)]
        for word in group.split():
            offset = int(word[-1]) if word[-1].isdigit() else None
            steps.append(({"=": "assigned", "!": "committed", "?": "uncertain"}.get(word[1], "consumed"), word[0], offset, offset))
        steps += [("scanned", "scan", offset, number) for offset, number in enumerate(log)]
        events = [kafka_load.Event(kind, 0, by, offset, number, 2 * at, 2 * at + 1) for at, (kind, by, offset, number) in enumerate(steps)]
        return {text.split(": ")[1] for text in kafka_load.violations(events)}

    def test_valid(self):
        """Kafka history: a group may repeat the records after its committed offset"""
        self.assertEqual(self.problems("a= a0 a!1 a1 a?2 b= b1 a2 b2"), set())
        self.assertEqual(self.problems("a= a0 a1 a?2 b= b2", acknowledged=(0, -1001, 2)), set())

    def test_log(self):
        """Kafka history: a lost, duplicated or reordered record is a violation"""
        group = "a= a0 a1 a2"
        self.assertEqual(self.problems(group, log=(0, 1)), {"incomplete"})
        self.assertEqual(self.problems(group, log=(0, 1, 2, 2)), {"misplaced", "incomplete"})
        self.assertEqual(self.problems(group, log=(0, 2, 1)), {"misplaced", "incomplete"})
        self.assertEqual(self.problems(group, acknowledged=(0, 1, 1)), {"misplaced"})

    def test_group(self):
        """Kafka history: a group must not skip a record, or repeat a committed one"""
        self.assertEqual(self.problems("a= a0 b= b2"), {"skipped"})
        self.assertEqual(self.problems("a= a0 a1 a1 a2"), {"jumped"})
        self.assertEqual(self.problems("a= a0 a!1 a1 a!2 b= b1 b2"), {"repeated"})
        self.assertEqual(self.problems("a= a0 a1"), {"unconsumed"})
