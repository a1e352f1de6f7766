# SPDX-License-Identifier: Apache-2.0
"""test/harness/clients.py - producers and consumers that go on whatever happens, and write down what they see.

Each is a thread with a connection and a history of its own (history.py). A producer with an id keeps
some batches under way and repeats them, in order and with their sequences, until each is answered; one
without an id tries once and takes what comes. A consumer follows a log at one level of reading, and
forgets its session only where it is allowed to: a local reader that connects again.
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
ANSWER_TIMEOUT_S = 3  # Also for the connection: a node may stand still.
REQUEST_TIMEOUT_MS = 2000
RETRY_S = 0.005
GIVE_UP_S = 60  # After the faults: what is not answered then is unknown.
FETCH_BYTES = 256 << 10
FETCH_WAIT_MS = 200
SESSION_READS = 50
QUORUM = 2
KEYS = 30  # Of each Keeper, at a time.
DELETED_SHARE = 0.02
# After these the same request may succeed, here or elsewhere; after others it never will.
PASSING = {"PYR_ERR_NOT_LEADER", "PYR_ERR_BUSY", "PYR_ERR_TIMEOUT", "PYR_ERR_CLOSED", "PYR_ERR_NOT_FOUND",
           "PYR_ERR_DISK_FULL", "PYR_ERR_FAILED", "PYR_ERR_NO_MEMORY", "PYR_ERR_IO", "PYR_ERR_LOCKED"}


def error_of(fields):
    """Return the name of the error in an answer, None if it has none."""
    return wire.TABLES.errors.get(fields["error"], str(fields["error"])) if fields["error"] else None


class Client(threading.Thread):
    """What producers and consumers have in common: a log, a history, and a way to a node."""

    def __init__(self, cluster, name, topic, number, folder, seed):
        super().__init__(name=name, daemon=True)
        self.cluster, self.topic, self.number = cluster, topic, number
        self.log_name = f"{topic}-{number}"
        self.recorder = history.Recorder(folder / f"{name}.jsonl", name)
        self.draw = random.Random(f"{seed} {name}")
        self.stopping = threading.Event()
        self.connection, self.log, self.hint = None, None, 0
        self.problem, self.trouble = None, ""  # What ended it, and what it last met and got over.

    def run(self):
        try:
            self.work()
        except Exception as error:  # A client that ends early would hide what it did not see.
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
        """Connect to @node, else to whom some node takes for the leader. OSError, WireError if it fails."""
        self.disconnect()
        if self.log is None or (node is None and not self.hint):
            asked = node or self.draw.choice(list(self.cluster.nodes))
            with self.cluster.connect(asked, ANSWER_TIMEOUT_S) as client:
                row = client.partition(self.topic, self.number)
            self.log, self.hint = row["log"], row["leader"]
        target, self.hint = node or self.hint, 0
        if not target:
            raise ConnectionError("no leader is known")
        self.connection = self.cluster.connect(target, ANSWER_TIMEOUT_S)


class Producer(Client):
    """Appends to one partition; @window batches are under way at once, and @pause_s goes by after each answer."""

    pause_s = 0.0

    def __init__(self, *arguments, window=1, has_id=True, bytes_max=300):
        super().__init__(*arguments)
        self.window, self.has_id, self.bytes_max = window, has_id, bytes_max
        self.pending, self.names = [], itertools.count()
        self.producer, self.sequence = (-1, -1), 0
        self.acknowledged, self.last_begun_ns = 0, 0  # Of what was acknowledged: when the last one began.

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
        """The connection is lost, and with it all answers: send again, or never know."""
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
        """Send what is to be sent, take one answer."""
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
                    "PRODUCE", operation["batch"], log=self.log, acks=ACKS_ALL, timeout_ms=REQUEST_TIMEOUT_MS,
                    token=-1, expected_end=-1)
        if self.pending:
            self.take(self.connection.answer())
            time.sleep(self.pause_s)

    def record(self):
        """Return a key and a value that nobody has made before."""
        return None, history.value_of(f"{self.name}/{next(self.names)}", self.draw.randrange(8, self.bytes_max))

    def make(self):
        """Begin an operation: a batch of new records."""
        count = self.draw.choice((1, 1, 1, 2, 5))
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
        number = self.recorder.begin("produce", self.log_name, quorum=min(QUORUM, len(self.cluster.nodes)),
                                     records=[history.name_of(*record) for record in records], **fields)
        return {"number": number, "batch": batch, "correlation": None, "begun_ns": begun_ns}

    def take(self, message):
        """Finish the operation that @message answers."""
        operation = next((row for row in self.pending if row["correlation"] == message.correlation), None)
        if operation is None:
            return
        fields, error = message.fields, error_of(message.fields)
        if error is None:
            self.recorder.end(operation["number"], "ok", offset=fields["offset"], epoch=fields["epoch"],
                              copies=fields["copies_memory"], durable=fields["copies_durable"])
            self.acknowledged, self.last_begun_ns = self.acknowledged + 1, operation["begun_ns"]
            self.pending.remove(operation)
        elif not self.has_id:
            is_unknown = error == "PYR_ERR_TIMEOUT"
            self.recorder.end(operation["number"], "unknown" if is_unknown else "fail", error=error)
            self.pending.remove(operation)
            self.refused(error, fields)
        elif error in PASSING:
            self.refused(error, fields)
        else:
            self.stopped(error, fields)

    def stopped(self, error, fields):
        """Deal with an error that no other try would mend."""
        raise RuntimeError(f"{self.log_name}: {error}: {fields['message']}")

    def refused(self, error, fields):
        if error == "PYR_ERR_NOT_LEADER":
            self.hint = fields["leader"]
        raise ConnectionError(f"{error}: {fields['message']}")


class Gambler(Producer):
    """A producer whose log answers from memory: where that has lost some of its batches, it begins anew."""

    def stopped(self, error, fields):
        if error != "PYR_ERR_CONDITION":
            super().stopped(error, fields)
        self.end_pending("unknown", error)
        self.producer = (-1, -1)
        self.refused(error, fields)


class Keeper(Producer):
    """A producer of records with keys, which are its own: it changes them often, and deletes each once."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.keys = [self.new_key() for _ in range(KEYS)]

    def new_key(self):
        return f"{self.name}/key{next(self.names)}".encode()

    def record(self):
        place = self.draw.randrange(KEYS)
        key, value = self.keys[place], super().record()[1]
        if self.draw.random() < DELETED_SHARE:
            self.keys[place], value = self.new_key(), None
        return key, value


class Consumer(Client):
    """Follows one partition at one @level; those who ask no leader go round the nodes, one a session."""

    def __init__(self, *arguments, level="leader", node=None):
        super().__init__(*arguments)
        self.level, self.node, self.position, self.sessions = level, node, 0, itertools.count(1)

    def work(self):
        while not self.stopping.is_set():
            try:
                self.session()
            except (OSError, wire.WireError) as error:
                self.trouble = f"{type(error).__name__}: {error}"
                self.disconnect()
                time.sleep(RETRY_S)

    def session(self):
        """Read some times from one node."""
        node = None if self.level == "leader" else self.draw.choice(list(self.cluster.nodes))
        self.connect(node)
        if self.level == "local":
            self.recorder.by = f"{self.name}.{next(self.sessions)}"
        for _ in range(SESSION_READS):
            if self.stopping.is_set():
                return
            self.read()

    def read(self, **marks):
        """Read once from where we are; return the end that is visible."""
        number = self.recorder.begin("read", self.log_name, level=self.level, **{"from": self.position}, **marks)
        fields, payload = self.connection.ask("FETCH", log=self.log, offset=self.position, bytes_max=FETCH_BYTES,
                                              bytes_min=1, wait_ms=FETCH_WAIT_MS, level=LEVELS[self.level])
        error = error_of(fields)
        if error == "PYR_ERR_OUT_OF_RANGE" and fields["offset_start"] > self.position:
            self.position = fields["offset_start"]  # What was here is gone, and everybody may know.
            self.recorder.end(number, "gone", start=self.position, visible=fields["offset_committed"])
            return fields["offset_committed"]
        if error:
            self.recorder.end(number, "fail", error=error)
            self.hint = fields["leader"] if error == "PYR_ERR_NOT_LEADER" else 0
            raise ConnectionError(f"{error}: {fields['message']}")
        records, position = [], self.position
        for batch in segments.batches_in(payload, self.cluster.checked):
            if not batch.is_control:
                records += [[offset, history.name_of(key, value)] for offset, key, value in
                            segments.records_of(batch.data) if offset >= self.position]
            position = max(position, batch.end)
        self.recorder.end(number, "ok", records=records, next=position, visible=fields["offset_committed"])
        self.position = position
        return fields["offset_committed"]


class FinalReader(Consumer):
    """Reads a whole log once, up to @end or, without one, up to what is visible."""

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
    """Create a topic by whatever node takes it; a retry has the same request id, so that it is made once."""
    request, give_up, problem = os.urandom(16), time.monotonic() + seconds_max, None
    node = next(iter(cluster.nodes))
    while time.monotonic() < give_up:
        try:
            with cluster.connect(node, ANSWER_TIMEOUT_S) as client:
                client.call("TOPIC_CREATE", request=request, name=name, partition_count=partitions,
                            settings=settings or {}, timeout_ms=REQUEST_TIMEOUT_MS)
                return
        except (OSError, wire.WireError) as error:
            problem = error
            fields = getattr(error, "fields", None) or {}
            node = fields.get("controller") or random.choice(list(cluster.nodes))
            time.sleep(RETRY_S)
    raise TimeoutError(f"topic '{name}' was not created within {seconds_max} s: {problem}")


def find_partition(cluster, name, number, seconds_max=120):
    """Return the row of a partition as soon as some node knows who leads it."""
    give_up, problem = time.monotonic() + seconds_max, None
    while time.monotonic() < give_up:
        try:
            with cluster.connect(random.choice(list(cluster.nodes)), ANSWER_TIMEOUT_S) as client:
                row = client.partition(name, number)
            if row["leader"]:
                return row
        except (OSError, wire.WireError) as error:
            problem = error
        time.sleep(RETRY_S)
    raise TimeoutError(f"'{name}-{number}' has no leader after {seconds_max} s: {problem}")
