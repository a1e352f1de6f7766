#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Three sites feed one topic of Apache Kafka with `pyralog forward`, over bad links, while forwarders, sites and Kafka are killed.

    forward.py [CASE]...

Each site is one node in its own network namespace (test/harness/link.py). The forwarders log in as users who have only the ACLs below.
"""

import collections
import concurrent.futures
import contextlib
import itertools
import random
import subprocess
import sys
import threading
import time

import apache_kafka
import interop
from interop import harness
import kafka_raw
import link
import rdkafka

PARTITIONS = 3
SECONDS_MAX = 90
LINKS = [
    {"delay_s": 0.01, "loss": 0.005},
    {"delay_s": 0.05, "loss": 0.01, "bytes_per_second": 1_250_000},
    {"delay_s": 0.1, "loss": 0.02, "bytes_per_second": 250_000},
]
CENTER = f"{link.NEAR}:9092"  # The namespace is private, so the port is free.
TRANSACTION_S, CLEANUP_S = 10, 1
LATE_S = 2  # The time that Kafka may take to abort a transaction, and the reader to notice.
FIRST_TIMESTAMP = int(time.time() - 3600) * 1000

Mode = collections.namedtuple("Mode", "user options")
AT_LEAST_ONCE = Mode("plain", [])
EXACTLY_ONCE = Mode("exact", ["--exactly-once", f"--transaction-timeout={TRANSACTION_S}s"])
TOPIC, GROUP, TRANSACTIONAL_ID = 2, 3, 5
READ, WRITE = 3, 4
# The user, the kind of resource, the prefix of its name, and the operation.
ACLS = [
    ("plain", TOPIC, "plain.", WRITE),
    ("exact", TOPIC, "exact.", WRITE),
    ("exact", TOPIC, "exact.", READ),
    ("exact", GROUP, "pyralog-forward.", READ),
    ("exact", TRANSACTIONAL_ID, "pyralog-forward.", WRITE),
]


class Center(apache_kafka.Cluster):
    """One broker and a separate controller. The test uses the broker's loopback listener as a superuser, and the sites log in at CENTER."""

    def __init__(self):
        super().__init__(
            1,
            {
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users": "User:ANONYMOUS",
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SITES:SASL_PLAINTEXT",
                "sasl.enabled.mechanisms": "PLAIN",
                "listener.name.sites.plain.sasl.jaas.config": 'org.apache.kafka.common.security.plain.PlainLoginModule required user_plain="secret" user_exact="secret";',
                "auto.create.topics.enable": "false",
                "transaction.state.log.num.partitions": 1,
                "transaction.abort.timed.out.transaction.cleanup.interval.ms": CLEANUP_S * 1000,
                "broker.heartbeat.interval.ms": 500,
                "broker.session.timeout.ms": 4000,
            },
            controller_id=apache_kafka.SEPARATE_CONTROLLER,
        )
        with open(self.directory / "1.properties", "a") as properties:  # The last value of a key counts.
            properties.write(f"listeners=PLAINTEXT://{self.bootstrap},SITES://{CENTER}\n")

    def call(self, api, version=None, **fields):
        with kafka_raw.Connection(self.bootstrap) as connection:
            return connection.call(api, version, **fields)

    def allow(self, acls):
        self.call(
            "create_acls",
            creations=[
                {
                    "principal": f"User:{user}",
                    "resource_type": kind,
                    "resource_name": prefix,
                    "operation": operation,
                    "resource_pattern_type": 4,
                    "host": "*",
                    "permission_type": 3,
                }
                for user, kind, prefix, operation in acls
            ],
        )

    def create_topic(self, topic, configs=()):
        wanted = {"name": topic, "num_partitions": PARTITIONS, "replication_factor": 1, "configs": configs}
        assert not self.call("create_topics", timeout_ms=60000, topics=[wanted])["topics"][0]["error_code"]

    def has_open_transaction(self, site, topic):
        """Return whether @topic has records of a transaction of @site that is still open."""
        ids = [
            row["producer_id"]
            for row in self.call("list_transactions", 0)["transaction_states"]
            if f".{site.name}." in row["transactional_id"]
        ]
        rows = self.call("describe_producers", topics=[{"name": topic, "partition_indexes": range(PARTITIONS)}])["topics"][0]["partitions"]
        return any(
            producer["producer_id"] in ids and producer["current_txn_start_offset"] >= 0
            for row in rows
            for producer in row["active_producers"]
        )


class Site:
    """A node and its forwarder, behind the link @uplink."""

    def __init__(self, number, uplink):
        self.number, self.link = number, uplink
        with uplink.inside():
            self.cluster = harness.Cluster(1, {"storage.shards": 1})
            self.cluster.start()
        self.log = self.cluster.directory / "forward.log"
        self.name = self.words = self.forwarder = None

    def restart_node(self):
        self.cluster.kill(1)
        time.sleep(1)
        with self.link.inside():
            self.cluster.start()

    def launch_forwarder(self):
        with self.link.inside(), open(self.log, "a") as log:
            self.forwarder = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", *self.words], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def kill_forwarder(self):
        assert self.forwarder.poll() is None, f"the forwarder of {self.name} exited with status {self.forwarder.returncode}"
        self.forwarder.kill()
        self.forwarder.wait()

    def restart_forwarder(self):
        self.kill_forwarder()
        self.launch_forwarder()

    def create_topic(self, topic):
        with self.link.inside():
            interop.run(*self.cluster.command("topic", "create", topic, f"--partitions={PARTITIONS}"))

    def open_producer(self):
        with self.link.inside():
            return rdkafka.Producer(self.cluster.kafka_bootstrap, {"enable.idempotence": True, "reconnect.backoff.max.ms": 200})

    @contextlib.contextmanager
    def forwarding(self, topic, mode):
        """Run a forwarder for @topic, and print its log if the block fails."""
        login = apache_kafka.write_properties(
            self.cluster.directory / "center.properties",
            {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": mode.user, "sasl.password": "secret"},
        )
        self.name = f"site{self.number}-{topic}"
        self.words = self.cluster.command(
            "forward", f"--to={CENTER}", f"--to-config={login}", f"--site={self.name}", f"--topic={topic}", *mode.options
        )
        self.log.write_text("")
        self.launch_forwarder()
        try:
            yield
        except Exception:
            print("".join(f"# {self.name}: {line}\n" for line in interop.tail(self.log.read_text()).splitlines()), end="")
            raise
        finally:
            self.link.is_cut = False
            self.kill_forwarder()


class Reader(rdkafka.Consumer):
    """Reads the committed records of @topic at the center, and sorts them by their origin."""

    def __init__(self, center, topic):
        super().__init__(center.bootstrap, {"isolation.level": "read_committed", "fetch.wait.max.ms": 100, "reconnect.backoff.max.ms": 500})
        self.assign({(topic, partition): rdkafka.OFFSET_BEGINNING for partition in range(PARTITIONS)})
        self.first_copies = collections.defaultdict(dict)  # {(site, partition at the site): {origin: record}}, in the order of arrival.
        self.duplicate_count = 0

    def read(self):
        """Return the next record, or None."""
        record = self.poll()
        if not record or record.error:  # An error only says that the broker is down.
            return None
        (site_key, site), (origin_key, origin) = record.headers[-2:]
        assert (site_key, origin_key) == ("pyralog.site", "pyralog.origin"), record
        first = self.first_copies[site.decode(), int(origin.split(b"/")[1])].setdefault(origin, record)
        assert first == record._replace(offset=first.offset), f"two different records have one origin: {first} and {record}"
        self.duplicate_count += first is not record
        return record

    def read_for(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.read()

    def expect(self, wanted):
        """Wait until the first copies are exactly @wanted, which is {(site, partition): [(offset at the site, content)]}."""
        end = time.monotonic() + SECONDS_MAX
        while time.monotonic() < end and any(len(self.first_copies[source]) < len(records) for source, records in wanted.items()):
            self.read()
        self.read_for(2)  # Nothing else may follow.
        for source in {*wanted, *self.first_copies}:
            found = [
                (int(origin.split(b"/")[-1]), (record.value, record.key, record.timestamp, record.headers[:-2]))
                for origin, record in self.first_copies[source].items()
            ]
            for ours, theirs in itertools.zip_longest(wanted.get(source, []), found):
                assert ours == theirs, f"{source}: expected {ours!s:.300}, but the center has {theirs!s:.300}"


def make_content(site, number):
    """Return the value, key, timestamp and headers of a record. Some values, keys and header values are null."""
    value = b"reading " + random.Random(number).randbytes(number % 200)
    return (
        value if number % 31 else None,
        b"%d/%d" % (site.number, number) if number % 17 else None,
        FIRST_TIMESTAMP + number,
        [("number", b"%d" % number), ("unit", b"mm" if number % 5 else None)],
    )


def write(site, producer, topic, contents, wanted):
    """Produce @contents to the partitions in turn. Add them to @wanted once the site has acknowledged them."""
    for index, (value, key, timestamp, headers) in enumerate(contents):
        producer.produce(topic, value, key, index % PARTITIONS, timestamp, headers, tag=index)
    for report in producer.flush():
        assert not report.error, report
        wanted.setdefault((site.name, report.partition), []).append((report.offset, contents[report.tag]))


@contextlib.contextmanager
def steady_load(center, sites, topic, mode):
    """Produce at all sites and forward, until the block ends. Then check that the Reader, which is yielded, finds every record."""

    def produce(site):
        with site.open_producer() as producer:
            for first in itertools.count(0, 15):
                write(site, producer, topic, [make_content(site, number) for number in range(first, first + 15)], wanted)
                if stop.wait(0.05):
                    return

    wanted, stop = {}, threading.Event()
    center.create_topic(topic)
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(len(sites)) as pool, Reader(center, topic) as reader:
        for site in sites:
            site.create_topic(topic)
            stack.enter_context(site.forwarding(topic, mode))
        loads = [pool.submit(produce, site) for site in sites]
        try:
            harness.wait_for(
                "all sites deliver", lambda: reader.read_for(0.2) or len(reader.first_copies) == len(sites) * PARTITIONS, SECONDS_MAX
            )
            yield reader
        finally:
            stop.set()
        for load in loads:
            load.result()
        reader.expect(wanted)
        print(f"# {sum(map(len, wanted.values()))} records, {reader.duplicate_count} duplicates")


def inject_faults(center, sites, reader):
    """Kill each forwarder twice, each node once and the center once, and cut each link, in a random order. Outages overlap other faults."""

    def cut(site):
        site.link.is_cut = True
        outages.append(threading.Timer(rng.uniform(2, TRANSACTION_S + 3), setattr, [site.link, "is_cut", False]))
        outages[-1].start()

    rng, outages = random.Random(harness.seed(80)), []
    faults = [(Center.restart, center), *itertools.product([Site.restart_forwarder, Site.restart_forwarder, Site.restart_node, cut], sites)]
    rng.shuffle(faults)
    for fault, target in faults:
        fault(target)
        reader.read_for(rng.uniform(1, 3))
    for outage in outages:
        outage.join()
    # So far, a fault may have hit only forwarders that were waiting. Now kill each one just after it has delivered.
    for site in sites:
        await_records(reader, [site])
        site.restart_forwarder()


def await_records(reader, sites):
    """Read until each partition has returned another record from each of @sites."""
    missing = {(site.name.encode(), partition) for site in sites for partition in range(PARTITIONS)}
    end = time.monotonic() + SECONDS_MAX
    while missing:
        assert time.monotonic() < end, f"no records have arrived for {missing}"
        if record := reader.read():
            missing.discard((record.headers[-2][1], record.partition))


def at_least_once(center, sites):
    """each acknowledged record arrives in order despite kills and outages, and headers identify the duplicates"""
    with steady_load(center, sites, "plain.readings", AT_LEAST_ONCE) as reader:
        inject_faults(center, sites, reader)
    assert reader.duplicate_count > 0, "the faults caused no duplicates, so their headers were not checked"


def exactly_once(center, sites):
    """with --exactly-once, each acknowledged record arrives once and in order despite kills and outages"""
    with steady_load(center, sites, "exact.readings", EXACTLY_ONCE) as reader:
        inject_faults(center, sites, reader)
    assert reader.duplicate_count == 0, f"{reader.duplicate_count} duplicates"


def cut_in_transaction(center, sites):
    """a site that is cut off in a transaction holds up readers only until the transaction times out"""

    def cut_if_open():
        if not center.has_open_transaction(victim, topic):
            return None
        victim.link.is_cut = True
        start = time.monotonic()
        reader.read_for(0.5)  # A commit that has reached the center still completes.
        victim.link.is_cut = center.has_open_transaction(victim, topic)
        return victim.link.is_cut and start

    topic, (*others, victim) = "exact.held", sites  # The slowest link has the longest transactions.
    with steady_load(center, sites, topic, EXACTLY_ONCE) as reader:
        cut_at = harness.wait_for("the link is cut in a transaction", cut_if_open, SECONDS_MAX)
        reader.read_for(2)  # The others commit what they wrote before the victim's first record.
        await_records(reader, others)
        held_s = time.monotonic() - cut_at
        print(f"# the reader was held up for {held_s:.1f} s")
        assert TRANSACTION_S / 2 < held_s < TRANSACTION_S + CLEANUP_S + LATE_S, held_s
        victim.link.is_cut = False
    assert reader.duplicate_count == 0, f"{reader.duplicate_count} duplicates"


def refuse_and_resume(center, site, mode):
    topic, wanted = f"{mode.user}.large", {}
    stops = {0: 77, 1: 0}  # The offset of the large record in two of the partitions.
    contents = [make_content(site, number) for number in range(200 * PARTITIONS)]
    for partition, offset in stops.items():
        contents[offset * PARTITIONS + partition] = (b"large" + random.Random(0).randbytes(60_000), None, FIRST_TIMESTAMP, [])

    def before_stops():
        return {(name, partition): records[: stops.get(partition)] for (name, partition), records in wanted.items()}

    center.create_topic(topic, [{"name": "max.message.bytes", "value": "50000"}])
    site.create_topic(topic)
    with site.open_producer() as producer, Reader(center, topic) as reader, site.forwarding(topic, mode):
        write(site, producer, topic, contents, wanted)
        for partition, offset in stops.items():
            message = f"{topic}-{partition} is stopped at offset {offset}: "
            harness.wait_for(message, lambda: message in site.log.read_text(), SECONDS_MAX)
        write(site, producer, topic, [make_content(site, number) for number in range(1000, 1030)], wanted)
        reader.expect(before_stops())
        center.call(
            "incremental_alter_configs",
            resources=[{"resource_type": TOPIC, "resource_name": topic, "configs": [{"name": "max.message.bytes", "value": "100000"}]}],
        )
        reader.expect(wanted)
        assert site.log.read_text().count("is stopped at") == len(stops)
    return reader


def large_record(center, sites):
    """a record above max.message.bytes stops only its partition, at that record, until the limit is raised"""
    refuse_and_resume(center, sites[0], AT_LEAST_ONCE)


def large_record_exactly_once(center, sites):
    """the same holds with --exactly-once, and causes no duplicates"""
    assert refuse_and_resume(center, sites[0], EXACTLY_ONCE).duplicate_count == 0


def main():
    apache_kafka.install()
    link.isolate()
    report, sites = interop.Report(sys.argv[1:]), []
    with Center() as center, contextlib.ExitStack() as stack:
        center.start()
        center.allow(ACLS)
        for number, properties in enumerate(LINKS, 1):
            sites.append(Site(number, stack.enter_context(link.Link(number, **properties))))
            stack.enter_context(sites[-1].cluster)
        report.functions([at_least_once, exactly_once, cut_in_transaction, large_record, large_record_exactly_once], center, sites)
    print(f"1..{report.count}")
    sys.exit(1 if report.has_failed else 0)


if __name__ == "__main__":
    main()
