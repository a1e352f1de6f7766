# SPDX-License-Identifier: Apache-2.0
"""Producers and consumers that keep running through faults and record their operations.

Each client is a thread with its own connection and history file (history.py). An idempotent producer keeps
several batches in flight and retries them in order until each gets a response. A producer without an id tries
each batch once. A consumer follows one partition at one read level. Its session lasts for the whole run, except
that a local reader starts a new one on each connection.
"""

import itertools
import os
import random
import threading
import time

import history
import segments
import wire

LEVELS = {"local": 0, "leader": 1, "quorum": 2}
ACKS_ALL = 2
RESPONSE_TIMEOUT_S = 3  # Also limits connecting, since a node may be paused.
REQUEST_TIMEOUT_MS = 2000
RETRY_S = 0.005
GIVE_UP_S = 60  # At shutdown, appends still pending after this long are recorded as unknown.
FETCH_BYTES = 256 << 10
FETCH_WAIT_MS = 200
SESSION_READS = 50
QUORUM = 2
KEYS = 30  # Number of live keys per KeyedProducer.
DELETED_SHARE = 0.02
RETIRED_SHARE = 0.01  # Of the writes that are a key's last, so that old records survive compaction.
RESCAN_PAUSE_S = 0.5
# Errors after which a retry may succeed, on this node or another.
RETRIABLE = {
    "PYR_ERR_NOT_LEADER",
    "PYR_ERR_BUSY",
    "PYR_ERR_TIMEOUT",
    "PYR_ERR_CLOSED",
    "PYR_ERR_NOT_FOUND",
    "PYR_ERR_DISK_FULL",
    "PYR_ERR_FAILED",
    "PYR_ERR_NO_MEMORY",
    "PYR_ERR_NO_FILES",
    "PYR_ERR_IO",
    "PYR_ERR_LOCKED",
}


def error_of(fields):
    """Return the name of the error in a response, or None."""
    return wire.TABLES.errors.get(fields["error"], str(fields["error"])) if fields["error"] else None


class Client(threading.Thread):
    """Base class of producers and consumers: a partition, a history file and a connection."""

    def __init__(self, cluster, name, topic, number, directory, seed):
        super().__init__(name=name, daemon=True)
        self.cluster, self.topic, self.number = cluster, topic, number
        self.log_name = f"{topic}-{number}"
        self.recorder = history.Recorder(directory / f"{name}.jsonl", name)
        self.rng = random.Random(f"{seed} {name}")
        self.stopping = threading.Event()
        self.connection, self.log, self.hint = None, None, 0
        self.problem, self.trouble = None, ""  # The fatal error, and the last retriable error.

    def run(self):
        try:
            self.work()
        except Exception as error:  # Report it: a client that died silently could hide violations.
            self.problem = f"{self.name}: {type(error).__name__}: {error}"
            raise
        finally:
            self.disconnect()
            self.recorder.close()

    def disconnect(self):
        if self.connection:
            self.connection.close()
        self.connection = None

    def connect(self, node=None):
        """Connect to @node, or by default to the leader. Raises OSError or WireError on failure."""
        self.disconnect()
        if self.log is None or (node is None and not self.hint):
            asked = node or self.rng.choice(list(self.cluster.nodes))
            with self.cluster.connect(asked, RESPONSE_TIMEOUT_S) as client:
                row = client.partition(self.topic, self.number)
            self.log, self.hint = row["log"], row["leader"]
        target, self.hint = node or self.hint, 0
        if not target:
            raise ConnectionError("no leader is known")
        self.connection = self.cluster.connect(target, RESPONSE_TIMEOUT_S)


class Producer(Client):
    """Appends to one partition with @window batches in flight, sleeping @pause_s after each response."""

    pause_s = 0.0

    def __init__(self, *arguments, window=1, has_id=True, bytes_max=300):
        super().__init__(*arguments)
        self.window, self.has_id, self.bytes_max = window, has_id, bytes_max
        self.pending, self.names = [], itertools.count()
        self.producer, self.sequence = (-1, -1), 0
        self.acknowledged, self.last_begun_ns = 0, 0  # Start time of the last acknowledged append.

    def work(self):
        give_up = None
        while not self.stopping.is_set() or self.pending:
            if self.stopping.is_set():
                give_up = give_up or time.monotonic() + GIVE_UP_S
                if time.monotonic() > give_up:
                    self.end_pending("unknown", "given up")
                    return
            try:
                self.turn()
            except (OSError, wire.WireError) as error:
                self.interrupted(f"{type(error).__name__}: {error}")

    def interrupted(self, why):
        """Handle a lost connection: resend the pending batches or, without an id, record them as unknown."""
        self.trouble = why
        self.disconnect()
        if not self.has_id:
            self.end_pending("unknown", why)
        for operation in self.pending:
            operation["correlation"] = None
        time.sleep(RETRY_S)

    def end_pending(self, outcome, why):
        for operation in self.pending:
            self.recorder.end(operation["number"], outcome, error=why)
        self.pending = []

    def turn(self):
        """Fill the window and handle one response."""
        if self.connection is None:
            self.connect()
        if self.has_id and self.producer[0] < 0:
            found, _ = self.connection.call("PRODUCER_ID", producer=-1)
            self.producer, self.sequence = (found["producer"], found["epoch"]), 0
        while len(self.pending) < self.window and not self.stopping.is_set():
            self.pending.append(self.make())
        for operation in self.pending:
            if operation["correlation"] is None:
                operation["correlation"] = self.connection.send(
                    "PRODUCE",
                    operation["batch"],
                    log=self.log,
                    acks=ACKS_ALL,
                    timeout_ms=REQUEST_TIMEOUT_MS,
                    token=-1,
                    expected_end=-1,
                    is_strict=1,
                )
        if self.pending:
            self.take(self.connection.response())
            time.sleep(self.pause_s)

    def record(self):
        """Return (key, value) for a new, unique record."""
        return None, history.value_of(f"{self.name}/{next(self.names)}", self.rng.randrange(8, self.bytes_max))

    def make(self):
        """Build a batch of new records and record the start of its operation."""
        count = self.rng.choice((1, 1, 1, 2, 5))
        records = [self.record() for _ in range(count)]
        identity, fields = (-1, -1, -1), {}
        if self.has_id:
            identity = (*self.producer, self.sequence)
            fields = {"producer": self.producer[0], "producer_epoch": self.producer[1], "sequence": self.sequence}
            self.sequence += count
        if records[0][0]:
            fields["keys"] = [key.decode() for key, _ in records]
        batch = wire.batch_of(records, identity)
        begun_ns = time.monotonic_ns()
        number = self.recorder.begin(
            "produce",
            self.log_name,
            quorum=min(QUORUM, len(self.cluster.nodes)),
            records=[history.name_of(*record) for record in records],
            **fields,
        )
        return {"number": number, "batch": batch, "correlation": None, "begun_ns": begun_ns}

    def take(self, message):
        """Complete the operation that @message responds to."""
        operation = next((row for row in self.pending if row["correlation"] == message.correlation), None)
        if operation is None:
            return
        fields, error = message.fields, error_of(message.fields)
        if error is None:
            self.recorder.end(
                operation["number"],
                "ok",
                offset=fields["offset"],
                epoch=fields["epoch"],
                copies=fields["replicas_in_memory"],
                durable=fields["replicas_durable"],
            )
            self.acknowledged, self.last_begun_ns = self.acknowledged + 1, operation["begun_ns"]
            self.pending.remove(operation)
        elif not self.has_id:
            is_unknown = error == "PYR_ERR_TIMEOUT"
            self.recorder.end(operation["number"], "unknown" if is_unknown else "fail", error=error)
            self.pending.remove(operation)
            self.refused(error, fields)
        elif error in RETRIABLE:
            self.refused(error, fields)
        else:
            self.stopped(error, fields)

    def stopped(self, error, fields):
        """Handle an error that is not retriable."""
        raise RuntimeError(f"{self.log_name}: {error}: {fields['message']}")

    def refused(self, error, fields):
        if error == "PYR_ERR_NOT_LEADER":
            self.hint = fields["leader"]
        raise ConnectionError(f"{error}: {fields['message']}")


class RelaxedProducer(Producer):
    """A producer for a topic that acknowledges before fsync. If batches were lost, it gets a new id."""

    def stopped(self, error, fields):
        if error != "PYR_ERR_CONDITION":
            super().stopped(error, fields)
        self.end_pending("unknown", error)
        self.producer = (-1, -1)
        self.refused(error, fields)


class KeyedProducer(Producer):
    """A producer with its own set of keys, which it overwrites often and deletes at most once each."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.keys = [self.new_key() for _ in range(KEYS)]

    def new_key(self):
        return f"{self.name}/key{next(self.names)}".encode()

    def record(self):
        place = self.rng.randrange(KEYS)
        key, value = self.keys[place], super().record()[1]
        if self.rng.random() < DELETED_SHARE:
            self.keys[place], value = self.new_key(), None
        elif self.rng.random() < RETIRED_SHARE:
            self.keys[place] = self.new_key()
        return key, value


class Consumer(Client):
    """Follows one partition at one read @level. Local and quorum readers switch between random nodes."""

    def __init__(self, *arguments, level="leader", node=None):
        super().__init__(*arguments)
        self.level, self.node, self.position, self.sessions = level, node, 0, itertools.count(1)
        self.scan, self.cleaned_to = 0, 0

    def work(self):
        while not self.stopping.is_set():
            try:
                self.session()
            except (OSError, wire.WireError) as error:
                self.trouble = f"{type(error).__name__}: {error}"
                self.disconnect()
                time.sleep(RETRY_S)

    def session(self):
        """Connect to one node and read from it SESSION_READS times."""
        node = None if self.level == "leader" else self.rng.choice(list(self.cluster.nodes))
        self.connect(node)
        if self.level == "local":
            self.recorder.by = f"{self.name}.{next(self.sessions)}"
        for _ in range(SESSION_READS):
            if self.stopping.is_set():
                return
            self.read()

    def read(self, **marks):
        """Fetch once from the current position and return the high watermark."""
        number = self.recorder.begin(
            "read", self.log_name, level=self.level, scan=f"{self.name}/{self.scan}", **{"from": self.position}, **marks
        )
        fields, payload = self.connection.ask(
            "FETCH",
            log=self.log,
            offset=self.position,
            bytes_max=FETCH_BYTES,
            bytes_min=1,
            wait_ms=FETCH_WAIT_MS,
            level=LEVELS[self.level],
            cleaned_to=self.cleaned_to,
        )
        error = error_of(fields)
        if error == "PYR_ERR_OUT_OF_RANGE" and fields["offset_start"] > self.position:
            self.position = fields["offset_start"]  # The records were deleted; skip to the log start.
            self.recorder.end(number, "gone", start=self.position, visible=fields["offset_committed"])
            return fields["offset_committed"]
        if error == "PYR_ERR_OUT_OF_RANGE" and 0 <= fields["offset_start"] < self.position <= fields["offset_committed"]:
            self.recorder.end(number, "purged")  # The reader may have missed tombstones.
            self.start_over()
            return fields["offset_committed"]
        if error:
            self.recorder.end(number, "fail", error=error)
            self.hint = fields["leader"] if error == "PYR_ERR_NOT_LEADER" else 0
            raise ConnectionError(f"{error}: {fields['message']}")
        records, position = [], max(self.position, fields["offset_next"])
        for batch in segments.batches_in(payload, self.cluster.checked):
            records += [
                [offset, history.name_of(key, value)] for offset, key, value in segments.records_of(batch.data) if offset >= self.position
            ]
            position = max(position, batch.end)
        self.recorder.end(number, "ok", records=records, next=position, visible=fields["offset_committed"])
        self.position, self.cleaned_to = position, fields["cleaned_to"]
        return fields["offset_committed"]

    def start_over(self):
        """Forget all records, and read the log from its start."""
        self.scan, self.position, self.cleaned_to = self.scan + 1, 0, 0


class Rescanner(Consumer):
    """Reads a compacted log from its start again and again, as an application does that rebuilds a table."""

    def read(self, **marks):
        if super().read(**marks) <= self.position:
            self.start_over()
            time.sleep(RESCAN_PAUSE_S)


class FinalReader(Consumer):
    """Reads a whole log once, up to the high watermark and at least to @end."""

    def __init__(self, *arguments, end=0, seconds_max=120, **options):
        super().__init__(*arguments, **options)
        self.end, self.seconds_max, self.is_done = end, seconds_max, False

    def work(self):
        give_up = time.monotonic() + self.seconds_max
        while time.monotonic() < give_up:
            try:
                if self.connection is None:
                    self.connect(self.node)
                visible = self.read(final=True)
                if self.position >= max(visible, self.end):
                    self.end, self.is_done = self.position, True
                    return
            except (OSError, wire.WireError) as error:
                self.trouble = f"{type(error).__name__}: {error}"
                self.disconnect()
                time.sleep(RETRY_S)


def create_topic(cluster, name, partitions, settings=None, seconds_max=120):
    """Create a topic through any node. Retries reuse the request id, so they are idempotent."""
    request, give_up, problem = os.urandom(16), time.monotonic() + seconds_max, None
    node = next(iter(cluster.nodes))
    while time.monotonic() < give_up:
        try:
            with cluster.connect(node, RESPONSE_TIMEOUT_S) as client:
                client.call(
                    "TOPIC_CREATE",
                    request=request,
                    name=name,
                    partition_count=partitions,
                    configs=wire.config_rows(settings or {}),
                    timeout_ms=REQUEST_TIMEOUT_MS,
                )
                return
        except (OSError, wire.WireError) as error:
            problem = error
            fields = getattr(error, "fields", None) or {}
            node = fields.get("controller") or random.choice(list(cluster.nodes))
            time.sleep(RETRY_S)
    raise TimeoutError(f"topic '{name}' was not created within {seconds_max} s: {problem}")


def find_partition(cluster, name, number, seconds_max=120):
    """Wait until a partition has a leader, and return its metadata."""
    give_up, problem = time.monotonic() + seconds_max, None
    while time.monotonic() < give_up:
        try:
            with cluster.connect(random.choice(list(cluster.nodes)), RESPONSE_TIMEOUT_S) as client:
                row = client.partition(name, number)
            if row["leader"]:
                return row
        except (OSError, wire.WireError) as error:
            problem = error
        time.sleep(RETRY_S)
    raise TimeoutError(f"'{name}-{number}' has no leader after {seconds_max} s: {problem}")
