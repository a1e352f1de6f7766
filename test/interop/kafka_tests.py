#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs Apache Kafka's own integration tests, with `pyralog serve` in place of each broker.

kafka_tests/README.md describes the shim that makes this possible. A test must pass, unless kafka_tests/expected_failures.txt
lists it; then it must fail as listed. The result and the log of each test stay in the results directory.
"""

import argparse
import collections
import dataclasses
import hashlib
import json
import os
import queue
import re
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import apache_kafka
import interop
from interop import harness
import toolchains

HOME = interop.HERE / "kafka_tests"
JARS_SHA256 = {
    "4.2.0": "6fe49fe9b248c62374e87beb67a463e4c171c10b7aaed9efe84f3833b9bc6012",
    "4.4.0": "8eb23384808f327b7f422cd7c3a749de4c47e4204122fd612966e321e02ca16e",
}
# Tests of features that Pyralog leaves out are not run, and neither is one that connects to an address outside of this machine.
LEFT_OUT = re.compile("Streams|DelegationToken|ClientInstanceId|ClientMetrics|IntervalMsParser|Telemetry|TwoPhase|2PC|HandlingBadIP")
# The shim breaks these tests on Kafka. It starts one controller where they count them, and it cannot shift a broker id in a message.
BROKEN_ON_KAFKA = re.compile(
    r"MetadataQuorumCommandTest\.|ClusterToolTest\.testListEndpointsWithBootstrapController"
    r"|PlaintextAdminIntegrationTest\.testCreatePartitions$"
)
REASONS = ("internals", "wording", "difference")
METHODS_PER_JOB = 16
# These tests depend on chance, and are repeated if they fail in the known way: {method: (text of the failure, most attempts)}.
RACES = {
    # If poll() returns during a ListOffsets request, the classic consumer applies each response to the next seekToBeginning().
    # With polls of up to 20 ms instead of 100 ms, the same steps failed in this way in 44 of 100 runs against Kafka 4.4.0.
    "PlaintextAdminIntegrationTest.testSeekAfterDeleteRecords": ("expected: <5> but was: <0>", 3),
}
# These tests meet a listed difference only in some runs. They count as differences even when they pass.
MAY_PASS = {"PlaintextAdminIntegrationTest.testAbortTransaction"}
# These tests run alone, after the others. Each expects to finish several steps within one second: the time between two assignments
# of a group, or a single poll() in which a consumer must log in twice and join.
TIMING = re.compile(
    r"ConsumerProtocolMigrationTest\.test(OnlineMigration|DowngradeMigrationPolicy)|ShareGroupHeartbeatRequestTest\."
    r"|ConsumerGroupHeartbeatRequestTest\.testConsumerGroupHeartbeatRebalance|ServiceWithAuthenticationSuccess"
)
JOBS_MAX = 12  # The tests mostly wait, so there are several JVMs for each core.
TEST_SECONDS_MAX = 400
JVM = [
    *apache_kafka.JVM_FOR_TESTS,
    "-Xmn128m",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
    "--add-opens=java.base/java.lang=ALL-UNNAMED",
    "--add-opens=java.base/java.util=ALL-UNNAMED",
    f"-Dlog4j2.configurationFile={HOME / 'log4j2.properties'}",
    "-Djunit.jupiter.execution.timeout.default=300s",
    "-Djunit.jupiter.extensions.autodetection.enabled=true",
    f"-Dshim.clusterSettings={interop.ROOT / 'src' / 'metadata' / 'cluster_config.def'}",
]
MARK = "@shim "


@dataclasses.dataclass(frozen=True)
class TestClass:
    area: str
    release: str
    java_name: str

    def test_name(self, method):
        return f"{self.java_name.rpartition('.')[2]}.{method}"


@dataclasses.dataclass
class Result:
    """@outcome is passed, failed, crashed (a node or the JVM did), disabled (by Kafka), or `no broker` for a unit test."""

    name: str
    outcome: str
    message: str = ""
    seconds: float = 0


def content_lines(name):
    return [line for line in (HOME / name).read_text().splitlines() if line.strip() and not line.startswith("#")]


def digest(paths):
    return hashlib.sha256(b"".join(path.read_bytes() for path in sorted(paths))).hexdigest()


def install_jars(release):
    def download(directory):
        interop.run(
            "mvn",
            "--batch-mode",
            "--quiet",
            "--strict-checksums",
            "--file",
            HOME / "pom.xml",
            f"-Dkafka={release}",
            f"-Dmaven.repo.local={apache_kafka.HOME / 'maven'}",
            f"-DoutputDirectory={directory}",
            apache_kafka.COPY_GOAL,
        )
        if (found := digest(directory.glob("*.jar"))) != JARS_SHA256[release]:
            raise interop.CommandError(
                f"the jars in {directory} have the digest {found}, not {JARS_SHA256[release]}; if you changed pom.xml, update JARS_SHA256"
            )

    toolchains.require("javac", "mvn")
    return interop.cached(f"kafka-tests-{release}-{JARS_SHA256[release][:12]}", download)


def install_release(release, classes):
    """Download a release, build the shim for it, and list the tests of its @classes. Return the class path, and
    {class: methods}."""
    jars, sources = install_jars(release), list(HOME.glob("shim/*.java"))

    def class_path(directory):
        return f"{directory / 'patched'}:{directory / 'shim'}:{jars}/*"

    def build(directory):
        interop.run(
            "javac",
            *(f"-J{option}" for option in apache_kafka.JVM_FOR_TESTS),
            "-proc:none",
            "-cp",
            f"{jars}/*",
            "-d",
            directory / "shim",
            *sources,
        )
        interop.run("java", *JVM, "-cp", class_path(directory), "shim.Patcher", directory / "patched")
        listing = interop.run("java", *JVM, "-cp", class_path(directory), "shim.Runner", *(one.java_name for one in classes))
        (directory / "methods").write_text(listing)

    directory = interop.cached(f"{jars.name}-shim-{digest([*sources, HOME / 'classes.txt'])[:12]}", build)
    events = list(filter(None, map(parse_event, (directory / "methods").read_text().splitlines())))
    methods = {one: sorted({event["method"] for event in events if event["class"] == one.java_name}) for one in classes}
    return class_path(directory), methods


def parse_event(line):
    return json.loads(line.removeprefix(MARK)) if line.startswith(MARK) else None


class Expectations:
    """The contents of expected_failures.txt. Against Kafka, only the tests that look inside it may fail."""

    def __init__(self, is_kafka):
        self.is_kafka, self.entries = is_kafka, {}
        reason = None
        for line in content_lines("expected_failures.txt"):
            if line.startswith(" "):
                name, _, text = line.strip().partition(" ")
                self.entries[name] = (reason, text.strip())
            elif line.partition(":")[0] in REASONS:  # Any other line continues an explanation.
                reason = line.partition(":")[0]

    def find(self, name):
        """Return the reason and the expected text for a test, which are both None if it is not listed."""
        return self.entries.get(name) or self.entries.get(name.partition("[")[0]) or (None, None)

    def problem(self, result):
        """Return why @result fails the run, or an empty string."""
        reason, text = self.find(result.name)
        if result.outcome == "crashed":
            return result.message
        if self.is_kafka:
            may_fail = reason == "internals" or BROKEN_ON_KAFKA.match(result.name)
            return result.message if result.outcome == "failed" and not may_fail else ""
        if result.outcome == "passed" and result.name.partition("[")[0] in MAY_PASS:
            return ""
        if result.outcome != "failed":
            return "The test did not fail. Remove it from expected_failures.txt." if reason else ""
        if reason and text not in result.message:
            return f"The test is expected to fail with '{text}', but failed with:\n{result.message}"
        return "" if reason else result.message


class Results:
    """The latest results of each method, as CLASS.METHOD.json in a directory, next to the log of each test."""

    def __init__(self, directory):
        self.directory = directory
        directory.mkdir(parents=True, exist_ok=True)

    def load(self, name):
        path = self.directory / f"{name}.json"
        return [Result(**fields) for fields in json.loads(path.read_text())] if path.exists() else []

    def save(self, name, results):
        (self.directory / f"{name}.json").write_text(json.dumps(list(map(dataclasses.asdict, results)), indent=1))

    def log_path(self, name):
        return self.directory / f"{name}.log"


class Jvm:
    """A shim.Runner process. Its output includes that of its nodes."""

    def __init__(self, class_path, properties):
        self.class_path, self.is_reusable = class_path, True
        self.scratch = tempfile.TemporaryDirectory(prefix="pyralog-kafka-tests-", ignore_cleanup_errors=True)
        words = ["java", *JVM, *properties, f"-Djava.io.tmpdir={self.scratch.name}", "-cp", class_path, "shim.Runner"]
        self.process = subprocess.Popen(
            words,
            cwd=self.scratch.name,
            text=True,
            errors="replace",
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )

    def run(self, test_class, methods):
        """Run the methods, and yield the method, the Result and the log of each test."""
        print(test_class.java_name, *methods, file=self.process.stdin, flush=True)
        while True:
            event, log = self.next_event()
            if event is None:
                yield "", Result(test_class.test_name(""), "crashed", f"The JVM exited or hung:\n{interop.tail(log)}"), log
            if event is None or event["event"] == "done":
                self.is_reusable = event is not None and not event["has_leaks"]
                return
            name = test_class.test_name(event["method"] + event["variant"])
            yield event["method"], Result(name, event["outcome"], event["message"], event["seconds"]), log

    def next_event(self):
        """Return the next event, or None if the JVM exits or hangs, and the output before it."""
        watchdog = threading.Timer(TEST_SECONDS_MAX, interop.kill_tree, [self.process.pid])
        watchdog.start()
        log, event = [], None
        while event is None and (line := self.process.stdout.readline()):
            event = parse_event(line)
            log.append(line)
        watchdog.cancel()
        return event, "".join(log)

    def close(self):
        interop.kill_tree(self.process.pid)
        self.process.wait()
        self.scratch.cleanup()


class Suite:
    def __init__(self, options):
        self.options, self.report, self.report_lock = options, interop.Report(options.case), threading.Lock()
        self.expectations = Expectations(options.kafka)
        default_directory = harness.program().parents[2] / ("kafka-tests-on-kafka" if options.kafka else "kafka-tests")
        self.results = Results(options.results or default_directory)
        self.properties = [f"-Dshim.keepGoing={options.keep_going}"] + ([] if options.kafka else [f"-Dshim.pyralog={harness.program()}"])
        self.attempt_counts = collections.Counter()
        self.class_paths, self.methods = {}, {}
        classes = [TestClass(*line.split()) for line in content_lines("classes.txt")]
        for release in sorted(JARS_SHA256, reverse=True):
            self.class_paths[release], methods = install_release(release, [one for one in classes if one.release == release])
            self.methods |= methods

    def selected(self, test_class):
        return [
            method
            for method in self.methods[test_class]
            if not LEFT_OUT.search(method) and (self.report.wants(test_class.test_name(method)) or test_class.area in self.options.case)
        ]

    def needs_run(self, name):
        if self.options.resume:
            results = self.results.load(name)
            return not results or any(map(self.expectations.problem, results))
        return not self.options.report

    def run(self):
        parallel, alone = collections.defaultdict(list), collections.defaultdict(list)
        for test_class in self.methods:
            for method in self.selected(test_class)[:: self.options.every]:
                name = test_class.test_name(method)
                if self.needs_run(name):
                    (alone if TIMING.search(name) else parallel)[test_class].append(method)
                else:
                    self.report_results(self.results.load(name))
        self.run_methods(parallel, self.options.jobs)
        self.run_methods(alone, 1)

    def run_methods(self, methods_by_class, jvm_count):
        remaining = queue.SimpleQueue()
        for test_class, methods in methods_by_class.items():
            for start in range(0, len(methods), METHODS_PER_JOB):
                remaining.put((test_class, methods[start : start + METHODS_PER_JOB]))
        with ThreadPoolExecutor(jvm_count) as pool:
            for worker in [pool.submit(self.work, remaining) for _ in range(jvm_count)]:
                worker.result()

    def work(self, jobs):
        """Run jobs until none is left. A JVM is reused, unless a failed test has left clients running in it, or it has run Kafka's
        brokers, which leave it too slow to use after a few hundred tests."""
        jvm = None
        while job := take(jobs):
            class_path = self.class_paths[job[0].release]
            if jvm and (self.options.kafka or not jvm.is_reusable or jvm.class_path != class_path):
                jvm.close()
                jvm = None
            jvm = jvm or Jvm(class_path, self.properties)
            self.run_job(jvm, jobs, *job)
        if jvm:
            jvm.close()

    def run_job(self, jvm, jobs, test_class, methods):
        """Run some methods of a class, and store and report their results. One that must run again is added to @jobs."""
        results, class_failure = collections.defaultdict(list), None
        for method, result, log in jvm.run(test_class, methods):
            self.results.log_path(result.name).write_text(log)
            if method:
                results[method].append(result)
            else:
                class_failure = result
        # If the JVM or the setup of the class has failed, so have the methods that did not run.
        for method in methods:
            if class_failure and not results[method]:
                results[method].append(dataclasses.replace(class_failure, name=test_class.test_name(method)))
            self.results.save(test_class.test_name(method), results[method])
            if self.may_repeat(test_class.test_name(method), results[method]):
                jobs.put((test_class, [method]))
            else:
                self.report_results(results[method])
        # The teardown complains about the threads that a failed test has left behind, which matters only if no test has failed.
        has_failed = any(result.outcome == "failed" for variants in results.values() for result in variants)
        if class_failure and (class_failure.outcome == "crashed" or not has_failed):
            self.report_results([class_failure])

    def may_repeat(self, name, results):
        failures = [result.message for result in results if result.outcome != "passed"]
        if name not in RACES or not failures:
            return False
        text, attempts_max = RACES[name]
        self.attempt_counts[name] += 1
        return self.attempt_counts[name] < attempts_max and all(text in failure for failure in failures)

    def report_results(self, results):
        with self.report_lock:
            for result in results:
                if problem := self.expectations.problem(result):
                    self.report.result(result.name, f"{problem}\nlog: {self.results.log_path(result.name)}", result.seconds)
                elif result.outcome == "passed" and result.name.partition("[")[0] in MAY_PASS:
                    self.report.skip(result.name, "passes by chance: difference")
                elif result.outcome == "passed":
                    self.report.result(result.name)
                elif result.outcome == "failed":
                    self.report.skip(result.name, f"fails as expected: {self.expectations.find(result.name)[0]}")

    def count(self):
        """Return {area: Counter} of the tests that used a broker, by `passed`, their reason, or `unexpected`."""
        counts = collections.defaultdict(collections.Counter)
        for test_class in self.methods:
            for method in self.selected(test_class):
                for result in self.results.load(test_class.test_name(method)):
                    if self.expectations.problem(result):
                        counts[test_class.area]["unexpected"] += 1
                    elif result.outcome in ("passed", "failed"):
                        counts[test_class.area][self.expectations.find(result.name)[0] or "passed"] += 1
        return counts

    def check_totals(self):
        counts = self.count()
        total = sum(counts.values(), collections.Counter())
        rows = [
            f"| {area} | {row.total():,} | " + " | ".join(f"{row[column]:,}" for column in ("passed", *REASONS)) + " |"
            for area, row in [*counts.items(), ("all", total)]
        ]
        print("\n# ".join([f"# | area | tests | passed | {' | '.join(REASONS)} |", *rows]))
        if self.options.case or self.options.every > 1:
            return
        with self.report.case("expected_failures.txt lists only tests that exist"):
            names = {
                result.name for one in self.methods for method in self.selected(one) for result in self.results.load(one.test_name(method))
            }
            unknown = set(self.expectations.entries) - names - {name.partition("[")[0] for name in names}
            assert not unknown, unknown
        with self.report.case("the documentation states these counts"):
            page = (interop.ROOT / "docs" / "internals" / "kafka-tests.md").read_text()
            assert all(row in page for row in rows), "update the table in docs/internals/kafka-tests.md"
            numbers = re.findall(r"\d[\d,]*\b", (interop.ROOT / "README.md").read_text())
            assert all(f"{count:,}" in numbers for count in (total.total(), *total.values())), "update README.md"


def take(jobs):
    try:
        return jobs.get_nowait()
    except queue.Empty:
        return None


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", nargs="*", help="run only the tests of this area of classes.txt, or whose CLASS.METHOD contains this text")
    parser.add_argument("--install", action="store_true", help="only download Kafka and build the shim")
    parser.add_argument("--kafka", action="store_true", help="check the shim: run Apache Kafka behind it instead of Pyralog")
    parser.add_argument("--resume", action="store_true", help="run only the tests whose stored result is missing or unexpected")
    parser.add_argument("--report", action="store_true", help="run nothing, and report the stored results")
    parser.add_argument("--keep-going", action="store_true", help="continue a test after a failed comparison, to see what it hides")
    parser.add_argument("--every", type=int, default=1, metavar="N", help="run only every N-th method of each class")
    parser.add_argument(
        "--jobs", type=int, default=min(4 * len(os.sched_getaffinity(0)), JOBS_MAX), help="JVMs to run at once (default: %(default)s)"
    )
    parser.add_argument("--build", metavar="DIRECTORY", help="the build to test (default: $PYRALOG_BUILD, or build)")
    parser.add_argument("--results", type=Path, metavar="DIRECTORY", help="where to store results and logs (default: BUILD/kafka-tests)")
    return parser.parse_args()


def main():
    options = parse_options()
    if options.build:
        os.environ["PYRALOG_BUILD"] = str(Path(options.build).resolve())
    suite = Suite(options)
    if options.install:
        return
    suite.run()
    if not options.kafka:
        suite.check_totals()
    print(f"1..{suite.report.count}")
    sys.exit(1 if suite.report.has_failed else 0)


if __name__ == "__main__":
    main()
