#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run those tests of librdkafka's suite that build in seconds, need no Java, and tolerate a busy machine."""
import interop
import librdkafka

NUMBERS = """0002 0003 0005 0007 0008 0011 0012 0013 0014 0015 0016 0017 0019 0021 0022 0029 0031 0034 0035 0036
             0039 0044 0048 0050 0051 0056 0069 0073 0099 0112 0118 0130""".split()


def run(target, report):
    librdkafka.run(target, report, selects=lambda name: name[:4] in NUMBERS, parallel_count=4, numbers=NUMBERS)


if __name__ == "__main__":
    interop.main(run, lambda: librdkafka.install(NUMBERS), settings=librdkafka.SETTINGS)
