#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run the tests of librdkafka's suite for share groups."""

import interop
import librdkafka

# Test 0180 closes connections after 3 to 5 idle seconds. If that hits the coordinator's connection, the client asks for metadata
# over the connection that the test expects to be idle.
SETTINGS = librdkafka.SETTINGS | {"groups.share_heartbeat_ms": 2000}


def run(target, report):
    librdkafka.run(target, report, selects=lambda name: any(text in name for text in librdkafka.SHARE) and "0174" not in name)
    # The producers of 0174 wait for each record, and the test fails if they are still running after two minutes.
    (directory := target.directory / "concurrency").mkdir()
    librdkafka.run(
        interop.Target(target.bootstrap, target.cluster, directory), report, selects=lambda name: "0174" in name, parallel_count=2
    )


if __name__ == "__main__":
    interop.main(run, librdkafka.install, shards=2, settings=SETTINGS)
