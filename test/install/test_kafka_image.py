# SPDX-License-Identifier: Apache-2.0
"""Run the image with the tag -kafka under Podman, with Testcontainers' own Kafka modules and with the usual health checks.

Testcontainers talks to Podman's Docker API. Ryuk, its cleanup container, is turned off, because it comes from a public registry.
"""

import hashlib
import os
import subprocess
import unittest

from chroot import NATIVE_ARCH, Network, Server, interop, released, run, wait_for
import toolchains  # chroot has put tools on the path.
from shared import ROOT, Case

PROGRAMS = ROOT / "test/install/testcontainers"
# Testcontainers' Kafka module imports `packaging`, but does not declare that dependency.
PYTHON_PACKAGES = ["testcontainers==4.16.0", "confluent-kafka==2.17.0", "packaging==26.4"]
MAVEN_COPY = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
# Without default_ulimits, Podman asks for more than a nested container may give.
ENGINE_SETTINGS = """[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
tmp_dir = "{0}/tmp"
[network]
network_config_dir = "{0}/networks"
"""
HEALTH_CHECKS = [
    "nc -z localhost 9092",
    "nc -zv -w 2 localhost 9092",
    "echo > /dev/tcp/localhost/9092",
    "bash -c '</dev/tcp/127.0.0.1/9092'",
    "/opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list",
    "kafka-topics --list --bootstrap-server=localhost:9092 | grep -x orders",
    "/opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server localhost:9092 > /dev/null 2>&1",
    "/opt/kafka/bin/kafka-cluster.sh cluster-id --bootstrap-server localhost:9092",
    "cub kafka-ready -b localhost:9092 1 30",
    "kafka-metadata-quorum.sh --bootstrap-server localhost:9092 describe --status",
    "kafka-topics.sh --bootstrap-server localhost:9092 --describe --topic orders",
]


class KafkaImage(Case):
    def setUp(self):
        if os.geteuid() != 0:
            raise unittest.SkipTest("Podman's networks need root")
        super().setUp()
        (self.directory / "containers.conf").write_text(ENGINE_SETTINGS.format(self.directory))
        (self.directory / "storage.conf").write_text(
            f'[storage]\ndriver = "vfs"\ngraphroot = "{self.directory}/root"\nrunroot = "{self.directory}/run"\n'
        )
        socket = self.directory / "podman.socket"
        self.enter = [
            *Network(self.addCleanup).enter,
            "env",
            f"CONTAINERS_CONF={self.directory}/containers.conf",
            f"CONTAINERS_STORAGE_CONF={self.directory}/storage.conf",
            f"DOCKER_HOST=unix://{socket}",
            "TESTCONTAINERS_RYUK_DISABLED=true",
            "TESTCONTAINERS_CHECKS_DISABLE=true",
            "TESTCONTAINERS_HOST_OVERRIDE=127.0.0.1",
            "TESTCONTAINERS_CONNECTION_MODE=docker_host",
        ]
        self.image = self.podman("load", "--input", released("image", f"pyralog-*-image-kafka-{NATIVE_ARCH}.tar")).split()[-1]
        self.addCleanup(self.podman, "rm", "--all", "--force", "--time=0")
        Server(self.addCleanup, [*self.enter, "podman", "system", "service", "--time=0", f"unix://{socket}"]).wait_for(
            "Podman's API", socket.exists
        )

    def podman(self, *words):
        return run(*self.enter, "podman", *words)

    def succeeds(self, *words):
        return subprocess.run([*self.enter, "podman", *words], capture_output=True, check=False).returncode == 0

    def test_java(self):
        """kafka image: Testcontainers' Java module for apache/kafka starts it"""

        def fill(directory):
            toolchains.require("javac", "mvn")
            run(
                "mvn",
                "--batch-mode",
                "--quiet",
                "--strict-checksums",
                "--file",
                PROGRAMS / "pom.xml",
                f"-Dmaven.repo.local={directory}/maven",
                f"-DoutputDirectory={directory}/jars",
                MAVEN_COPY,
            )

        jars = interop.cached(f"testcontainers-java-{hashlib.sha256((PROGRAMS / 'pom.xml').read_bytes()).hexdigest()[:12]}", fill) / "jars"
        self.assertIn(
            "read hello", run(*self.enter, "java", "-XX:TieredStopAtLevel=1", "-cp", f"{jars}/*", PROGRAMS / "KafkaModule.java", self.image)
        )

    def test_python(self):
        """kafka image: Testcontainers' Python module starts it, also in KRaft mode under a tag that the module accepts"""
        python = interop.virtualenv(*PYTHON_PACKAGES) / "bin/python"
        self.podman("tag", self.image, "localhost/pyralog-kafka:7.0.0")
        for arguments in ([self.image], ["localhost/pyralog-kafka:7.0.0", "--kraft"]):
            self.assertIn("read hello", run(*self.enter, python, PROGRAMS / "kafka_module.py", *arguments))

    def test_health_checks(self):
        """kafka image: the usual health checks pass, but not on a closed port, and an init container creates a topic"""
        self.podman("run", "--detach", "--name=kafka", "--memory=128m", "--env=KAFKA_CREATE_TOPICS=orders:3:1", self.image)
        wait_for("the image's own health check", lambda: self.succeeds("healthcheck", "run", "kafka"))
        for check in HEALTH_CHECKS:
            self.podman("exec", "kafka", "/bin/sh", "-c", check)
            self.assertFalse(self.succeeds("exec", "kafka", "/bin/sh", "-c", check.replace("9092", "9099")), check)
        address = self.podman("inspect", "--format={{.NetworkSettings.IPAddress}}", "kafka").strip()
        self.podman(
            "run",
            "--rm",
            f"--add-host=kafka:{address}",
            self.image,
            "/opt/kafka/bin/kafka-topics.sh",
            "--bootstrap-server",
            "kafka:9092",
            "--create",
            "--if-not-exists",
            "--topic",
            "payments",
            "--partitions",
            "2",
            "--replication-factor",
            "1",
            "--config",
            "retention.ms=60000",
        )
        self.assertEqual(sorted(self.podman("exec", "kafka", "kafka-topics.sh", "--list").split()), ["orders", "payments"])
        self.podman("stop", "--time=120", "kafka")
        self.assertEqual(self.podman("inspect", "--format={{.State.ExitCode}}", "kafka").strip(), "0")
