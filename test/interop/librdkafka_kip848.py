#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run those tests of librdkafka's suite that use consumer groups, with group.protocol=consumer (KIP-848)."""

import os

import interop
import librdkafka

TESTS = """0018 0019 0022 0026 0029 0030 0033 0040 0042 0045 0049 0050 0056 0060 0064 0069 0082 0083 0084 0089 0091 0093 0099 0102 0103
           0113 0118 0122 0137 0140 Group""".split()
# The suite runs these only with the classic protocol.
CLASSIC_ONLY = ("DescribeConsumerGroups", "g_incremental_assign_call_eager", "o_java_interop")
# Test 0091 closes two consumers a multiple of 10 s after the second one's assignment. With a heartbeat every 5 s, that one can get the
# other's partition in between, which the test does not allow.
HEARTBEAT_MS = 4300
# As in Kafka, the interval stays the same while partitions move. Test 0113 reads the consumers' assignments one after another, and
# would take a quick move for a partition with two owners; see docs/internals/kafka-tests.md.
SETTINGS = librdkafka.SETTINGS | {"groups.consumer_heartbeat_ms": HEARTBEAT_MS, "groups.consumer_heartbeat_ms_min": HEARTBEAT_MS}


def run(target, report):
    os.environ["TEST_CONSUMER_GROUP_PROTOCOL"] = "consumer"
    librdkafka.run(
        target,
        report,
        selects=lambda name: any(text in name for text in TESTS) and not any(text in name for text in librdkafka.SECURE + CLASSIC_ONLY),
        suite="librdkafka-848",
    )


if __name__ == "__main__":
    interop.main(run, librdkafka.install, settings=SETTINGS)
