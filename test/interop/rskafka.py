#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run the integration tests of rskafka, a client in Rust.

The client looks up a partition's leader as soon as it has created the topic, and compares the answers of two brokers.
"""

import re
import shutil
from pathlib import Path

import interop
import toolchains

VERSION = "0.6.0"
# The remaining program, produce_consume, compares rskafka with two other clients, and needs these crates to build them.
PROGRAMS = ["client", "consumer", "producer"]
UNUSED_CRATES = ["criterion", "j4rs", "proptest", "proptest-derive", "rdkafka"]
SECONDS_MAX = 60
# This package only makes Cargo download the crate's source.
MANIFEST = f"""[package]
name = "fetch"
edition = "2024"
rust-version = "1.100"

[dependencies]
rskafka = "={VERSION}"
"""


def build(directory):
    toolchains.require("cargo")
    env = {"CARGO_PROFILE_TEST_DEBUG": "false"}
    (directory / "src").mkdir()
    (directory / "src" / "lib.rs").touch()
    (directory / "Cargo.toml").write_text(MANIFEST)
    interop.run("cargo", "vendor", cwd=directory)
    source = directory / "vendor" / "rskafka"
    (source / "rust-toolchain.toml").unlink()
    manifest = (source / "Cargo.toml").read_text()
    for crate in UNUSED_CRATES:
        manifest = re.sub(rf"^\[dev-dependencies\.{crate}\]\n(.+\n)+", "", manifest, flags=re.M)
    (source / "Cargo.toml").write_text(manifest + "\n[workspace]\n")
    (source / "Cargo.lock").unlink()  # The locked version of rsasl does not compile with current Rust.
    selection = [f"--test={program}" for program in PROGRAMS]
    output = interop.run("cargo", "test", "--no-run", *selection, cwd=source, env=env, seconds_max=3600)
    for program, path in re.findall(r"Executable tests/(\w+)\.rs \((.+)\)", output):
        shutil.copy(source / Path(path), directory / program)
    shutil.rmtree(directory / "vendor")


def install():
    return interop.cached(f"rskafka-{VERSION}", build)


def run(target, report):
    directory = install()
    env = {"TEST_INTEGRATION": "1", "TEST_BROKER_IMPL": "kafka", "KAFKA_CONNECT": target.bootstrap}
    for program in PROGRAMS:
        names = report.without_exceptions("rskafka", re.findall(r"^(\S+): test$", interop.run(directory / program, "--list"), re.M))
        if not names:
            continue
        # The tests run in parallel, so that each one also lists the topics that the others are creating.
        _, output = interop.execute(directory / program, "--test-threads=8", "--exact", *names, env=env, seconds_max=SECONDS_MAX)
        interop.save_log(f"rskafka-{program}", output)
        for name in names:
            report.result(name, "" if f"test {name} ... ok" in output else f"the test failed or hung\n{interop.tail(output)}")


if __name__ == "__main__":
    interop.main(run, install, settings={"kafka.auto_create_topics": False})  # As in the crate's own CI.
