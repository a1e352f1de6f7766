#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run the transaction tests of a current librdkafka, whose source is part of Confluent's npm package."""
import os

import interop
import librdkafka

PACKAGE_VERSION = "1.10.1"  # It has librdkafka 2.15.1.
NUMBERS = ("0098", "0103", "0129")


def build(directory):
    interop.run("npm", "pack", f"@confluentinc/kafka-javascript@{PACKAGE_VERSION}", cwd=directory)
    interop.run("tar", "-xf", next(directory.glob("*.tgz")), "package/deps/librdkafka", cwd=directory)
    source = (directory / "package" / "deps" / "librdkafka").rename(directory / "source")
    interop.run("bash", "configure", "--disable-optimization", "--disable-debug-symbols", "--no-download",
                *(f"--disable-{name}" for name in ("ssl", "gssapi", "curl", "zstd", "zlib", "lz4-ext")), cwd=source)
    for part, name in (("src", "librdkafka.a"), ("src-cpp", "librdkafka++.a")):
        interop.run("make", f"-j{len(os.sched_getaffinity(0))}", "-C", part, name, cwd=source, seconds_max=3600)
    for path in (source / "src").glob("*.o"):  # Otherwise make takes them for the runner's own objects.
        path.unlink()
    librdkafka.build_runner(source / "tests", NUMBERS, ["../src-cpp/librdkafka++.a", "../src/librdkafka.a"])


def install():
    return interop.cached(f"librdkafka-npm-{PACKAGE_VERSION}", build) / "source"


def run(target, report):
    librdkafka.run(target, report, selects=lambda name: name[:4] in NUMBERS, numbers=NUMBERS, source=install())


if __name__ == "__main__":
    interop.main(run, install, settings=librdkafka.SETTINGS)
