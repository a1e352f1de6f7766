#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Installs and runs Apache Kafka, the reference for the interoperability tests and a peer in the benchmarks.

    apache_kafka.py [BROKERS [KEY=VALUE]...]    start a cluster, print its bootstrap address, and run until interrupted

    with apache_kafka.Cluster(1) as kafka:
        kafka.start()
        ... kafka.bootstrap ...

Maven copies the jars that java/pom.xml lists into build/interop/kafka. Released artifacts name exact versions of their
dependencies, and JARS_SHA256 pins the resulting set for each release of Kafka.
"""

import contextlib
import fcntl
import hashlib
import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = not sys.pycache_prefix
sys.path[:0] = [str(HERE.parent / "harness"), str(HERE.parent.parent / "tools")]
import harness  # noqa: E402
import kafka_raw  # noqa: E402
import toolchains  # noqa: E402

HOME = Path(os.environ.get("PYRALOG_INTEROP_CACHE", harness.ROOT / "build" / "interop")) / "kafka"
JARS_SHA256 = {
    "4.2.0": "3dce350db1a7ba14165af2218eacdb09ed24083b3aa1e742ff998c425cfa16cd",
    "4.4.0": "19dc6afaa29a18ad7fd0c68a4cfa734cfa05217d602fbf386514ab97e1f2dba8",
}
RELEASE = "4.4.0"
CONNECTORS_RELEASE = "4.2.0"  # The release for which java/pom.xml adds the file connectors and MirrorMaker.
LIBS = HOME / RELEASE
COPY_GOAL = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
CLUSTER_ID = "cHlyYWxvZy1pbnRlcm9wIQ"
START_SECONDS_MAX = 300
SEPARATE_CONTROLLER = 0  # The node id of a controller that is not a broker.
INVALID_REPLICATION_FACTOR = 38
# A test pays mostly for the startup of a JVM, so it uses only the first compiler tier and the simplest collector.
JVM_FOR_TESTS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-XX:-UsePerfData", "-Xmx1g"]
# The options of Kafka's own kafka-server-start.sh.
JVM_FOR_BENCHMARKS = [
    "-server",
    "-Xms1g",
    "-Xmx1g",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:MaxInlineLevel=15",
]


def jars_sha256(release):
    digest = hashlib.sha256()
    for jar in sorted((HOME / release).glob("*.jar")):
        digest.update(jar.read_bytes())
    return digest.hexdigest()


def install(release=RELEASE):
    """Install Kafka's jars, unless they are present."""
    libs = HOME / release
    HOME.mkdir(parents=True, exist_ok=True)
    with open(HOME / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        toolchains.require("javac", "mvn")
        if jars_sha256(release) == JARS_SHA256[release]:
            return
        shutil.rmtree(libs, ignore_errors=True)
        subprocess.run(
            [
                "mvn",
                "--batch-mode",
                "--quiet",
                "--strict-checksums",
                "--file",
                HERE / "java" / "pom.xml",
                f"-Dkafka={release}",
                f"-Dmaven.repo.local={HOME / 'maven'}",
                f"-DoutputDirectory={libs}",
                COPY_GOAL,
            ],
            env={**os.environ, "MAVEN_OPTS": " ".join(JVM_FOR_TESTS)},
            stdout=sys.stderr,
            check=True,
        )
        if (found := jars_sha256(release)) != JARS_SHA256[release]:
            raise harness.ClusterError(
                f"the jars in {libs} have the digest {found}, not {JARS_SHA256[release]}; if you changed pom.xml, update JARS_SHA256"
            )


def java(main_class, *arguments, jvm=JVM_FOR_TESTS, release=RELEASE):
    """Return the command that runs a class or a source file with Kafka's jars. The process dies with the thread that starts it."""
    return [
        "setpriv",
        "--pdeathsig",
        "KILL",
        "java",
        *jvm,
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
        "-Dorg.slf4j.simpleLogger.showDateTime=true",
        "-cp",
        f"{HOME / release}/*",
        *map(str, [main_class, *arguments]),
    ]


def write_properties(path, properties):
    path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    return path


def count_brokers(port):
    """Return the number of brokers in a Metadata response from @port, or 0 if there is no response."""
    try:
        with socket.create_connection((harness.HOST, port.number), timeout=5) as connection:
            connection.sendall(struct.pack(">ihhihi", 14, 3, 1, 0, 0, 0))  # Metadata version 1, for no topics.
            return struct.unpack(">iii", connection.recv(12, socket.MSG_WAITALL))[2]
    except (OSError, struct.error):
        return 0


class Cluster:
    """A KRaft cluster of @count brokers, not yet started. @settings are properties for all nodes.

    The node @controller_id is the controller. That is a broker, or SEPARATE_CONTROLLER for a process of its own.
    """

    def __init__(self, count=1, settings=None, jvm=JVM_FOR_TESTS, parent=None, controller_id=1):
        install()
        self.directory = Path(tempfile.mkdtemp(prefix="apache-kafka-", dir=parent))
        self.ports = {number: harness.Port() for number in range(1, count + 1)}
        self.controller, self.jvm, self.processes = harness.Port(), jvm, {}
        self.bootstrap = ",".join(map(str, self.ports.values()))
        self.controller_id, self.node_ids = controller_id, sorted({controller_id, *self.ports})
        for number in self.node_ids:
            listeners = {}  # By role.
            if number in self.ports:
                listeners["broker"] = f"PLAINTEXT://{self.ports[number]}"
            if number == controller_id:
                listeners["controller"] = f"CONTROLLER://{self.controller}"
            write_properties(
                self.directory / f"{number}.properties",
                {
                    "node.id": number,
                    "process.roles": ",".join(listeners),
                    "listeners": ",".join(listeners.values()),
                    "controller.listener.names": "CONTROLLER",
                    "controller.quorum.voters": f"{controller_id}@{self.controller}",
                    "log.dirs": self.directory / f"data{number}",
                    "default.replication.factor": count,
                    "offsets.topic.replication.factor": count,
                    "offsets.topic.num.partitions": 4,
                    "transaction.state.log.replication.factor": count,
                    "transaction.state.log.min.isr": 1,
                    "share.coordinator.state.topic.replication.factor": count,
                    "share.coordinator.state.topic.min.isr": min(count, 2),
                    "share.coordinator.state.topic.num.partitions": 4,
                    "group.initial.rebalance.delay.ms": 0,
                    **(settings or {}),
                },
            )

    def format(self):
        properties = self.directory / f"{self.controller_id}.properties"
        subprocess.run(
            java("kafka.tools.StorageTool", "format", "--cluster-id", CLUSTER_ID, "--config", properties),
            stdout=subprocess.DEVNULL,
            check=True,
        )
        # This is all that StorageTool writes for a broker that is not a controller.
        for number in self.ports.keys() - {self.controller_id}:
            (self.directory / f"data{number}").mkdir(exist_ok=True)
            write_properties(
                self.directory / f"data{number}" / "meta.properties", {"version": 1, "cluster.id": CLUSTER_ID, "node.id": number}
            )

    def launch(self, *numbers):
        for number in numbers or self.node_ids:
            with open(self.directory / f"{number}.log", "ab") as log:
                words = java("kafka.Kafka", self.directory / f"{number}.properties", jvm=self.jvm)
                self.processes[number] = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def start(self):
        """Format the data directories, launch the brokers, and wait until each of them knows all others."""
        self.format()
        self.launch()
        self.wait_ready()

    def wait_ready(self):
        for number in self.ports:
            harness.wait_for(f"Kafka broker {number} is ready", lambda: self.is_ready(number), START_SECONDS_MAX)

    def kill(self, *numbers):
        for number in numbers:
            self.processes[number].kill()
        for number in numbers:
            self.processes[number].wait()

    def restart(self):
        """Kill the brokers, launch them again once the separate controller has fenced them, and wait until they are ready.

        A broker of Kafka 4.4.0 that returns sooner still finds itself as the leader in the metadata, and resumes the commits that
        the kill has interrupted. When it is then fenced, it assumes that the partitions without a leader were deleted, and skips
        their markers. If it records such a commit as complete before it resigns as the coordinator, the transaction hangs.
        """
        assert self.controller_id == SEPARATE_CONTROLLER
        self.kill(*self.ports)
        harness.wait_for("Kafka's controller has fenced the brokers", self.are_brokers_fenced)
        self.launch(*self.ports)
        self.wait_ready()

    def are_brokers_fenced(self):
        """Return whether the controller has fenced all brokers. It then finds no broker for a new topic."""
        wanted = {"name": "probe", "num_partitions": 1, "replication_factor": 1}
        with kafka_raw.Connection(str(self.controller)) as connection:
            response = connection.call("create_topics", timeout_ms=60000, validate_only=True, topics=[wanted])
        return response["topics"][0]["error_code"] == INVALID_REPLICATION_FACTOR

    def is_ready(self, number):
        if self.processes[number].poll() is not None:
            raise harness.ClusterError(f"Kafka broker {number} exited:\n{(self.directory / f'{number}.log').read_text()[-4000:]}")
        return count_brokers(self.ports[number]) == len(self.ports)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        """Kill the brokers and remove their files."""
        self.kill(*self.processes)
        for port in (self.controller, *self.ports.values()):
            port.holder.close()
        shutil.rmtree(self.directory, ignore_errors=True)


@contextlib.contextmanager
def reference(count):
    """Yield the bootstrap address of a new cluster of @count brokers, or $PYRALOG_INTEROP_KAFKA if that is set."""
    if "PYRALOG_INTEROP_KAFKA" in os.environ:
        yield os.environ["PYRALOG_INTEROP_KAFKA"]
        return
    with Cluster(count) as kafka:
        kafka.start()
        yield kafka.bootstrap


def main(arguments):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    with Cluster(int(arguments[0]) if arguments else 1, dict(word.split("=", 1) for word in arguments[1:])) as kafka:
        kafka.start()
        print(kafka.bootstrap, flush=True)
        signal.pause()


if __name__ == "__main__":
    main(sys.argv[1:])
