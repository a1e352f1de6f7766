#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Test that librdkafka, the Java client and franz-go lose no record if a sequence number is used twice.

Only librdkafka does that by itself: after a lost acknowledgment and an abort. For the other cases, a proxy gives a batch the
sequence number of the previous one.

The Java and Go producers take the bootstrap address, the topic and a transactional id, which may be empty. For each line of
input, they send its words as one batch each, in one transaction. They then print "ok", or abort and print "failed: ERROR".
"""

import contextlib
import socket
import socketserver
import struct
import subprocess
import threading

import apache_kafka
import interop
import confluent_python
import golang
import harness
from confluent_python import SECONDS_MAX, expect

PRODUCE, API_VERSIONS = 0, 18
CRC_POSITION, ATTRIBUTES_POSITION, SEQUENCE_POSITION = 17, 21, 53
# The leader changes the CRC of every batch, so it must compare the records of a duplicate.
TOPIC_CONFIG = {"message.timestamp.type": "LogAppendTime", "compression.type": "lz4"}


def install():
    confluent_python.install()
    apache_kafka.install()
    return golang.install_program(interop.HERE / "franz_producer")


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def lower_sequence(request):
    """Return the Produce @request, which has one batch, with a sequence number that is one lower."""
    for start in range(len(request) - SEQUENCE_POSITION):
        length, _, magic, crc = struct.unpack_from(">iiBI", request, start + 8)
        checked = slice(start + ATTRIBUTES_POSITION, start + 12 + length)
        if magic == 2 and length > 0 and crc == crc32c(request[checked]):
            changed = bytearray(request)
            (sequence,) = struct.unpack_from(">i", request, start + SEQUENCE_POSITION)
            struct.pack_into(">i", changed, start + SEQUENCE_POSITION, sequence - 1)
            struct.pack_into(">I", changed, start + CRC_POSITION, crc32c(changed[checked]))
            return bytes(changed)
    raise AssertionError("the request has no batch")


def read_frame(stream):
    head = stream.read(4)
    return head and head + stream.read(int.from_bytes(head, "big"))


class Connection(socketserver.StreamRequestHandler):
    """Forwards one request at a time. A value such as "reuse" in a Produce request selects its fault, but only once."""

    def handle(self):
        proxy = self.server
        with contextlib.suppress(OSError), socket.create_connection(proxy.node) as node, node.makefile("rb") as responses:
            while request := read_frame(self.rfile):
                api = int.from_bytes(request[4:6], "big")
                if api == PRODUCE and proxy.is_down.is_set():
                    return
                fault = proxy.take_fault(request) if api == PRODUCE else None
                node.sendall(lower_sequence(request) if fault == "reuse" else request)
                response = read_frame(responses)
                if fault == "outage":
                    proxy.is_down.set()
                if fault in ("unacknowledged", "outage") or not response:
                    return
                if api == API_VERSIONS and not proxy.offers_v2:
                    response = response.replace(b"transaction.version", b"transaction.unknown")
                self.wfile.write(response)


class Proxy(socketserver.ThreadingTCPServer):
    """Stands between the clients and one node. While `is_down` is set, it closes each connection that sends a batch."""

    daemon_threads = True

    def __init__(self):
        super().__init__((harness.HOST, 0), Connection)
        self.address = f"{harness.HOST}:{self.server_address[1]}"
        self.node, self.offers_v2, self.faults, self.is_down = None, True, [], threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def take_fault(self, request):
        fault = next((fault for fault in self.faults if fault.encode() in request), None)
        if fault:
            self.faults.remove(fault)
        return fault


class Librdkafka:
    """Does in this process what the Java and Go producers do."""

    def __init__(self, clients, topic, transactional_id):
        self.topic, self.is_transactional = topic, bool(transactional_id)
        self.producer = clients.producer({"log_level": 0} | ({"transactional.id": transactional_id} if transactional_id else {}))
        if self.is_transactional:
            self.producer.init_transactions(SECONDS_MAX)

    def __call__(self, line):
        errors = []
        if self.is_transactional:
            self.producer.begin_transaction()
        for value in line.split():
            self.producer.produce(self.topic, value, on_delivery=lambda error, _: errors.append(error))
            expect(self.producer.flush(SECONDS_MAX), 0)
            if errors[-1]:
                break
        if self.is_transactional:
            (self.producer.abort_transaction if errors[-1] else self.producer.commit_transaction)(SECONDS_MAX)
        return f"failed: {errors[-1].name()}" if errors[-1] else "ok"


@contextlib.contextmanager
def start_producer(client, clients, topic, transactional_id):
    """Yield a function that gives a line of input to a producer of @client, and returns its line of output."""
    if client == "librdkafka":
        yield Librdkafka(clients, topic, transactional_id)
        return
    program = apache_kafka.java(interop.HERE / "java" / "LineProducer.java") if client == "Java" else [install()]
    command = [*program, clients.settings["bootstrap.servers"], topic, transactional_id]
    with subprocess.Popen(command, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        watchdog = threading.Timer(4 * SECONDS_MAX, process.kill)
        watchdog.start()

        def send(line):
            print(line, file=process.stdin, flush=True)
            return process.stdout.readline().strip()

        try:
            yield send
        finally:
            watchdog.cancel()
            process.kill()


def committed_values(clients, topic):
    """Return the values of @topic, as one line, up to the record "end"."""
    consumer, values = clients.consumer(topic, {"isolation.level": "read_committed"}), []
    consumer.assign([confluent_python.ck.TopicPartition(topic, 0, 0)])
    while "end" not in values:
        values.append(confluent_python.take(consumer, 1)[0].value().decode())
    consumer.close()
    return " ".join(values)


def abort_after_lost_acknowledgment(proxy, clients, value):
    """A transaction is aborted while its record "outage" is unacknowledged. The application then commits @value."""
    topic = clients.topic()
    send = Librdkafka(clients, topic, topic)
    expect(send("first"), "ok")
    proxy.faults = ["outage"]
    send.producer.begin_transaction()
    send.producer.produce(topic, "outage")
    assert proxy.is_down.wait(SECONDS_MAX)
    send.producer.abort_transaction(SECONDS_MAX)
    proxy.is_down.clear()
    results = [send(value)]
    if results != ["ok"]:
        results.append(send(value))
    expect(send("end"), "ok")
    expect(committed_values(clients, topic), f"first {value} end")
    expect(results, ["failed: UNKNOWN_PRODUCER_ID", "ok"])  # Otherwise, librdkafka no longer reuses the number.


def reuse_in_transactions(proxy, clients, client, error):
    topic = clients.topic(config=TOPIC_CONFIG)
    with start_producer(client, clients, topic, topic) as send:
        proxy.faults = ["unacknowledged"]
        expect(send("first unacknowledged"), "ok")
        # In version 2, each transaction starts at sequence 0.
        for line in ["second reuse"] if proxy.offers_v2 else ["second reuse", "reuse"]:
            proxy.faults = ["reuse"]
            assert error in (result := send(line)), result
            expect(send(line), "ok")
        expect(send("end"), "ok")
    expect(committed_values(clients, topic), "first unacknowledged second reuse" + (" end" if proxy.offers_v2 else " reuse end"))


def reuse_without_transactions(proxy, clients, client):
    topic = clients.topic(config=TOPIC_CONFIG)
    with start_producer(client, clients, topic, "") as send:
        proxy.faults = ["unacknowledged", "reuse"]
        expect(send("first unacknowledged second reuse end"), "ok")
    expect(proxy.faults, [])
    expect(committed_values(clients, topic), "first unacknowledged second reuse end")


def run(proxy, target, report):
    proxy.node = (harness.HOST, target.cluster.nodes[1].kafka.number)
    clients = confluent_python.Clients(interop.Target(proxy.address, target.cluster, target.directory))
    for value in "other", "outage":
        name = f"librdkafka aborts after a lost acknowledgment, and then sends {'the same' if value == 'outage' else 'another'} record"
        if report.wants(name):
            with report.case(name):
                abort_after_lost_acknowledgment(proxy, clients, value)
    for client, version, error in [
        ("librdkafka", 1, "UNKNOWN_PRODUCER_ID"),
        ("Java", 1, "TransactionAbortableException"),
        ("Java", 2, "TransactionAbortableException"),
        ("franz-go", 1, "TRANSACTION_ABORTABLE"),
        ("franz-go", 2, "TRANSACTION_ABORTABLE"),
    ]:
        proxy.offers_v2 = version == 2
        if report.wants(name := f"{client} aborts and goes on after a reused sequence number, in version {version}"):
            with report.case(name):
                reuse_in_transactions(proxy, clients, client, error)
    for client in "librdkafka", "Java", "franz-go":
        if report.wants(name := f"{client} without transactions resends a batch that had a reused sequence number"):
            with report.case(name):
                reuse_without_transactions(proxy, clients, client)


if __name__ == "__main__":
    with Proxy() as PROXY:
        interop.main(lambda *arguments: run(PROXY, *arguments), install, 1, settings={"network.kafka_advertised_address": PROXY.address})
