# SPDX-License-Identifier: Apache-2.0
"""Tests each link state of proxy.py."""

import socket
import threading
import time
import unittest

import proxy

SECONDS_MAX = 60
SHORT_S = 0.2  # How long to wait before concluding that no data is coming.


def receive(connection, count):
    """Return @count bytes, or fewer if the connection closes first."""
    data = b""
    while len(data) < count:
        more = connection.recv(count - len(data))
        if not more:
            break
        data += more
    return data


class Links(unittest.TestCase):
    """Two listening sockets stand in for nodes. Node 1 connects to node 2."""

    def setUp(self):
        self.listeners = {}
        for node in (1, 2):
            self.listeners[node] = socket.create_server(("127.0.0.1", 0))
            self.listeners[node].settimeout(SECONDS_MAX)
            self.addCleanup(self.listeners[node].close)
        self.network = proxy.Network({node: end.getsockname()[1] for node, end in self.listeners.items()})
        self.addCleanup(self.network.close)

    def connect(self):
        """Return both ends of a connection from node 1 to node 2."""
        one = socket.create_connection(("127.0.0.1", self.network.ports[1, 2]), SECONDS_MAX)
        self.addCleanup(one.close)
        two, _ = self.listeners[2].accept()
        two.settimeout(SECONDS_MAX)
        self.addCleanup(two.close)
        return one, two

    def assert_silent(self, connection):
        connection.settimeout(SHORT_S)
        with self.assertRaises(TimeoutError):
            connection.recv(1)
        connection.settimeout(SECONDS_MAX)

    def test_open(self):
        """proxy: an open link forwards all data in both directions, and the close"""
        one, two = self.connect()
        data = bytes(range(256)) * 40000
        sender = threading.Thread(target=one.sendall, args=(data,))
        sender.start()
        self.assertEqual(receive(two, len(data)), data)
        sender.join()
        two.sendall(b"answer")
        self.assertEqual(receive(one, 6), b"answer")
        one.close()
        self.assertEqual(two.recv(1), b"")

    def test_stall(self):
        """proxy: a stalled link delivers its data when reopened; the reverse direction is unaffected"""
        one, two = self.connect()
        self.network.set(1, 2, "stall")
        one.sendall(b"later")
        two.sendall(b"now")
        self.assertEqual(receive(one, 3), b"now")
        self.assert_silent(two)
        self.network.set(1, 2, "open")
        self.assertEqual(receive(two, 5), b"later")

    def test_stall_pushes_back(self):
        """proxy: a stalled link eventually blocks the sender"""
        one, _ = self.connect()
        self.network.set(1, 2, "stall")
        one.settimeout(SHORT_S)
        with self.assertRaises(TimeoutError):
            for _ in range(1000):
                one.sendall(bytes(1 << 20))

    def test_stall_hides_the_end(self):
        """proxy: a stalled link hides a close until it is reopened"""
        one, two = self.connect()
        self.network.set(1, 2, "stall")
        one.close()
        self.assert_silent(two)
        self.network.set(1, 2, "open")
        self.assertEqual(two.recv(1), b"")

    def test_swallow(self):
        """proxy: reopening a link resets only the connections that lost data"""
        one, two = self.connect()
        other_one, other_two = self.connect()
        self.network.set(1, 2, "swallow")
        one.sendall(b"lost")
        self.assert_silent(two)
        self.network.set(1, 2, "open")
        with self.assertRaises(ConnectionResetError):
            if two.recv(1) == b"":
                raise ConnectionResetError
        other_one.sendall(b"fine")
        self.assertEqual(receive(other_two, 4), b"fine")

    def test_cut(self):
        """proxy: a cut link resets existing and new connections until it is healed"""
        one, _ = self.connect()
        self.network.between([1], [2], "cut")
        with self.assertRaises(ConnectionResetError):
            if one.recv(1) == b"":
                raise ConnectionResetError
        with self.assertRaises(ConnectionError):
            late = socket.create_connection(("127.0.0.1", self.network.ports[1, 2]), SECONDS_MAX)
            self.addCleanup(late.close)
            if late.recv(1) == b"":
                raise ConnectionResetError
        self.network.heal()
        one, two = self.connect()
        one.sendall(b"again")
        self.assertEqual(receive(two, 5), b"again")

    def test_delay(self):
        """proxy: a delayed link delivers data late and in order"""
        one, two = self.connect()
        self.network.set(1, 2, "open", delay_ms=100)
        begun = time.monotonic()
        for number in range(10):
            one.sendall(bytes([number]))
        self.assertEqual(receive(two, 10), bytes(range(10)))
        self.assertGreaterEqual(time.monotonic() - begun, 0.1)
