# SPDX-License-Identifier: Apache-2.0
"""Run the container image, alone and as the compose files describe it."""

import json
import re
import shutil

from chroot import interop, released, run
from engine import EngineCase, unpack_image
from shared import ROOT

IMAGE_BYTES_MAX = 28_000_000


def kafka_environment(number):
    """Return the variables of one of three nodes, as they are usually written for Apache's image."""
    return {
        "KAFKA_NODE_ID": number,
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093",
        "KAFKA_LISTENERS": "PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092",
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://kafka-{number}:19092,PLAINTEXT_HOST://127.0.0.1:{number + 1}9092",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
        "KAFKA_NUM_PARTITIONS": 3,
    }


class Containers(EngineCase):
    def write_hello(self, name):
        self.pyralog(name, "topic", "create", "orders", "-p3")
        self.pyralog(name, "produce", "orders", lines="hello\n")

    def test_sizes(self):
        """containers: the image of each architecture is small, and has a program for that architecture"""
        for arch, machine in (("amd64", "X86-64"), ("arm64", "AArch64")):
            self.assertEqual(unpack_image(self.directory / arch, arch)["architecture"], arch)
            self.assertIn(machine, run("readelf", "-h", self.directory / arch / "usr/bin/pyralog"))
            self.assertLess(released("image", f"*-image-{arch}.tar", arch).stat().st_size, IMAGE_BYTES_MAX)

    def test_single_node(self):
        """containers: without arguments, one node serves the host on port 9092, says that it has no logins, and keeps its records"""
        self.launch("single")
        self.wait_healthy()
        self.write_hello("single")
        for text in ("has no logins", "mib=128", 'backend="posix'):
            self.assertIn(text, self.servers["single"].output())
        self.stop("single")
        self.launch("single")
        self.check_kafka_client(self.publish({"127.0.0.1:9092": ("single", 9092)}), ["127.0.0.1:9092"])
        run(*self.runc, "kill", self.ids["single"], "STOP")
        self.assertFalse(self.is_healthy("single"))

    def test_temporary_data(self):
        """containers: a data directory under /tmp works, and one that the user may not create is explained"""
        scratch = self.directory / "scratch"
        scratch.mkdir()
        shutil.copymode(self.root / "tmp", scratch)  # Engines give a tmpfs the mode of the directory that it covers.
        self.launch("single", environment={"PYRALOG_NODE_DATA_DIR": "/tmp/data"}, mounts={"/tmp": scratch})
        self.wait_healthy()
        self.write_hello("single")
        self.assertTrue((scratch / "data" / "wal").is_dir())
        scratch.chmod(0o755)
        refused = self.execute("single", "pyralog", "serve", "--set=node.data_dir=/tmp/other")
        self.assertIn(f"permission denied for user {self.image['User'].split(':')[0]}", refused.stdout)

    def test_mapped_ports(self):
        """containers: behind mapped ports, a variable or one command sets the address, and the console and the CLI work"""
        self.launch("single", environment={"PYRALOG_NETWORK_KAFKA_ADVERTISED_ADDRESS": "localhost:30001"})
        self.wait_healthy()
        self.write_hello("single")
        host = self.publish({f"127.0.0.1:{30000 + number}": ("single", port) for number, port in enumerate((9092, 9092, 9192, 9194), 1)})
        self.check_kafka_client(host, ["localhost:30001"])
        self.pyralog("single", "config", "set", "network.kafka_advertised_address=localhost:30002")
        self.check_kafka_client(host, ["localhost:30002"])
        self.assertIn("advertised_address_overridden", self.servers["single"].output())

        for words in (["consume", "orders"], ["sql", "SELECT value FROM orders"]):
            self.assertIn("hello", run(*host.enter, self.root / "usr/bin/pyralog", *words, "-b", "localhost:30003"))
        for words in (["status"], ["why"], ["slow", "--http=localhost:30004"], ["profile", "heap", "--http=localhost:30004"]):
            run(*host.enter, self.root / "usr/bin/pyralog", *words, "-b", "localhost:30003")
        curl = [*host.enter, "curl", "--noproxy", "*", "-fsS"]
        self.assertIn("Pyralog", run(*curl, "http://localhost:30004/"))
        self.assertEqual(json.loads(run(*curl, "http://localhost:30004/api/v1/cluster"))["nodes"][0]["kafka_address"], "localhost:30002")
        self.assertIn("hello", run(*curl, "http://localhost:30004/api/v1/sql", "--json", '{"statement": "SELECT value FROM orders"}'))

    def test_kafka_variables(self):
        """containers: three nodes form a cluster from the variables of Apache's image, find their volumes, and name the variables that they ignore"""
        for number in (1, 2, 3):
            self.launch(
                f"kafka-{number}", environment=kafka_environment(number), mounts={"/var/lib/kafka/data": self.volume(f"kafka{number}")}
            )
        self.wait_healthy()
        self.write_hello("kafka-1")
        self.assertRegex(self.servers["kafka-1"].output(), "kafka_variables_ignored names=KAFKA_INTER_BROKER_LISTENER_NAME\n")
        self.assertTrue(any(self.volume("kafka1").iterdir()))
        self.check_kafka_client(self.host, [f"kafka-{number}:19092" for number in (1, 2, 3)])
        routes = {f"127.0.0.1:{number + 1}9092": (f"kafka-{number}", 9092) for number in (1, 2, 3)}
        self.check_kafka_client(self.publish(routes), list(routes))
        self.assertIn(
            "cluster of one node", self.execute("kafka-1", "pyralog", "config", "set", "network.kafka_advertised_address=a:1").stdout
        )

    def test_compose(self):
        """containers: the compose file forms a secure cluster that serves both the host and other containers"""
        interop.make_importable("pyyaml==6.0.5")
        import yaml

        compose = yaml.safe_load((ROOT / "packaging" / "compose.yaml").read_text())
        services = {}
        for name, service in compose["services"].items():
            self.assertEqual([service["image"]], self.tags)
            self.assertTrue(all(port.startswith("127.0.0.1:") for port in service.get("ports", [])))
            self.assertLessEqual({volume["source"] for volume in service["volumes"]}, set(compose["volumes"]))
            mounts = {
                volume["target"]: self.volume(volume["source"]) / volume.get("volume", {}).get("subpath", "")
                for volume in service["volumes"]
            }
            services[name] = {"arguments": service["command"], "environment": service.get("environment"), "mounts": mounts}
        init = services.pop("init")
        for _ in range(2):  # Compose runs it at every start.
            self.launch("init", **init)
            self.assertEqual(self.servers.pop("init").process.wait(120), 0)
        for name, service in services.items():
            keys = [path for mount in service["mounts"].values() for path in mount.rglob("*.key")]
            self.assertEqual(keys, [self.volume("cluster") / name / "node.key"])
            self.launch(name, **service)
        self.wait_healthy()
        self.write_hello("node1")
        self.check_kafka_client(self.host, [f"{name}:9092" for name in services], self.volume("cluster"))
        routes = {address: (name, port) for name in services for address, port in [compose["services"][name]["ports"][0].rsplit(":", 1)]}
        self.check_kafka_client(self.publish(routes), list(routes), self.volume("cluster"))

    def test_image_names(self):
        """containers: the documentation and the recipes name the image that is built"""
        for path in [ROOT / "README.md", *ROOT.glob("docs/guides/*.md"), *ROOT.glob("examples/testcontainers/*.*")]:
            self.assertLessEqual(set(re.findall(r"localhost/pyralog:[\d.]*\d", path.read_text())), set(self.tags), path)
