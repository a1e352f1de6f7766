# SPDX-License-Identifier: Apache-2.0
"""A weak user that fills the memory of the kernel and of OpenSSL, for test_memory.py.

Each attack leaves its connections open until the Attacker is closed. The node may refuse or drop any of them.
"""

import contextlib
import itertools
import os
import resource
import socket
import struct

import kafka_raw

MIB = 1 << 20
TOPIC = "bulk"
PATIENCE_S = 10
HELLO_BYTES = 130_000  # OpenSSL accepts up to 131,396.
TLS_RECORD_BYTES = 16384


def one_address(address="127.0.0.2"):
    return itertools.repeat(address)


def many_addresses():
    return (f"127.1.{number // 250}.{1 + number % 250}" for number in itertools.count())


def topic_lines():
    """Return the records that TOPIC must have, which are more than one fetch returns."""
    return "".join(f"{os.urandom(50000).hex()}\n" for _ in range(60))


def fetch_request(bytes_max):
    rows = [{"partition": 0, "fetch_offset": 0, "partition_max_bytes": bytes_max}]
    return kafka_raw.encode_request("fetch", 4, replica_id=-1, max_bytes=bytes_max, topics=[{"topic": TOPIC, "partitions": rows}])


def unfinished_hello():
    message = b"\1" + (HELLO_BYTES + 1000).to_bytes(3, "big") + bytes(HELLO_BYTES)
    pieces = [message[start : start + TLS_RECORD_BYTES] for start in range(0, len(message), TLS_RECORD_BYTES)]
    return b"".join(struct.pack(">BHH", 22, 0x301, len(piece)) + piece for piece in pieces)


class Attacker(contextlib.ExitStack):
    """Connects to @node from each of @addresses in turn, and with TLS if there is a @context."""

    def __init__(self, node, addresses, context=None):
        super().__init__()
        self.node, self.addresses, self.context = node, addresses, context
        self.unsent = {}
        _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))

    def connect(self, port):
        connection = self.enter_context(socket.socket())
        connection.settimeout(PATIENCE_S)
        # The bytes must pile up in the node's buffers, and not in these.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
        connection.bind((next(self.addresses), 0))
        connection.connect(("127.0.0.1", port.number))
        if self.context:
            connection = self.enter_context(self.context.wrap_socket(connection, server_hostname="127.0.0.1"))
        connection.setblocking(False)
        return connection

    def send_some(self, connection):
        """Send what @connection accepts without waiting, and return how much that was."""
        with contextlib.suppress(OSError):
            count = connection.send(self.unsent[connection])
            self.unsent[connection] = self.unsent[connection][count:]
            return count
        return 0

    def push(self):
        """Send until no connection accepts any more."""
        while sum(self.send_some(connection) for connection, data in self.unsent.items() if data):
            pass

    def open(self, port, count, data=b""):
        """Open @count connections to @port, and begin to send @data on each."""
        for _ in range(count):
            with contextlib.suppress(OSError):
                connection = self.connect(port)
                self.unsent[connection] = memoryview(data)
                self.send_some(connection)
        self.push()

    def leave_fetches_unread(self, count):
        self.open(self.node.kafka, count, fetch_request(4 * MIB))

    def abandon_fetches(self, count):
        """The node closes these connections, whose responses are small enough to be in the kernel by then."""
        self.open(self.node.kafka, count, fetch_request(110_000))
        for connection in self.unsent:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_WR)

    def leave_pages_unread(self, count):
        self.open(self.node.http, count, b"GET /console/main.js HTTP/1.1\r\nHost: localhost\r\n\r\n" * 1000)

    def leave_produces_unfinished(self):
        """Send most of a large request on each open connection."""
        request = memoryview(struct.pack(">ihh", MIB, 0, 7) + bytes(MIB - 100))
        self.unsent = dict.fromkeys(self.unsent, request)
        self.push()

    def leave_hellos_unfinished(self, port, count):
        self.open(port, count, unfinished_hello())

    def leave_logins_unfinished(self, count):
        """Begin a SCRAM exchange, and stop in the middle of the next request."""
        requests = [
            kafka_raw.encode_request("sasl_handshake", 1, mechanism="SCRAM-SHA-256"),
            kafka_raw.encode_request("sasl_authenticate", 1, auth_bytes=b"n,,n=admin,r=" + b"x" * 24),
            kafka_raw.encode_request("sasl_authenticate", 1, auth_bytes=bytes(4000)),
        ]
        self.open(self.node.kafka, count, b"".join(requests)[:-1])
