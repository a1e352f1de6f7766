# SPDX-License-Identifier: Apache-2.0
"""Tests command output for a wrong address, an unformed cluster, and a partition without a leader."""

import json
import select
import socket
import subprocess
import threading
import time
import unittest

import harness

HANG_SECONDS = 60
NOT_FORMED = "cluster not formed yet: waiting for {} (all nodes must be up for the first start)"


def run(address, *words, timeout="1h"):
    """Run a command against @address. By default it must end long before its own --timeout."""
    return subprocess.run(
        [harness.program(), *words, f"--server={address}", f"--timeout={timeout}"],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
        timeout=HANG_SECONDS,
    )


def drop_and_then_relay(listener, port):
    """Close the first connection to @listener. Relay the second to @port, after the client's first probe has timed out."""
    listener.accept()[0].close()
    with listener.accept()[0] as client, socket.create_connection(("127.0.0.1", port)) as node:
        time.sleep(1.5)
        while data := (source := select.select([client, node], [], [])[0][0]).recv(65536):
            (node if source is client else client).sendall(data)


class Connect(unittest.TestCase):
    def cluster(self, nodes):
        cluster = harness.Cluster(nodes, {"storage.wal.file_bytes": "1MiB"})
        self.addCleanup(cluster.close)
        return cluster

    def test_wrong_port(self):
        """connect: the peer port and the HTTP port fail without waiting for --timeout"""
        cluster = self.cluster(1)
        cluster.start()
        node = cluster.nodes[1]
        for port in (node.peer, node.http):
            done = run(port, "topic", "list")
            self.assertEqual(done.returncode, 1)
            self.assertIn(f"'{port}' closed the connection during the handshake", done.stderr)
            self.assertEqual(run(f"{port},{node.client}", "topic", "list").returncode, 0)

    def test_dropped_handshake(self):
        """connect: one dropped handshake, as on a node that is flooded with connections, does not mean a wrong port"""
        cluster = self.cluster(1)
        cluster.start()
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        threading.Thread(target=drop_and_then_relay, args=(listener, cluster.nodes[1].client.number), daemon=True).start()

        done = run(f"127.0.0.1:{listener.getsockname()[1]}", "topic", "list")

        self.assertEqual(done.returncode, 0, done.stderr)

    def test_mapped_port(self):
        """connect: the HTTP API works although the node cannot reach its own advertised address"""
        with harness.Cluster(1, {"network.advertised_address": "127.0.0.1:1"}) as cluster:
            cluster.start()
            self.assertEqual(cluster.type("topic", "create", "orders").returncode, 0)
            with cluster.nodes[1].get("/api/v1/topics/orders", HANG_SECONDS) as response:
                self.assertEqual(json.load(response)["records"], 0)

    def test_closed_port(self):
        """connect: a closed port is reported as refused, even if the host name has no IPv6 address"""
        port = str(self.cluster(1).nodes[1].client).rsplit(":", 1)[1]
        done = run(f"localhost:{port}", "topic", "list")
        self.assertEqual(done.returncode, 1)
        self.assertIn("Connection refused", done.stderr)

    def test_two_nodes_down(self):
        """connect: each node that is down is reported with its own address"""
        cluster = self.enterContext(harness.Cluster(3))
        cluster.start()
        cluster.kill(2, 3)
        errors = cluster.type("slow").stderr
        for number in 2, 3:
            self.assertIn(f"node {number}: connect to '{cluster.nodes[number].client}'", errors)

    def test_frozen_first_server(self):
        """connect: a command logs in at the next server without waiting for its login at a frozen one to time out"""
        cluster = self.enterContext(harness.Cluster(3, with_proxy=False, is_secure=True))
        cluster.start()
        cluster.pause(1)
        self.addCleanup(cluster.resume, 1)
        harness.wait_for("a controller among the other nodes", lambda: cluster.type("user", "list").returncode == 0)

        # A login times out after 3 s, so the command cannot succeed if it waits for that.
        harness.wait_for("a quick command", lambda: cluster.type("user", "list", "--timeout=2s").returncode == 0)
        self.assertRegex(cluster.type("why").stdout, r"Node 1 \S+ is not responding")

    @harness.margin
    def test_frozen_node(self):
        """connect: commands that ask every node keep their --timeout, and still report on the other nodes"""
        cluster = self.enterContext(harness.Cluster(4, with_proxy=False))
        cluster.start()
        cluster.type("topic", "create", "--partitions=4", "orders").check_returncode()
        cluster.pause(4)
        self.addCleanup(cluster.resume, 4)
        harness.wait_for("a controller among the other nodes", lambda: cluster.type("user", "list").returncode == 0)
        harness.wait_for("the others miss node 4", lambda: "no other node has heard" in cluster.type("why", "--timeout=2s").stdout)

        def check(words, expected, address=cluster.nodes[1].client):
            start = time.monotonic()
            done = run(address, *words.split(), timeout="1s")
            self.assertLess(time.monotonic() - start, 1.9 + ("--seconds=1" in words), words)  # One round alone may take 2 s.
            self.assertRegex(done.stdout + done.stderr, expected, words)

        check("why", r"Node 4 \S+ is not responding")
        check("why --seconds=1", r"Node 4 \S+ is not responding")
        check(f"why --seconds=1 --http={cluster.nodes[4].http}", "could not be examined")
        check("cluster status", r"(?m)^ *4 .*down")
        check("cluster check 1", "not safe")
        check("top --interval=100ms", "orders-0")
        check("topic list", "orders")
        check("topic describe orders", "orders")
        check("slow", "cannot read the slow log of node 4")
        check("cluster rebalance --dry-run", "nothing to do|orders")
        check("cluster transfer --to=4 orders", "orders-")
        check("cluster add 5 127.0.0.1:5", "node 5 was added, but has not joined yet")
        check("cluster remove 1", "node 1 is still being decommissioned")  # Its replicas must move to node 4.

    @harness.nightly
    def test_slow_login(self):
        """connect: a command outlasts logins that time out at a busy or frozen node"""
        cluster = self.enterContext(harness.Cluster(1, with_proxy=False, is_secure=True))
        cluster.start()
        cluster.pause(1)
        resume = threading.Timer(12, cluster.resume, [1])  # Three logins time out meanwhile.
        resume.start()
        self.addCleanup(resume.join)

        done = cluster.type("user", "list", f"--timeout={HANG_SECONDS}s")

        self.assertEqual(done.returncode, 0, done.stderr)

    def test_unformed_cluster(self):
        """connect: commands name the nodes that an unformed cluster is waiting for"""
        cluster = self.cluster(3)
        address = cluster.nodes[2].client
        cluster.launch(2)
        harness.wait_for("node 2", lambda: NOT_FORMED.format("nodes 1, 3") in run(address, "why", "--json").stdout)
        cluster.launch(1)
        message = NOT_FORMED.format("node 3")
        harness.wait_for("node 1", lambda: message in run(address, "why", "--json").stdout)

        done = run(address, "why", "--json")
        self.assertEqual((done.returncode, json.loads(done.stdout)["findings"][0]["kind"]), (4, "not_formed"))
        done = run(address, "why")
        self.assertEqual(done.returncode, 4)
        self.assertIn(message, " ".join(done.stdout.split()))
        done = run(address, "topic", "list", timeout="2s")
        self.assertEqual((done.returncode, done.stderr), (1, f"pyralog: topic list: {message}\n"))

        cluster.launch(3)
        self.assertEqual(run(address, "topic", "list").returncode, 0)

    def test_local_read_without_leader(self):
        """connect: consume --level=local reads from the last surviving replica"""
        cluster = self.cluster(3)
        cluster.start()
        address = cluster.nodes[1].client
        self.assertEqual(cluster.type("topic", "create", "orders").returncode, 0)
        self.assertEqual(cluster.type("produce", "orders", lines="a\nb\n").returncode, 0)
        with cluster.connect(1) as client:
            log = client.call("METADATA", topics=[{"name": "orders"}])[0]["topics"][0]["partitions"][0]["log"]
            harness.wait_for("a commit on node 1", lambda: client.ask("FIND_OFFSET", log=log, at=1)[0]["offset"] >= 2)
        cluster.kill(2, 3)
        harness.wait_for("no leader", lambda: run(address, "consume", "orders", timeout="2s").returncode == 1)

        for options, expected in (((), "a\nb\n"), (("--last=1",), "b\n"), (("--from=end",), "")):
            done = run(address, "consume", "--level=local", *options, "orders", timeout="10s")
            self.assertEqual((done.stderr, done.stdout), ("", expected))
