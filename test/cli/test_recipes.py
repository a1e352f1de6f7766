# SPDX-License-Identifier: Apache-2.0
"""Runs each page of docs/recipes, as test/harness/manual_page.py describes.

The case for NAME.md is test_NAME. It creates the situation that the recipe starts from, follows the page, and checks any
result that the page does not show. test/interop/quick_starts.py runs the recipes that download packages.
"""

import contextlib
import shutil
import socket
import socketserver
import sys
import tempfile
import threading
import unittest
from pathlib import Path

import harness
import rdkafka
from manual_page import FIRST_PORT, Page, downloads

sys.path.append(str(harness.ROOT / "test" / "compat"))
import programs

PARALLEL_COUNT = 2
RECIPES = harness.ROOT / "docs" / "recipes"
HOSTS = ["a.example", "b.example", "c.example", "d.example"]
ORDER_COUNT = 6000


class Machines(Page):
    """A page for a cluster with a node on each of the first @count HOSTS. @program is installed on all machines.

    machines.sh provides ssh, systemctl and apt-get. The nodes have the ports that `pyralog dev` would give them.
    """

    def __init__(self, directory, count, program):
        super().__init__(directory)
        self.nodes = {host: self.create_node(number, host) for number, host in enumerate(HOSTS, 1)}
        for machine in directory, *(node.directory for node in self.nodes.values()):
            (machine / "bin").mkdir()
            (machine / "bin" / "pyralog").symlink_to(program)
        members = list(self.nodes.values())[:count]
        for node in members:
            node.configure({member.number: member.peer for member in members}, {"storage.shards": 1})
            node.launch()
        self.server = socketserver.TCPServer((harness.HOST, 0), self.serve)
        threading.Thread(target=self.server.serve_forever).start()
        self.environment |= {
            "BASH_ENV": str(Path(__file__).with_name("machines.sh")),
            "MACHINES_PORT": str(self.server.server_address[1]),
            "NEW_PROGRAM": str(harness.program()),
            "PATH": f"bin:{self.environment['PATH']}",
            "PYRALOG_SERVER": ",".join(str(node.client) for node in members),
        }

    def create_node(self, number, host):
        node = harness.Node(number, self.directory / host)
        for port in node.client, node.peer, node.http, node.kafka:
            port.holder.close()
        node.client, node.peer, node.http, node.kafka = self.ports[10 * (number - 1) :][:4]
        node.kafka_address, node.program = str(node.kafka), node.directory / "bin" / "pyralog"
        node.config, node.data = node.directory / "etc/pyralog/node.json", node.directory / "var/lib/pyralog/data"
        for path in node.config, node.data:
            path.parent.mkdir(parents=True)
        return node

    def close(self):
        for node in self.nodes.values():
            node.kill()
        self.server.shutdown()
        self.server.server_close()
        super().close()

    def addresses(self):
        """Yield each address as the page shows it, and as it really is."""
        for host, node in self.nodes.items():
            yield f"{host}:{FIRST_PORT}", str(node.client)
            yield f"{host}:{FIRST_PORT + 1}", str(node.peer)

    def actual(self, text):
        for shown, real in self.addresses():
            text = text.replace(shown, real)
        return text

    def printed(self, text):
        for shown, real in self.addresses():
            text = text.replace(real, shown)
        return text

    def serve(self, connection, *_):
        """Carry out a request of systemctl in machines.sh."""
        with connection.makefile() as lines:
            host, *words = lines.readline().split()
        node = self.nodes[host]
        match words:
            case ["stop", "pyralog"] | ["disable", "--now", "pyralog"]:
                node.stop()
            case ["start", "pyralog"] | ["enable", "--now", "pyralog"]:
                start(node)
            case ["restart", "pyralog"]:
                node.stop()
                start(node)
            case _:
                raise ValueError(f"there is no stand-in for {words}")
        connection.sendall(b"ok\n")


def start(node):
    """Launch @node, and wait as systemd does: until it listens, whether or not it has found its peers."""

    def is_listening():
        node.must_run()
        with socket.socket() as probe:
            return probe.connect_ex((harness.HOST, node.client.number)) == 0

    node.launch()
    harness.wait_for(f"node {node.number} listens", is_listening)


class Recipes(unittest.TestCase):
    def open_page(self, kind, *arguments):
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.page = self.enterContext(contextlib.closing(kind(directory, *arguments)))

    def start_dev(self, *commands, options=""):
        self.open_page(Page)
        self.page.use_clone()
        self.page.prepare(f"pyralog dev {options}", *commands)

    def start_machines(self, count, program=None):
        """Start a cluster that has the topic `orders`."""
        self.open_page(Machines, count, program or harness.program())
        self.page.prepare(
            "until pyralog cluster check; do sleep 0.1; done",
            "pyralog topic create --partitions=4 orders",
            f"for partition in 0 1 2 3; do seq {ORDER_COUNT // 4} | pyralog produce -p $partition orders; done",
            "until pyralog cluster check; do sleep 0.1; done",
        )

    def follow(self, failing=()):
        name = self.id().rpartition(".test_")[2].replace("_", "-")
        self.page.follow((RECIPES / f"{name}.md").read_text(), failing)

    def output(self, command):
        status, output = self.page.type(command)
        self.assertEqual(status, 0, output)
        return output

    def assert_has_all_orders(self):
        self.assertEqual(len(self.output("pyralog consume orders").split()), ORDER_COUNT)

    def test_every_page_is_tested(self):
        """recipes: each page has a case"""
        pages = {f"test_{path.stem.replace('-', '_')}" for path in RECIPES.glob("*.md") if not downloads(path.read_text())}
        self.assertEqual(pages - set(dir(self)), set())

    @harness.nightly
    def test_skip_a_bad_record(self):
        """recipes: skip a bad record"""
        records = """order-16 {"amount":30}\norder-17 {"amount":"n/a"}\norder-18 {"amount":12}"""
        self.start_dev(
            "pyralog topic create orders",
            f"echo '{records}' | pyralog produce -K ' ' orders",
            "pyralog group reset --to=1 billing orders",
        )
        with rdkafka.Consumer(self.page.actual("localhost:9092"), {"group.id": "billing"}) as consumer:

            def is_stuck():
                consumer.poll(2)
                return "has been stuck" in self.page.type("pyralog why billing")[1]

            consumer.subscribe("orders")
            harness.wait_for("the group is stuck", is_stuck, 600)
        self.follow(failing=["pyralog why billing"])
        self.assertEqual(self.output("pyralog consume --group=billing orders"), '{"amount":12}\n')

    def test_replay_a_day(self):
        """recipes: replay a day"""
        self.start_dev("pyralog topic create orders")
        march_1_noon_ms, day_ms = 1772366400000, 86400000  # In 2026.
        with rdkafka.Producer(self.page.actual("localhost:9092")) as producer:
            for day in range(3):
                for number in 2 * day + 1, 2 * day + 2:
                    producer.produce("orders", b"paid", key=b"order-%d" % number, timestamp=march_1_noon_ms + day * day_ms)
                producer.flush()
        self.page.prepare("pyralog group reset --to=end billing orders")
        self.follow()

    def test_restore_a_deleted_topic(self):
        """recipes: restore a deleted topic"""
        self.start_dev(
            "pyralog topic create orders",
            "printf 'apple\\npear\\n' | pyralog produce orders",
            "pyralog group reset --to=1 billing orders",
            "pyralog topic delete orders",
        )
        self.follow()
        self.assertEqual(self.output("pyralog consume --group=billing orders"), "pear\n")

    def test_choose_quorums(self):
        """recipes: choose quorums"""
        self.start_dev()
        self.follow()

    def test_outbox(self):
        """recipes: an outbox"""
        self.start_dev()
        self.follow()

    def test_lock(self):
        """recipes: a lock"""
        self.start_dev()
        self.follow(failing=["pyralog kv put --if-absent --ttl=30s locks backup host-8"])

    @harness.nightly
    def test_delete_a_users_data(self):
        """recipes: delete a user's data"""
        self.start_dev(
            "pyralog kv create users",
            "pyralog kv put users ada ada@example.com",
            "pyralog kv put users alan alan@example.com",
            "pyralog topic create --compact profiles",
            "pyralog topic create clicks",
        )
        self.follow(failing=["pyralog kv get users ada"])
        self.page.prepare(
            "pyralog topic alter --max-compaction-lag-ms=1s users",
            "while pyralog consume users | grep ada@example.com; do sleep 0.5; done",
            "while grep -qr ada@example.com pyralog-dev/node*/users-0; do sleep 0.5; done",
        )
        self.assertEqual(self.output("pyralog consume -K = users"), "alan=alan@example.com\nada=\n")

    @harness.nightly
    def test_free_a_full_disk(self):
        """recipes: free a full disk"""
        self.start_dev(
            "pyralog topic create orders",
            "pyralog topic create clicks",
            "until ! head -c 1500000 /dev/urandom | base64 -w 1000 | pyralog produce --timeout=2s clicks; do :; done",
            options="--nodes=1 --set=limits.disk=256MiB",
        )
        self.follow(failing=["pyralog why"])
        self.output("echo paid | pyralog produce orders")

    @harness.nightly
    def test_replace_a_disk(self):
        """recipes: replace a disk"""
        self.start_machines(3)
        node = self.page.nodes["c.example"]
        node.kill()
        shutil.rmtree(node.data)
        self.follow(failing=["pyralog why"])
        self.page.nodes["a.example"].stop()
        self.assert_has_all_orders()

    @harness.nightly
    def test_add_a_node(self):
        """recipes: add a node"""
        self.start_machines(3)
        self.follow()
        self.assert_has_all_orders()

    @harness.nightly
    def test_remove_a_node(self):
        """recipes: remove a node"""
        self.start_machines(4)
        self.follow()
        self.assert_has_all_orders()

    @harness.nightly
    def test_return_to_a_snapshot(self):
        """recipes: return to a snapshot"""
        self.start_machines(3)
        self.follow()

    @harness.nightly
    def test_upgrade(self):
        """recipes: upgrade"""
        old = programs.build_commit(programs.RELEASES["0.4.0"])
        self.assertTrue(old, "the clone lacks the commit of version 0.4.0")
        self.start_machines(3, old)
        self.follow()
        self.assert_has_all_orders()
