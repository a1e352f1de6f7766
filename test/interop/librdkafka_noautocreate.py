#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run those tests of librdkafka's suite that need a cluster which does not create topics on first use."""

import interop
import librdkafka

if __name__ == "__main__":
    interop.main(
        lambda target, report: librdkafka.run(target, report, "noautocreate"),
        librdkafka.install,
        nodes=5,
        settings=librdkafka.SETTINGS | {"kafka.auto_create_topics": False},
    )
