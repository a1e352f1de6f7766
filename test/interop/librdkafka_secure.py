#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run librdkafka's tests of SASL and ACLs, and some of its basic tests, with TLS and a SCRAM login."""

import interop
import librdkafka

BASIC = ("0002", "0005", "0020", "0029", "0030", "0090")

if __name__ == "__main__":
    interop.main(
        lambda target, report: librdkafka.run(target, report, selects=lambda name: any(text in name for text in librdkafka.SECURE + BASIC)),
        librdkafka.install,
        settings=librdkafka.SETTINGS | {"auth.reauthenticate_ms": 10000},
        is_secure=True,
    )
