# SPDX-License-Identifier: Apache-2.0
"""Kafka clients for tests: kcat, and a small ctypes binding of Debian's librdkafka.

    rdkafka.kcat(cluster.kafka_bootstrap, "-P", "-t", "orders", lines="a\\nb\\n")
    with rdkafka.Producer(cluster.kafka_bootstrap, {"acks": "all"}) as producer:
        producer.produce("orders", b"value", key=b"key")
        deliveries = producer.flush()
    with rdkafka.Consumer(cluster.kafka_bootstrap, {"group.id": "billing"}) as consumer:
        consumer.subscribe("orders")
        records = consumer.take(1)

The binding needs no Python package, so it works with whichever python3 runs the tests. For a function that is not
wrapped here, use call(). Errors are librdkafka's names, such as "UNKNOWN_TOPIC_OR_PART" or "_TIMED_OUT".
"""

import collections
import contextlib
import ctypes
import subprocess
import time
from ctypes import POINTER, byref, c_char_p, c_int, c_int32, c_int64, c_size_t, c_ssize_t, c_void_p

SECONDS_MAX = 60
ANY_PARTITION = -1
OFFSET_BEGINNING, OFFSET_END, OFFSET_NONE = -2, -1, -1001
LIBRARY = ctypes.CDLL("librdkafka.so.1")
# The values of rd_kafka_vtype_t, RD_KAFKA_MSG_F_COPY and RD_KAFKA_EVENT_* in rdkafka.h.
V_END, V_TOPIC, V_PARTITION, V_VALUE, V_KEY, V_OPAQUE, V_FLAGS, V_TIMESTAMP, V_HEADER = 0, 1, 3, 4, 5, 6, 7, 8, 9
FLAG_COPY = 2
EVENT_DELIVERY, EVENT_LOG = 1, 4

# A consumed record or a delivery report. @error is None on success, and @tag is the number given to produce().
Record = collections.namedtuple("Record", "error topic partition offset key value timestamp headers tag")


class KafkaError(Exception):
    """A call into librdkafka or a run of kcat failed."""


class Message(ctypes.Structure):
    _fields_ = [
        ("err", c_int),
        ("topic", c_void_p),
        ("partition", c_int32),
        ("value", c_void_p),
        ("value_bytes", c_size_t),
        ("key", c_void_p),
        ("key_bytes", c_size_t),
        ("offset", c_int64),
        ("tag", c_void_p),
    ]


class Partition(ctypes.Structure):
    _fields_ = [
        ("topic", c_char_p),
        ("partition", c_int32),
        ("offset", c_int64),
        ("metadata", c_void_p),
        ("metadata_bytes", c_size_t),
        ("opaque", c_void_p),
        ("err", c_int),
        ("private", c_void_p),
    ]


class PartitionList(ctypes.Structure):
    _fields_ = [("count", c_int), ("capacity", c_int), ("items", POINTER(Partition))]


class Pointer(c_void_p):
    """A pointer result. Unlike c_void_p, ctypes does not turn it into an int, so it can be passed on as it is."""


REBALANCE_CALLBACK = ctypes.CFUNCTYPE(None, Pointer, c_int, POINTER(PartitionList), c_void_p)


def call(name, *arguments, returns=c_int):
    """Call rd_kafka_@name. A str is passed as a C string, and an int as a C int."""
    function = LIBRARY[f"rd_kafka_{name}"]
    function.restype = returns
    return function(*(one.encode() if isinstance(one, str) else one for one in arguments))


def error_name(code):
    return call("err2name", code, returns=c_char_p).decode() if code else None


def check(code):
    if code:
        raise KafkaError(error_name(code))


def check_error(error):
    """Raise KafkaError if @error, the result of a function that returns rd_kafka_error_t, is not NULL."""
    if error:
        text = f"{error_name(call('error_code', error))}: {call('error_string', error, returns=c_char_p).decode()}"
        call("error_destroy", error)
        raise KafkaError(text)


def bytes_at(address, count):
    return ctypes.string_at(address, count) if address else None


def record_of(message):
    headers, handle, name, value, count = [], Pointer(), c_char_p(), c_void_p(), c_size_t()
    if call("message_headers", message, byref(handle)) == 0:
        while call("header_get_all", handle, c_size_t(len(headers)), byref(name), byref(value), byref(count)) == 0:
            headers.append((name.value.decode(), bytes_at(value.value, count.value)))
    fields = message.contents
    topic = call("topic_name", c_void_p(fields.topic), returns=c_char_p).decode() if fields.topic else None
    return Record(
        error_name(fields.err),
        topic,
        fields.partition,
        fields.offset,
        bytes_at(fields.key, fields.key_bytes),
        bytes_at(fields.value, fields.value_bytes),
        call("message_timestamp", message, None, returns=c_int64),
        headers,
        fields.tag or 0,
    )


@contextlib.contextmanager
def partition_list(offsets):
    """Yield a rd_kafka_topic_partition_list_t for @offsets, which is {(topic, partition): offset}."""
    handle = call("topic_partition_list_new", len(offsets), returns=POINTER(PartitionList))
    try:
        for (topic, partition), offset in offsets.items():
            call("topic_partition_list_add", handle, topic, partition, returns=POINTER(Partition)).contents.offset = offset
        yield handle
    finally:
        call("topic_partition_list_destroy", handle)


def offsets_of(handle):
    """The inverse of partition_list. Raises KafkaError if a partition has an error."""
    items = handle.contents.items[: handle.contents.count]
    for item in items:
        check(item.err)
    return {(item.topic.decode(), item.partition): item.offset for item in items}


class Client:
    """A librdkafka handle. @settings are librdkafka's configuration properties."""

    def __init__(self, kind, bootstrap, settings, rebalance_callback=None):
        config, problem = call("conf_new", returns=Pointer), ctypes.create_string_buffer(512)
        for name, value in ({"bootstrap.servers": bootstrap, "log.queue": True} | settings).items():
            text = str(value).lower() if isinstance(value, bool) else str(value)
            if call("conf_set", config, name, text, problem, c_size_t(len(problem))):
                raise KafkaError(problem.value.decode())
        call("conf_set_events", config, EVENT_DELIVERY | EVENT_LOG)
        if rebalance_callback:
            call("conf_set_rebalance_cb", config, rebalance_callback)
        self.handle = call("new", kind, config, problem, c_size_t(len(problem)), returns=Pointer)
        if not self.handle:
            raise KafkaError(problem.value.decode())
        self.log_queue, self.log_lines = call("queue_new", self.handle, returns=Pointer), []
        call("set_log_queue", self.handle, self.log_queue)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        """Destroy the handle. A consumer first commits, if it does so automatically, and leaves its group."""
        if self.handle:
            call("set_log_level", self.handle, 0)
            call("set_log_queue", self.handle, None)
            call("queue_destroy", self.log_queue)
            call("destroy", self.handle)
            self.handle = None

    def log(self):
        """Return the lines that librdkafka has logged so far. The property "debug" selects more of them."""
        text = c_char_p()
        while event := call("queue_poll", self.log_queue, 0, returns=Pointer):
            if call("event_log", event, None, byref(text), None) == 0:
                self.log_lines.append(text.value.decode(errors="replace"))
            call("event_destroy", event)
        return self.log_lines

    def watermarks(self, topic, partition):
        """Return the log start offset and the high watermark of a partition."""
        low, high = c_int64(), c_int64()
        check(call("query_watermark_offsets", self.handle, topic, partition, byref(low), byref(high), SECONDS_MAX * 1000))
        return low.value, high.value


class Producer(Client):
    def __init__(self, bootstrap, settings=None):
        super().__init__(0, bootstrap, settings or {})
        self.queue, self.pending_count = call("queue_get_main", self.handle, returns=Pointer), 0

    def close(self):
        if self.handle:
            call("queue_destroy", self.queue)
        super().close()

    def produce(self, topic, value, key=None, partition=ANY_PARTITION, timestamp=0, headers=(), tag=0):
        """Queue one record. @headers is a list of (name, value). A @timestamp of 0 means now."""
        fields = [
            V_TOPIC,
            topic,
            V_PARTITION,
            partition,
            V_FLAGS,
            FLAG_COPY,
            V_VALUE,
            value,
            c_size_t(len(value or b"")),
            V_KEY,
            key,
            c_size_t(len(key or b"")),
            V_TIMESTAMP,
            c_int64(timestamp),
            V_OPAQUE,
            c_void_p(tag),
        ]
        for name, data in headers:
            fields += [V_HEADER, name, data, c_ssize_t(len(data or b""))]
        check(call("producev", self.handle, *fields, V_END))
        self.pending_count += 1

    def poll(self, seconds=0):
        """Return the delivery reports that have arrived. Waits up to @seconds for the first."""
        reports = []
        while event := call("queue_poll", self.queue, 0 if reports else int(seconds * 1000), returns=Pointer):
            while message := call("event_message_next", event, returns=POINTER(Message)):
                reports.append(record_of(message))
            call("event_destroy", event)
        self.pending_count -= len(reports)
        return reports

    def flush(self, seconds_max=SECONDS_MAX):
        """Wait for the delivery reports of all queued records and return them, whether they succeeded or not."""
        reports, end = [], time.monotonic() + seconds_max
        while self.pending_count:
            if time.monotonic() > end:
                raise KafkaError(f"{self.pending_count} records have no delivery report after {seconds_max} s")
            reports += self.poll(0.1)
        return reports


class TransactionalProducer(Producer):
    """Fences earlier producers with the same @transactional_id. Call flush() before commit() or abort()."""

    def __init__(self, bootstrap, transactional_id, settings=None):
        super().__init__(bootstrap, {"transactional.id": transactional_id} | (settings or {}))
        self.run("init_transactions")

    def run(self, name, *arguments):
        """Call a function of the transactional API, and repeat it while librdkafka asks for that."""
        end = time.monotonic() + SECONDS_MAX
        while error := call(name, self.handle, *arguments, SECONDS_MAX * 1000, returns=Pointer):
            if not call("error_is_retriable", error) or time.monotonic() > end:
                check_error(error)
            call("error_destroy", error)

    def begin(self):
        check_error(call("begin_transaction", self.handle, returns=Pointer))

    def send_offsets(self, consumer, offsets):
        """Add @offsets, which is {(topic, partition): offset}, for the group of @consumer."""
        group = call("consumer_group_metadata", consumer.handle, returns=Pointer)
        try:
            with partition_list(offsets) as handle:
                self.run("send_offsets_to_transaction", handle, group)
        finally:
            call("consumer_group_metadata_destroy", group)

    def commit(self):
        self.run("commit_transaction")

    def abort(self):
        self.run("abort_transaction")


class Consumer(Client):
    """Starts at the beginning of a partition that has no committed offset. It needs a group.id even for assign().

    With an eager assignment strategy, poll() calls @on_rebalance with the set of partitions that the consumer owns next.
    """

    def __init__(self, bootstrap, settings=None, on_rebalance=None):
        def rebalance(handle, code, partitions, _):
            is_assigned = error_name(code) == "_ASSIGN_PARTITIONS"
            on_rebalance(set(offsets_of(partitions)) if is_assigned else set())
            call("assign", handle, partitions if is_assigned else None)

        self.callback = REBALANCE_CALLBACK(rebalance) if on_rebalance else None
        defaults = {"group.id": "test", "auto.offset.reset": "earliest", "enable.auto.commit": False, "check.crcs": True}
        super().__init__(1, bootstrap, defaults | (settings or {}), self.callback)
        call("poll_set_consumer", self.handle)

    def subscribe(self, *topics):
        with partition_list({(topic, ANY_PARTITION): OFFSET_NONE for topic in topics}) as handle:
            check(call("subscribe", self.handle, handle))

    def assign(self, offsets):
        """Read from @offsets, which is {(topic, partition): offset}, without joining the group."""
        with partition_list(offsets) as handle:
            check(call("assign", self.handle, handle))

    def assignment(self):
        """Return the set of assigned (topic, partition) pairs. It changes only during poll()."""
        handle = POINTER(PartitionList)()
        check(call("assignment", self.handle, byref(handle)))
        assigned = set(offsets_of(handle))
        call("topic_partition_list_destroy", handle)
        return assigned

    def poll(self, seconds=0.1):
        """Return the next record or error, or None if there is none within @seconds."""
        message = call("consumer_poll", self.handle, int(seconds * 1000), returns=POINTER(Message))
        if not message:
            return None
        record = record_of(message)._replace(tag=0)
        call("message_destroy", message)
        return record

    def take(self, count, seconds_max=SECONDS_MAX):
        """Return the next @count records. Raises KafkaError on an error or a timeout."""
        records, end = [], time.monotonic() + seconds_max
        while len(records) < count:
            if time.monotonic() > end:
                raise KafkaError(f"received {len(records)} of {count} records in {seconds_max} s")
            if record := self.poll():
                if record.error:
                    raise KafkaError(f"{record.error}: {record.value}")
                records.append(record)
        return records

    def commit(self, offsets=None):
        """Commit @offsets, or by default the position after the records returned so far, and wait for the result."""
        with partition_list(offsets) if offsets else contextlib.nullcontext() as handle:
            check(call("commit", self.handle, handle, 0))

    def committed(self, *partitions):
        """Return the group's offset for each (topic, partition), which is OFFSET_NONE if it has not committed one."""
        with partition_list(dict.fromkeys(partitions, OFFSET_NONE)) as handle:
            check(call("committed", self.handle, handle, SECONDS_MAX * 1000))
            return offsets_of(handle)


def kcat(bootstrap, *words, lines=""):
    """Run kcat with @lines as its input, and return its standard output. Raises KafkaError if it fails."""
    done = subprocess.run(
        ["kcat", "-b", bootstrap, "-m", str(SECONDS_MAX), *map(str, words)],
        input=lines,
        text=True,
        capture_output=True,
        timeout=2 * SECONDS_MAX,
        check=False,
    )
    if done.returncode != 0:
        raise KafkaError(f"kcat {' '.join(map(str, words))} exited with status {done.returncode}: {done.stderr}")
    return done.stdout
