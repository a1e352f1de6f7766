#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run the integration tests of franz-go's package kgo.

Its TestGroupETL passes records through three consumer groups whose members come and go, and checks that every
record arrives exactly once and in order.
"""

import os
import re

import interop
import golang

MODULE = "github.com/twmb/franz-go@v1.22.6"
# A test function that calls one of these helpers contacts a broker.
BROKER_HELPERS = re.compile(r"\b(newTestClient|tmpTopic|tmpTopicPartitions|tmpGroup|adm|getSeedBrokers)\(")
RECORD_COUNT = 100_000  # Per ETL test. The suite's default is 500,000.
SECONDS_MAX = 900
SETTINGS = {
    # franz-go's own CI raises Kafka's limit too: TestShareGroupETL can release a record five times, and then waits for it forever.
    "groups.share_deliveries_max": 10,
    # This is Kafka's broker.session.timeout.ms. The tests expect stable leaders, but their load can stall a shard on a small machine for seconds.
    "replication.silence_timeout_ms": 9000,
}


def install():
    return interop.cached(
        f"franz-go-{MODULE.partition('@')[2]}", lambda directory: golang.build_tests(MODULE, "./pkg/kgo", directory / "kgo.test")
    )


def list_tests(package):
    """Return the names of the test functions that need a broker."""
    return [
        match[1]
        for path in sorted(package.glob("*_test.go"))
        for match in re.finditer(r"^func (Test\w+)\(.*?^}", path.read_text(), re.M | re.S)
        if BROKER_HELPERS.search(match[0])
    ]


def run(target, report):
    directory = install()
    package = directory / "source" / "pkg" / "kgo"
    names = report.without_exceptions("franz-go", list_tests(package))
    env = {
        "KGO_SEEDS": target.bootstrap,
        "KGO_LOG_LEVEL": os.environ.get("KGO_LOG_LEVEL", "none"),
        "KGO_TEST_RECORDS": os.environ.get("KGO_TEST_RECORDS", str(RECORD_COUNT)),
    }
    status, output = interop.execute(
        directory / "kgo.test",
        "-test.v",
        "-test.parallel=8",
        f"-test.timeout={SECONDS_MAX}s",
        f"-test.run=^({'|'.join(names)})$",
        cwd=package,
        env=env,
        seconds_max=SECONDS_MAX + 60,
    )
    interop.save_log("franz-go", output)
    # The lines that a test logs follow a line that names it.
    messages, current = {}, None
    for line in output.splitlines():
        if header := re.match(r"=== \w+ +(\S+)", line):
            current = header[1]
        elif line.startswith("    ") and "--- " not in line:
            messages.setdefault(current, []).append(line.strip())
    results = re.findall(r"^ *--- (PASS|FAIL|SKIP): (\S+) \(([\d.]+)s\)", output, re.M)
    allowed_skips = interop.exceptions("franz-go")
    for state, name, seconds in results:
        text = interop.tail("\n".join(messages.get(name, ["no message"])))
        if state == "SKIP" and name in allowed_skips:
            report.skip(name, allowed_skips[name])
        else:
            report.result(name, {"PASS": "", "FAIL": text, "SKIP": f"skipped itself: {text}"}[state], float(seconds))
    for name in sorted(set(names) - {name for _, name, _ in results}):
        report.result(name, f"the test did not finish; exit status {status}\n{interop.tail(output)}")


if __name__ == "__main__":
    interop.main(run, install, settings=SETTINGS)
