# SPDX-License-Identifier: Apache-2.0
"""Run the commands of docs/guides/containers.md with the Docker Engine of Debian 13."""

import json
import shlex

from chroot import released
from guest import Guest
from guest_case import GuestCase, guide_commands
from shared import ROOT

COMPOSE = "docker compose -f packaging/compose.yaml"
NODES = ["pyralog-node1-1", "pyralog-node2-1", "pyralog-node3-1"]


def commands(text):
    return guide_commands("containers.md", text)


class Docker(GuestCase):
    """The cases share a guest. Each starts without containers and volumes."""

    @classmethod
    def setUpClass(cls):
        cls.guest = Guest(cls.addClassCleanup, "trixie", "docker")
        image = released("image", "pyralog-*-image-amd64.tar")
        cls.guest.boot(memory_mib=2048)
        cls.guest.run(f"""
            install -D -t build/dist {cls.guest.copy(image)}
            install -D -t packaging {cls.guest.copy(ROOT / "packaging" / "compose.yaml")}
            install -D -t packaging {cls.guest.copy(ROOT / "packaging" / "compose-forward.yaml")}
            systemctl enable --now docker
            docker load -i build/dist/*.tar""")

    def tearDown(self):
        # `docker logs` refuses a log that a power cut has torn.
        self.guest.run("""
            for container in $(docker ps --all --quiet); do
                cat /var/lib/docker/containers/$container*/*-json.log
                docker rm --force $container
            done
            docker volume prune --all --force""")

    def inspect(self, container):
        return json.loads(self.guest.run(f"docker inspect {container}"))[0]

    def wait_until_healthy(self, container):
        self.guest.wait_until(f"docker inspect -f '{{{{.State.Health.Status}}}}' {container} | grep -x healthy")

    def brokers(self):
        metadata = json.loads(self.guest.run(f"{self.kcat} -LJ 2>/dev/null"))
        return sorted(broker["name"] for broker in metadata["brokers"])

    def test_single_node(self):
        """docker: one node serves the host, stops cleanly, and serves its volume again read-only in 128 MiB"""
        self.guest.run(commands("docker load"))
        self.assertIn("hello\n", self.guest.run(commands("topic create orders")))
        self.wait_until_healthy("pyralog")
        self.assertIn("Pyralog", self.guest.run("curl -fsS http://localhost:9194/"))
        self.guest.run("docker exec pyralog pyralog topic create events -p 3")
        self.assertEqual(self.brokers(), ["127.0.0.1:9092"])
        self.produce(5000)
        self.guest.run("docker stop --time=-1 pyralog")
        self.assertEqual(self.inspect("pyralog")["State"]["ExitCode"], 0)

        self.guest.run("docker rm pyralog")
        self.guest.run(commands("docker load").replace("docker run", "docker run --read-only --memory=128m"))
        self.wait_until_healthy("pyralog")
        log = self.guest.run("docker logs pyralog")
        for text in ("memory_budget mib=128 ", 'backend="posix', "worker_sandbox landlock=on seccomp=on"):
            self.assertIn(text, log)
        self.produce(5000)
        self.check_records("readers")
        self.check_schemas("docker exec -i pyralog pyralog")
        request, worker = self.start_worker()
        self.guest.run(f"kill -KILL {worker}")
        self.assertIn("error", json.loads(request.result()))
        self.check_sql("SELECT count(*) FROM events", [[10000]])
        self.assertFalse(self.inspect("pyralog")["State"]["OOMKilled"])

    def test_other_ports(self):
        """docker: a variable or a command tells Kafka clients of a mapped port"""
        self.guest.run(commands("-p 29092").replace("docker run", "docker run -d --name pyralog -p 32771:9092"))
        self.guest.run("docker exec pyralog pyralog topic create events")
        self.kcat = "kcat -b 127.0.0.1:29092 -m 120"
        self.assertEqual(self.brokers(), ["127.0.0.1:29092"])
        self.produce(100)
        self.guest.run(commands("config set"))
        self.assertEqual(self.brokers(), ["127.0.0.1:32771"])
        self.check_records()

    def test_forwarder(self):
        """docker: the compose file of a site forwards its records, also after a crash of the forwarder"""
        center, forwarder = "172.17.0.1:29092", "pyralog-site-forwarder-1"  # All containers reach the host at this address.
        compose = f"SITE=plant7 CENTER={center} docker compose -f packaging/compose-forward.yaml"
        self.guest.run(f"""
            image=$({compose} config --images | sort -u)
            docker run -d --name center -p {center}:9092 -e PYRALOG_NETWORK_KAFKA_ADVERTISED_ADDRESS={center} $image
            {compose} up -d""")
        self.wait_until_healthy("pyralog-site-node-1")
        self.guest.run(f"{compose} exec node pyralog topic create events -p 3")
        self.produce(1000)
        self.check_forwarded(center)

        self.guest.run(f"kill -KILL {self.inspect(forwarder)['State']['Pid']}")
        self.produce(1000)
        self.check_forwarded(center)
        self.guest.run(f"{compose} stop forwarder")
        state = self.inspect(forwarder)
        self.assertEqual((state["RestartCount"], state["State"]["ExitCode"]), (1, 0))

    def address_of(self, node):
        return self.inspect(node)["NetworkSettings"]["Networks"]["pyralog_default"]["IPAddress"]

    def check_cluster(self):
        """Check that all replicas catch up, and that the cluster has its records and takes new ones."""
        for node in NODES:
            self.guest.wait_until(f"docker exec {node} pyralog cluster check")
        self.produce(1000)
        self.check_records()
        self.assertEqual(self.brokers(), ["127.0.0.1:9092", "127.0.0.1:9102", "127.0.0.1:9112"])
        for node in NODES:
            self.assertEqual(self.inspect(node)["RestartCount"], 0)

    def rotate_addresses(self, nodes):
        """Restart @nodes so that each gets the address of another. Docker assigns the lowest free address."""
        old = {node: self.address_of(node) for node in nodes}
        lowest, *others = sorted(nodes, key=old.get)
        self.guest.run(f"docker stop {' '.join(nodes)}")
        for node in [*others, lowest]:
            self.assertEqual(self.inspect(node)["State"]["ExitCode"], 0)
            self.guest.run(f"docker start {node}")
            self.assertIn(self.address_of(node), set(old.values()) - {old[node]})

    def check_hanging_node(self, node):
        """Check that the health check of @node fails while it hangs, although the other nodes respond."""
        health_check = shlex.join(self.inspect(node)["Config"]["Healthcheck"]["Test"][1:])
        self.guest.run(f"docker kill --signal=STOP {node}")
        self.guest.wait_until(f"docker exec {node} pyralog topic list")
        self.guest.run(f"! docker exec {node} {health_check}")

    def test_compose(self):
        """docker: the compose file forms a secure cluster, which survives swapped addresses and a power cut"""
        self.assertIn("3 brokers:", self.guest.run(commands("compose.yaml up")))
        self.guest.run(f"{COMPOSE} exec node1 pyralog topic create events -p 6")
        self.assertIn("Pyralog", self.guest.run("curl -fsS --cacert cluster/ca.crt https://127.0.0.1:9194/"))
        self.kcat = "kcat -F cluster/kcat.conf -X ssl.ca.location=cluster/ca.crt -b 127.0.0.1:9092 -m 120"
        self.check_cluster()

        self.rotate_addresses(NODES[1:])  # Node 1 keeps running, and must look up the names again.
        self.check_cluster()
        self.rotate_addresses(NODES)
        self.guest.run("sync")  # Only Docker's own files need this. The last records are written afterward.
        self.check_cluster()

        self.guest.cut_power()
        self.guest.boot(memory_mib=2048)
        self.check_cluster()
        for node in NODES:
            self.wait_until_healthy(node)
        self.check_hanging_node(NODES[2])
