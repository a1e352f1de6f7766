#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run those tests of librdkafka's suite that measure time, one after another and with the default election timeout."""

import interop
import librdkafka

if __name__ == "__main__":
    interop.main(
        lambda target, report: librdkafka.run(target, report, selects=librdkafka.measures_time),
        librdkafka.install,
        settings={"kafka.default_partitions": 4},
    )
