#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run librdkafka's own test suite, in a current version whose source is part of Confluent's npm package.

Every test that contacts a broker runs in a process of its own. A cluster given with --bootstrap
must create topics on first use, with four partitions, and broker N must be in the rack RACKN.
"""

import concurrent.futures
import os
import re
import shlex
import time

import apache_kafka
import interop
import toolchains

PACKAGE_VERSION = "1.11.1"  # It has librdkafka 2.16.0.
# These tests run each subtest separately, because they are long or because only some subtests are exceptions. The
# pattern matches the functions that are subtests.
SPLIT_BY_FUNCTION = {
    "0081_admin": r"do_test_(?!apis)\w+",
    "0113_cooperative_rebalance": r"[a-z]_\w+",
    "0174_share_consumer_concurrency": r"do_test_\w+",
    "0142_reauthentication": r"do_test_(?!\w*oauthbearer)\w+",
}
# The same, with texts that select subtests by their titles.
SPLIT_BY_TITLE = {
    "0055_producer_latency": ["standard", "linger.ms ", "no acks", "idempotence", "transactions"],
    "0061_consumer_lag": ["without transactions", "with transactions"],
    "0113_cooperative_rebalance/u_multiple_subscription_changes": [f"subscription_variation: {n}" for n in range(3)],
}
# The runner selects tests by number. These have the same number, and differ by the titles of their subtests.
TITLES = {
    "0045_subscribe_update_topic_remove": "do_test_topic_remove:",
    "0045_subscribe_update_non_exist_and_partchange": "do_test_non_exist_and_partchange:",
    "0045_subscribe_update": "do_test_regex:",
    "0045_resubscribe_with_regex": "Resubscribe with Regex",
    "0045_subscribe_many_updates": "rebalance callback",
}
# This test runs in the quick mode of the suite, because it measures only speed.
QUICK = ("0038",)
# The tests mostly wait for timers, so many can run at once. The longest start first.
PARALLEL_COUNT = 16
LONGEST = ("u_multiple", "0018", "0041", "0076", "0077", "0091", "0094", "0102", "0122")
# Each of these tests runs alone. They measure time, or have a race that they lose if a timer, a response or another member is late.
# librdkafka_timing.py runs them with the classic protocol.
TIMING = ("0001", "0026", "0033", "0055", "0060", "0075", "0127", "DescribeConsumerGroups", "b_subscribe_with_cb", "l_unsubscribe")
# These tests run once more if they fail with this text, because of a race inside librdkafka; see docs/internals/kafka-tests.md.
RACES = {"0026_consume_pause": "consume.second.half: consumer_poll() timeout (0/1 eof, 0/2000 msgs)"}
# These tests need a cluster with logins. librdkafka_secure.py runs them.
SECURE = ("Acls", "authorized_ops", "Scram", "0135", "0142")
# librdkafka_share.py runs these.
SHARE = ("_share_consumer_",)
SECONDS_MAX = 400
# Debian 12's RapidJSON has an invalid template that nothing uses, which GCC rejects since version 15.
CXXFLAGS = "-Wno-template-body"
SETTINGS = {"kafka.default_partitions": 4, "node.rack": lambda node: f"RACK{node.number}"}


def build(directory):
    toolchains.require("node")
    interop.run("npm", "pack", f"@confluentinc/kafka-javascript@{PACKAGE_VERSION}", cwd=directory)
    interop.run("tar", "-xf", next(directory.glob("*.tgz")), "package/deps/librdkafka", cwd=directory)
    source = (directory / "package" / "deps" / "librdkafka").rename(directory / "source")
    interop.run(
        "bash",
        "configure",
        "--disable-optimization",
        "--disable-debug-symbols",
        "--no-download",
        f"--CXXFLAGS={CXXFLAGS}",
        *(f"--disable-{name}" for name in ("gssapi", "curl", "lz4-ext")),
        cwd=source,
    )
    for part, name in (("src", "librdkafka.a"), ("src-cpp", "librdkafka++.a")):
        interop.run("make", f"-j{len(os.sched_getaffinity(0))}", "-C", part, name, cwd=source, seconds_max=3600)
    for path in (source / "src").glob("*.o"):  # Otherwise make takes them for the runner's own objects.
        path.unlink()
    numbers = {name[:4] for name in list_tests(source, "")}
    build_runner(source / "tests", numbers, ["../src-cpp/librdkafka++.a", "../src/librdkafka.a", "-lssl", "-lcrypto", "-lz", "-lzstd"])


def build_runner(tests, numbers, libraries):
    # This test runs twice. Leave out the run with a Java program, which needs Kafka's binary distribution.
    twice = tests / "0098-consumer-txn.cpp"
    twice.write_text(re.sub(r"do_test_consumer_txn_test\(true.*", "", twice.read_text()))
    sources = [
        *tests.glob("[08]*-*.c*"),
        *(tests / f"{name}.c" for name in ("test", "rusage", "sockem", "sockem_ctrl")),
        tests / "testcpp.cpp",
    ]
    # The runner refers to the other tests too, but does not call them.
    suffixes = {".c"} | {path.suffix for path in sources if path.name[:4] in numbers}
    sources = [path for path in sources if path.suffix in suffixes and (path.name[:4] in numbers or path.name[0].isalpha())]
    names = set(re.findall(r"^_TEST_DECL\((\w+)\)", (tests / "test.c").read_text(), re.M))
    (tests / "stubs.c").write_text("".join(f"__attribute__((weak)) int main_{name}() {{ return 1; }}\n" for name in names))
    sources.append(tests / "stubs.c")
    objects = [f"{path.stem}.o" for path in sources] + ["tinycthread.o", "tinycthread_extra.o", "rdlist.o"]
    interop.run(
        "make",
        f"-j{len(os.sched_getaffinity(0))}",
        "--file=/dev/null",
        "VPATH=../src",
        f"CXXFLAGS={CXXFLAGS}",
        "CPPFLAGS=-w -I../src -I../src-cpp",
        *objects,
        cwd=tests,
        seconds_max=3600,
    )
    interop.run("g++", "-rdynamic", "-o", "test-runner", *objects, *libraries, "-lm", cwd=tests)


def install():
    """Build the library and the test runner, and return their source tree."""
    return interop.cached(f"librdkafka-suite-{PACKAGE_VERSION}", build) / "source"


def list_tests(source, scenario):
    """Return {name: title} for the tests of @scenario that need a broker. A subtest is named TEST/SUBTEST, and is
    selected by a part of its title."""
    table = re.search(r"^struct test tests\[\] = (.*?)\{NULL\}", (source / "tests" / "test.c").read_text(), re.M | re.S)[1]
    tests = {}
    for entry in table.split("_TEST(")[1:]:
        name = entry.partition(",")[0]
        scenarios = re.search(r'\.scenario = "(.*)"', entry)
        if re.search("TEST_F_LOCAL|TEST_F_MANUAL|_mock,", entry) or scenario not in (scenarios[1] if scenarios else "default"):
            continue
        if name in SPLIT_BY_FUNCTION:
            text = next((source / "tests").glob(f"{name[:4]}-*.c*")).read_text()
            calls = text[re.search(rf"^(static void do_test_apis|int main_{name})\(", text, re.M).start() :]
            tests |= {f"{name}/{one}": f"{one}:" for one in re.findall(rf"^ +({SPLIT_BY_FUNCTION[name]})\(", calls, re.M)}
        else:
            tests[name] = TITLES.get(name, "")
    for name in SPLIT_BY_TITLE.keys() & tests.keys():
        del tests[name]
        tests |= {f"{name}/{'_'.join(title.replace(':', '').split())}": title for title in SPLIT_BY_TITLE[name]}
    return dict(sorted(tests.items(), key=lambda item: (not any(text in item[0] for text in LONGEST), item[0])))


def write_kafka_topics(target):
    """Write the kafka-topics.sh that some tests call."""
    apache_kafka.install()
    (target.directory / "bin").mkdir()
    script = target.directory / "bin" / "kafka-topics.sh"
    script.write_text(f'#!/bin/sh\nexec {shlex.join(apache_kafka.java("org.apache.kafka.tools.TopicCommand"))} "$@"\n')
    script.chmod(0o755)


def prepare(source, target):
    """Create the working directory of the tests."""
    (target.directory / "tests").mkdir()
    (target.directory / "src").symlink_to(source / "src")
    # The runner scales its timeouts in a similar way when it runs several tests at once.
    (target.directory / "tests" / "test.conf").write_text(
        f"bootstrap.servers={target.bootstrap}\ntest.topic.random=true\ntest.timeout.multiplier=2\n"
        + "".join(f"{key}={value}\n" for key, value in target.login.items())
    )


def run_test(source, target, scenario, suite, name, title):
    """Run one test. Return a description of the problem, which is empty if it passed, and its duration."""
    test = name.partition("/")[0]
    words = ["-p1", "-L", "-s", scenario, *(["-Q"] if test[:4] in QUICK else [])]
    env = {"TESTS": test[:4], "KAFKA_PATH": str(target.directory), "BROKERS": target.bootstrap, "TEST_KAFKA_VERSION": "4.2.0"}
    started = time.monotonic()
    # The runner skips some tests if the variable CI is set.
    status, output = interop.execute(
        "env",
        "-u",
        "CI",
        source / "tests" / "test-runner",
        *words,
        cwd=target.directory / "tests",
        env=env | ({"SUBTESTS": title} if title else {}),
        seconds_max=SECONDS_MAX,
    )
    output, seconds = re.sub(r"\033\[\d+m", "", output), time.monotonic() - started
    interop.save_log(f"{suite}-{name}", output)
    # The runner's threads can print into one line, so the text after the test's prefix may belong to another test.
    if skip := re.search(rf"^\[{test} *\/ *[\d.]+s\] (?!\[\d).*(SKIPPING TEST|: SKIP):.*", output, re.M):
        return skip[0], seconds
    if status == 0 and re.search(rf"^\| {test} +\| +PASSED", output, re.M) and (not title or ": PASS" in output):
        return "", seconds
    failure = re.search(r"^### Test .*\n.*", output, re.M)
    return failure[0] if failure else f"exit status {status}\n{interop.tail(output)}", seconds


def measures_time(name):
    return any(text in name for text in TIMING)


def is_ordinary(name):
    return not any(text in name for text in TIMING + SECURE + SHARE)


def run(target, report, scenario="default", selects=is_ordinary, parallel_count=PARALLEL_COUNT, source=None, suite="librdkafka"):
    """Run the selected tests, except those that exceptions.txt lists for @suite. The tests of another @source than the
    current version cannot use Kafka's tools."""
    if not source:
        source = install()
        write_kafka_topics(target)
    prepare(source, target)
    tests = {name: title for name, title in list_tests(source, scenario).items() if selects(name)}
    names = list(report.without_exceptions(suite, tests))

    def run_one(name):
        problem, seconds = run_test(source, target, scenario, suite, name, tests[name])
        if name in RACES and RACES[name] in problem:
            print(f"# {name} lost a known race, and runs again")
            return run_test(source, target, scenario, suite, name, tests[name])
        return problem, seconds

    with concurrent.futures.ThreadPoolExecutor(parallel_count) as pool:
        futures = {pool.submit(run_one, name): name for name in names if not measures_time(name)}
        for future in concurrent.futures.as_completed(futures):
            report.result(futures[future], *future.result())
    for name in filter(measures_time, names):
        report.result(name, *run_one(name))


if __name__ == "__main__":
    # This is Kafka's default. Tests such as 0102 expect that two consumers which start together join in one rebalance.
    interop.main(run, install, settings=SETTINGS | {"groups.classic_delay_ms": 3000})
