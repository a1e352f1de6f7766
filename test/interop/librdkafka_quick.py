#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run those tests of librdkafka's suite that build in seconds, need no Java, and tolerate a busy machine.

They come from Debian's source package and are linked with Debian's library, so they also stand for older clients.
"""

import re
import zlib

import interop
import librdkafka
import sysroot

VERSION = "2.0.2-1"
# What the tests need to know about Debian's library. This list replaces the slow configure script.
FEATURES = [
    "WITH_ZLIB",
    "WITH_ZSTD",
    "WITH_SNAPPY",
    "WITH_SSL",
    "WITH_SOCKEM",
    "WITH_RAPIDJSON",
    "WITH_PLUGINS",
    "WITH_SASL_OAUTHBEARER",
    "HAVE_STRNDUP",
    "HAVE_STRERROR_R",
    "HAVE_STRCASESTR",
]
# Test 0015 is left to the current version: in this one, rd_kafka_seek_partitions takes its 7000 ms for microseconds.
# So is 0050: if a subscription grows during a Metadata request, this version reports the added topic as unknown. It does
# the same against its own mock broker.
NUMBERS = """0002 0003 0005 0007 0008 0011 0012 0013 0014 0016 0017 0019 0021 0022 0029 0031 0034 0035 0036
             0039 0044 0048 0051 0056 0069 0073 0099 0112 0118 0130""".split()


def download(directory):
    """Unpack the source package as @directory/source. apt uses its own package lists, so the system is unchanged."""
    apt = directory / "apt"
    (apt / "lists" / "partial").mkdir(parents=True)
    sysroot.write_sources(apt / "sources")
    for path in (apt / "sources").iterdir():
        path.write_text(re.sub(r"^(Types: *)?deb\b.*?(?= \[| \w+:|$)", r"\1deb-src", path.read_text(), flags=re.M))
    options = [
        f"-o{name}={value}"
        for name, value in {
            "APT::Sandbox::User": "",
            "Acquire::Retries": 3,
            "Dir::State::Lists": apt / "lists",
            "Dir::Cache": apt,
            "Dir::Etc::SourceList": "/dev/null",
            "Dir::Etc::SourceParts": apt / "sources",
        }.items()
    ]
    interop.run("apt-get", *options, "update")
    interop.run("apt-get", *options, "source", "--download-only", f"librdkafka={VERSION}", cwd=apt)
    interop.run("dpkg-source", "--extract", apt / f"librdkafka_{VERSION}.dsc", directory / "source")


def build(directory):
    download(directory)
    (directory / "source" / "config.h").write_text("".join(f"#define {name} 1\n" for name in FEATURES))
    librdkafka.build_runner(directory / "source" / "tests", NUMBERS, ["-lrdkafka++", "-lrdkafka"])


def install():
    return interop.cached(f"librdkafka-{VERSION}-{zlib.crc32(' '.join(NUMBERS).encode()):08x}", build) / "source"


def run(target, report):
    librdkafka.run(target, report, selects=lambda name: name[:4] in NUMBERS, parallel_count=4, source=install(), suite="librdkafka-old")


if __name__ == "__main__":
    interop.main(run, install, settings=librdkafka.SETTINGS)
