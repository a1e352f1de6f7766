#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Test KafkaJS, a client that shares no code with the others and uses older protocol versions. The cases are in kafkajs.js."""

import interop
import toolchains

VERSION = "2.2.4"
SCRIPT = interop.HERE / "kafkajs.js"
SECONDS_MAX = 180


def install():
    toolchains.require("node")
    return interop.cached(
        f"kafkajs-{VERSION}",
        lambda directory: interop.run(
            "npm", "install", "--prefix", directory, "--ignore-scripts", "--no-audit", "--no-fund", f"kafkajs@{VERSION}"
        ),
    )


def run(target, report):
    env = {"NODE_PATH": str(install() / "node_modules"), "KAFKAJS_NO_PARTITIONER_WARNING": "1"}
    for name in filter(report.wants, interop.run("node", SCRIPT, env=env).splitlines()):
        with report.case(name):
            interop.run("node", SCRIPT, target.bootstrap, name, env=env, seconds_max=SECONDS_MAX)


if __name__ == "__main__":
    interop.main(run, install)
