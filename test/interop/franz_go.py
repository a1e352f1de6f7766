#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run the integration tests of franz-go's package kgo.

Its TestGroupETL passes records through three consumer groups whose members come and go, and checks that every
record arrives exactly once and in order.
"""

import json
import os
import re
import shutil

import interop

MODULE = "github.com/twmb/franz-go@v1.22.3"
# Debian 12's Go is too old for this module, but it can download a newer toolchain as a module.
TOOLCHAIN = "go1.26.8"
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


def download(go, module, directory, env):
    output = interop.run(go, "mod", "download", "-json", module, cwd=directory, env=env)
    return json.loads(output[output.index("{") :])["Dir"]


def install_go(directory):
    """Download the Go toolchain to @directory/go. Return the path of its go command, and the environment for it."""
    env = {
        "GOPATH": str(directory / "go"),
        "GOMODCACHE": str(directory / "go" / "modules"),
        "GOCACHE": str(directory / "go" / "cache"),
        "GOFLAGS": "-modcacherw",
        "GOTOOLCHAIN": "local",
        "CGO_ENABLED": "0",
    }
    architecture = interop.run("go", "env", "GOARCH", env=env).strip()
    toolchain = download("go", f"golang.org/toolchain@v0.0.1-{TOOLCHAIN}.linux-{architecture}", directory, env)
    interop.run("chmod", "-R", "+x", f"{toolchain}/bin", f"{toolchain}/pkg/tool")  # A module does not record file modes.
    return f"{toolchain}/bin/go", env | {"GOROOT": toolchain}


def build(directory):
    go, env = install_go(directory)
    shutil.copytree(download(go, MODULE, directory, env), directory / "source")
    interop.run(
        go, "test", "-c", "-vet=off", "-o", directory / "kgo.test", "./pkg/kgo", cwd=directory / "source", env=env, seconds_max=3600
    )
    shutil.rmtree(directory / "go")


def install():
    return interop.cached(f"franz-go-{MODULE.partition('@')[2]}-{TOOLCHAIN}", build)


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
