#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run Apache Kafka's command-line tools, Kafka Streams, Kafka Connect and MirrorMaker 2."""

import collections
import concurrent.futures
import contextlib
import json
import re
import select
import shutil
import subprocess
import time
import urllib.request

import apache_kafka
import interop
import harness
import oauth
import rdkafka

SOURCES = interop.HERE / "java"
SECONDS_MAX = 240
# By the name of the script in Kafka's bin directory.
TOOLS = {
    name: f"org.apache.kafka.tools.{main_class}"
    for name, main_class in {
        "configs": "ConfigCommand",
        "acls": "AclCommand",
        "broker-api-versions": "BrokerApiVersionsCommand",
        "cluster": "ClusterTool",
        "console-consumer": "consumer.ConsoleConsumer",
        "console-producer": "ConsoleProducer",
        "consumer-groups": "consumer.group.ConsumerGroupCommand",
        "consumer-perf-test": "ConsumerPerformance",
        "delete-records": "DeleteRecordsCommand",
        "get-offsets": "GetOffsetShell",
        "leader-election": "LeaderElectionCommand",
        "log-dirs": "LogDirsCommand",
        "producer-perf-test": "ProducerPerformance",
        "reassign-partitions": "reassign.ReassignPartitionsCommand",
        "console-share-consumer": "consumer.ConsoleShareConsumer",
        "share-groups": "consumer.group.ShareGroupCommand",
        "features": "FeatureCommand",
        "metadata-quorum": "MetadataQuorumCommand",
        "topics": "TopicCommand",
        "transactions": "TransactionsCommand",
        "verifiable-consumer": "VerifiableConsumer",
        "verifiable-producer": "VerifiableProducer",
    }.items()
}


class Tools:
    """Runs Kafka's tools against the cluster under test, through java/ToolRunner.java."""

    def __init__(self, target):
        self.bootstrap, self.cluster, self.directory, self.process = target.bootstrap, target.cluster, target.directory, None

    def close(self):
        if self.process:
            self.process.kill()
            self.process.communicate()
            self.process = None

    def execute(self, command, lines="", bootstrap=None):
        """Run a command such as "topics --list" with @lines as its input. Return its status, output and error output."""
        self.process = self.process or subprocess.Popen(
            apache_kafka.java(SOURCES / "ToolRunner.java"), text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        tool, *words = command.split()
        words.insert(at := 0 if tool in ("transactions", "features", "metadata-quorum") else len(words), "--bootstrap-server")
        words.insert(at + 1, bootstrap or self.bootstrap)
        print(json.dumps([lines, TOOLS[tool], *words]), file=self.process.stdin, flush=True)
        if not select.select([self.process.stdout], [], [], SECONDS_MAX)[0]:
            self.close()
            raise interop.CommandError(f"{command} did not end within {SECONDS_MAX} s")
        return json.loads(self.process.stdout.readline())

    def __call__(self, command, **options):
        """Return the output of a command that must succeed without an exception. Some tools exit with 0 after one."""
        status, output, errors = self.execute(command, **options)
        assert status == 0 and not re.search(r"\bERROR\b|^Error|^\tat ", output + errors, re.M), summary(command, output + errors)
        return output

    def fails(self, command, message, **options):
        _, output, errors = self.execute(command, **options)
        assert re.search(message, output + errors), summary(command, output + errors)

    def expect(self, command, pattern, expected):
        """Repeat a command until the matches of @pattern in its output are @expected, in any order."""
        eventually(lambda: sorted(re.findall(pattern, self.execute(command)[1], re.M)), sorted(expected), seconds_max=60)

    def create(self, topic, count=1, more=""):
        assert f"Created topic {topic}." in self(f"topics --create --topic {topic} --partitions {count} --replication-factor 3 {more}")
        self.expect(f"topics --describe --topic {topic}", r"Partition: (\d+)\tLeader: \d.*Isr: \d,\d,\d\b", map(str, range(count)))

    def file(self, name, content):
        """Write a scratch file with JSON or properties, depending on its name, and return its path."""
        path = self.directory / name
        if path.suffix != ".json":
            return apache_kafka.write_properties(path, content)
        path.write_text(json.dumps(content))
        return path

    @contextlib.contextmanager
    def application(self, main_class, *arguments, **options):
        """Run a Java program until the end of the with statement, and then kill it. Yields the path of its log."""
        log = self.directory / "application.log"
        with open(log, "w") as file:
            process = subprocess.Popen(
                apache_kafka.java(main_class, *arguments, **options), stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )
        try:
            yield log
        except Exception as error:
            raise interop.CommandError(summary(main_class, log.read_text())) from error
        finally:
            process.kill()
            process.wait()

    def restart_a_node(self):
        if self.cluster:
            self.cluster.kill(1)
            self.cluster.launch(1)
            self.cluster.wait_ready(1)


def summary(program, output):
    """Return the end of a Java program's output, without stack frames."""
    return f"{program} printed:\n" + interop.tail("\n".join(line[:400] for line in output.splitlines() if not line.startswith("\tat ")))


def eventually(observe, expected, seconds_max=SECONDS_MAX):
    end = time.monotonic() + seconds_max
    while (found := observe()) != expected:
        assert time.monotonic() < end, f"expected {str(expected)[:1000]}, found {str(found)[:1000]}"
        time.sleep(0.5)


def produce(bootstrap, topic, values, partition_count=1, **fields):
    with rdkafka.Producer(bootstrap, {"enable.idempotence": True}) as producer:
        for number, value in enumerate(values):
            producer.produce(topic, str(value).encode(), partition=number % partition_count, **fields)
        assert not any(report.error for report in producer.flush())


def contents(bootstrap, topic, pattern="%p %o %k %s %T %h"):
    return rdkafka.kcat(bootstrap, "-C", "-e", "-q", "-t", topic, "-f", pattern + "\n").splitlines()


def events(output, name):
    return [event for event in map(json.loads, re.findall(r"(?m)^{.*", output)) if event["name"] == name]


def tool_cluster(kafka):
    """kafka-cluster, kafka-broker-api-versions and kafka-acls"""
    addresses = sorted(kafka.bootstrap.split(","))
    ids = {kafka("cluster cluster-id", bootstrap=address) for address in addresses}
    assert len(ids) == 1 and re.fullmatch(r"Cluster ID: \S+\n", *ids), ids
    output = kafka("broker-api-versions")
    assert sorted(re.findall(r"^(\S+) \(id: \d", output, re.M)) == addresses, output
    assert len(re.findall(r"Produce\(0\): 0 to \d+ \[usable", output)) == len(addresses), output
    kafka.fails("acls --list", "SecurityDisabledException")


def tool_quorum(kafka):
    """kafka-metadata-quorum, kafka-features, fenced brokers, and quotas of client ids"""
    count = len(kafka.bootstrap.split(","))
    assert re.search(r"LeaderId:\s+[1-9]", kafka("metadata-quorum describe --status"))
    assert len(re.findall("Leader|Follower|Observer", kafka("metadata-quorum describe --replication --human-readable"))) == count
    assert re.search(r"metadata.version.*FinalizedVersionLevel: 4\.4", kafka("features describe"))
    assert "was upgraded" in kafka("features upgrade --feature share.version=2")
    assert kafka("cluster list-endpoints --include-fenced-brokers").count("unfenced") == count
    kafka("topics --create --topic paged --partitions 5")
    kafka.expect("topics --describe --topic paged --partition-size-limit-per-response 2", r"Partition: (\d)", "01234")

    client = "configs --entity-type clients --entity-name slow"
    kafka(f"{client} --alter --add-config producer_byte_rate=100000")
    kafka.expect(f"{client} --describe", r"client-id 'slow' are producer_byte_rate=(\d+)", ["100000"])
    output = kafka(
        "producer-perf-test --topic paged --num-records 600 --record-size 1000 --throughput -1 --print-metrics "
        "--command-property client.id=slow"
    )
    assert float(re.search(r"produce-throttle-time-max.*: (\S+)", output)[1]) > 0, output
    kafka(f"{client} --alter --delete-config producer_byte_rate")


def tool_security(kafka):
    """kafka-configs adds a user, kafka-acls gives it access, and the Java clients log in with SCRAM over TLS"""

    def login(user, mechanism, password):
        return kafka.file(
            f"{user}.properties",
            {
                "security.protocol": "SASL_SSL",
                "ssl.truststore.type": "PEM",
                "ssl.truststore.location": cluster.security.native.ca,
                "sasl.mechanism": mechanism,
                "sasl.jaas.config": f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{password}";',
            },
        )

    with harness.Cluster(1, with_proxy=False, is_secure=True) as cluster:
        admin, ann = login("admin", "SCRAM-SHA-256", harness.PASSWORD), login("ann", "SCRAM-SHA-512", "ann-password")
        cluster.launch()

        def as_user(user, command, **options):
            return "".join(kafka.execute(f"{command} --command-config {user}", bootstrap=cluster.kafka_bootstrap, **options)[1:])

        assert "Created topic" in as_user(admin, "topics --create --topic shop.orders")
        assert "Created topic" in as_user(admin, "topics --create --topic payroll")
        assert "SaslAuthenticationException" in as_user(ann, "topics --list")
        as_user(admin, "configs --user ann --alter --add-config SCRAM-SHA-512=[iterations=8192,password=ann-password]")
        as_user(admin, "configs --user ann --alter --add-config producer_byte_rate=1000000")
        listed = as_user(admin, "configs --user ann --describe")
        assert "SCRAM-SHA-512=iterations=8192" in listed and "producer_byte_rate=1000000" in listed, listed
        grant = "--allow-principal User:ann --topic shop. --resource-pattern-type prefixed --producer --consumer --group shop."
        as_user(admin, f"acls --add {grant}")
        listed = as_user(admin, "acls --list --topic shop.orders --resource-pattern-type match")
        assert sorted(re.findall(r"operation=(\w+), permissionType=ALLOW", listed)) == ["CREATE", "DESCRIBE", "READ", "WRITE"], listed
        assert as_user(ann, "topics --list").split() == ["shop.orders"]
        assert "ClusterAuthorizationException" in as_user(ann, "acls --list")
        as_user(ann, "console-producer --topic shop.orders", lines="hello\n")
        consume = "console-consumer --topic shop.orders --from-beginning --max-messages 1 --group"
        assert "hello" in as_user(ann, f"{consume} shop.billing")
        assert "GroupAuthorizationException" in as_user(ann, f"{consume} other")
        as_user(admin, f"acls --remove --force {grant}")
        assert not as_user(ann, "topics --list").split()
        as_user(admin, "configs --user ann --alter --delete-config SCRAM-SHA-512")
        assert "SaslAuthenticationException" in as_user(ann, "topics --list")


def tool_oauth(kafka):
    """the Java clients get tokens from an OAuth issuer, and reauthenticate while they produce and consume"""
    with (
        oauth.Issuer([oauth.Key(kafka.directory, "key", 2048)]) as issuer,
        harness.Cluster(
            1, issuer.settings | {"auth.reauthenticate_ms": 2000, "storage.shards": 2}, with_proxy=False, is_secure=True
        ) as cluster,
    ):
        package = "org.apache.kafka.common.security.oauthbearer"
        login = kafka.file(
            "oauth.properties",
            {
                "security.protocol": "SASL_SSL",
                "ssl.truststore.type": "PEM",
                "ssl.truststore.location": cluster.security.native.ca,
                "sasl.mechanism": "OAUTHBEARER",
                "sasl.oauthbearer.token.endpoint.url": issuer.url,
                "sasl.login.callback.handler.class": f"{package}.OAuthBearerLoginCallbackHandler",
                "sasl.jaas.config": f'{package}.OAuthBearerLoginModule required clientId="ann" clientSecret="secret";',
            },
        )
        cluster.start()
        cluster.security.add_users(cluster, "ann")
        cluster.type("topic", "create", "orders", "-p", "4")

        def measure(tool, *words):
            return interop.run(
                *apache_kafka.java(
                    TOOLS[tool],
                    "--bootstrap-server",
                    cluster.kafka_bootstrap,
                    "--command-config",
                    login,
                    "--topic",
                    "orders",
                    "--num-records",
                    "100",
                    "--print-metrics",
                    *words,
                ),
                env={"JAVA_TOOL_OPTIONS": f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={issuer.url}"},
            )

        with concurrent.futures.ThreadPoolExecutor() as pool:
            consumer = pool.submit(measure, "consumer-perf-test", "--timeout", "120000")
            eventually(lambda: "perf-consumer" in cluster.type("group", "list").stdout or consumer.done(), True)
            outputs = [measure("producer-perf-test", "--throughput", "10", "--record-size", "10"), consumer.result()]
        for output in outputs:
            assert re.search(r"successful-reauthentication-total.*: [1-9]", output), summary("a client", output)
            assert re.search(r"failed-reauthentication-total.*: 0", output), summary("a client", output)
        assert re.search(r"records-consumed-total.*: 100", outputs[1]), summary("the consumer", outputs[1])


def tool_topics(kafka):
    """kafka-topics and kafka-configs"""
    kafka.create("orders", 4, "--config retention.ms=3600000")
    assert "orders" in kafka("topics --list").split()
    assert re.search(r"PartitionCount: 4\tReplicationFactor: 3\tConfigs: .*retention.ms=3600000", kafka("topics --describe --topic orders"))
    assert kafka("topics --describe --topic orders --under-replicated-partitions") == ""
    kafka.fails("topics --create --topic orders", "TopicExistsException")
    kafka.fails("topics --create --topic wide --replication-factor 9", "InvalidReplicationFactorException")
    kafka("topics --alter --topic orders --partitions 6")
    kafka.expect("topics --describe --topic orders", r"Partition: (\d)\tLeader: \d", "012345")
    kafka.fails("topics --alter --topic orders --partitions 2", "InvalidPartitionsException")

    configs = "configs --entity-type topics --entity-name orders"
    kafka(f"{configs} --alter --add-config max.message.bytes=500,cleanup.policy=[compact,delete] --delete-config retention.ms")
    kafka.expect(f"{configs} --describe", r"^  (\S+) sensitive", ["cleanup.policy=compact,delete", "max.message.bytes=500"])
    assert "  retention.bytes=-1 " in kafka(f"{configs} --describe --all")
    kafka.fails(f"{configs} --alter --add-config retention.ms=soon", "InvalidConfigurationException")
    kafka.fails("console-producer --topic orders --reader-property parse.key=true", "RecordTooLargeException", lines=f"key\t{'x' * 600}\n")
    assert "  num.partitions=" in kafka("configs --entity-type brokers --entity-name 2 --describe --all")
    defaults = "configs --entity-type brokers --entity-default"
    kafka(f"{defaults} --alter --add-config max.connections=900,log.roll.ms=86400000")
    kafka.expect(f"{defaults} --describe", r"^  ((?:log|max)\S+) sensitive", ["log.roll.ms=86400000", "max.connections=900"])
    kafka(f"{defaults} --alter --delete-config max.connections,log.roll.ms")
    kafka.expect(f"{defaults} --describe", r"^  ((?:log|max)\S+) sensitive", [])

    kafka("topics --delete --topic orders")
    kafka.expect("topics --list", "^orders$", [])


def tool_console(kafka):
    """the console producer and consumer in every codec, kafka-get-offsets, kafka-delete-records and kafka-log-dirs"""
    kafka.create("console")
    lines, times_ms = [], []
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        times_ms.append(time.time_ns() // 10**6)
        lines += [f"codec:{codec}\tkey{number}\t{'value' * number}\n" for number in range(100)]
        kafka(
            f"console-producer --topic console --compression-codec {codec} --reader-property parse.key=true "
            "--reader-property parse.headers=true",
            lines="".join(lines[-100:]),
        )
    consume = "console-consumer --topic console --formatter-property print.key=true --formatter-property print.headers=true"
    assert kafka(f"{consume} --from-beginning --max-messages 500") == "".join(lines)
    assert kafka(f"{consume} --partition 0 --offset 250 --max-messages 2 --isolation-level read_committed") == "".join(lines[250:252])
    for when, offset in {"earliest": 0, "latest": 500, times_ms[3]: 300}.items():
        assert kafka(f"get-offsets --topic console --time {when}") == f"console:0:{offset}\n", when
    assert re.fullmatch(r"console:0:4\d\d\n", kafka("get-offsets --topic console --time max-timestamp"))

    brokers = json.loads(kafka("log-dirs --describe --topic-list console").splitlines()[-1])["brokers"]
    sizes = [one["size"] for broker in brokers for directory in broker["logDirs"] for one in directory["partitions"]]
    assert len(brokers) == len(kafka.bootstrap.split(",")) and len(sizes) == 3 and min(sizes) > 25_000, brokers

    path = kafka.file("delete.json", {"version": 1, "partitions": [{"topic": "console", "partition": 0, "offset": 123}]})
    assert "low_watermark: 123" in kafka(f"delete-records --offset-json-file {path}")
    assert kafka(f"{consume} --from-beginning --max-messages 377") == "".join(lines[123:])


def tool_groups(kafka):
    """kafka-consumer-groups"""
    kafka.create("billed", 2)
    produce(kafka.bootstrap, "billed", range(20), 2)
    groups, offsets = "consumer-groups --group billing", r"^billing +billed +(\d) +(\d+) +(\d+) +(\d+) "
    assert len(kafka("console-consumer --topic billed --group billing --from-beginning --max-messages 20").split()) == 20
    produce(kafka.bootstrap, "billed", range(3))
    kafka.expect(f"{groups} --describe", offsets, [("0", "10", "13", "3"), ("1", "10", "10", "0")])
    kafka.expect("consumer-groups --list --state", r"^billing +(\w+)", ["Empty"])

    with rdkafka.Consumer(kafka.bootstrap, {"group.id": "billing", "client.id": "reader"}) as consumer:
        consumer.subscribe("billed")
        assert [record.offset for record in consumer.take(3)] == [10, 11, 12]
        kafka.expect(f"{groups} --describe --state", r"(\w+) +(\w+) +(\d+) *$", [("range", "Stable", "1")])
        kafka.expect(
            f"{groups} --describe --members --verbose", r"(/127.0.0.1) +(\w+) .* (billed:\S+)", [("/127.0.0.1", "reader", "billed:0,1")]
        )
        kafka.fails(f"{groups} --delete", "GroupNotEmptyException")
        kafka.fails(f"{groups} --reset-offsets --to-earliest --topic billed --execute", "is inactive")

    for how, first, second in (("--to-earliest", 0, 0), ("--shift-by 4", 4, 4), ("--to-latest", 13, 10), ("--by-duration PT1H", 0, 0)):
        kafka(f"{groups} --reset-offsets {how} --topic billed --execute")
        kafka.expect(
            f"{groups} --describe", offsets, [("0", str(first), "13", str(13 - first)), ("1", str(second), "10", str(10 - second))]
        )
    kafka(f"{groups} --delete-offsets --topic billed:0")
    kafka.expect(f"{groups} --describe", offsets, [("1", "0", "10", "10")])
    assert "was successful" in kafka(f"{groups} --delete")
    kafka.expect("consumer-groups --list", "^billing$", [])


def tool_offsets_topic(kafka):
    """Kafka's formatters decode __consumer_offsets"""
    kafka.create("watched")
    produce(kafka.bootstrap, "watched", range(7))
    kafka("console-consumer --topic watched --group watched --from-beginning --max-messages 7")
    read = "console-consumer --topic __consumer_offsets --from-beginning --timeout-ms 5000 --formatter org.apache.kafka.tools.consumer."
    for formatter, pattern in (
        ("Offsets", r'"group":"watched","topic":"watched","partition":0}.{0,40}"offset":7,'),
        ("GroupMetadata", r'"group":"watched"}.{0,100}"protocol":"range".{0,300}"clientId":"console-consumer"'),
    ):
        eventually(lambda: bool(re.search(pattern, kafka.execute(f"{read}{formatter}MessageFormatter")[1])), True, seconds_max=60)


def tool_verifiable(kafka):
    """the verifiable producer and consumer, and both performance tests"""
    kafka.create("verified", 5)
    words = f"--bootstrap-server {kafka.bootstrap} --topic verified --max-messages 5000 --acks -1 --repeating-keys 50".split()
    sent = events(
        interop.run(*apache_kafka.java(TOOLS["verifiable-producer"], *words)), "producer_send_success"
    )  # Flushes when its JVM exits.
    assert sorted(int(event["value"]) for event in sent) == list(range(5000))
    output = kafka(
        "verifiable-consumer --topic verified --group-id verifier --max-messages 5000 --verbose --group-protocol classic "
        "--assignment-strategy org.apache.kafka.clients.consumer.CooperativeStickyAssignor"
    )
    written, read = (
        [(one["partition"], one["offset"], one["key"], one["value"]) for one in some] for some in (sent, events(output, "record_data"))
    )
    assert sorted(read, key=lambda record: record[0]) == sorted(written)
    assert {event["success"] for event in events(output, "offsets_committed")} == {True}

    kafka.create("timed", 8)
    assert "50000 records sent" in kafka("producer-perf-test --topic timed --num-records 50000 --record-size 500 --throughput -1")
    assert sum(int(line.split(":")[2]) for line in kafka("get-offsets --topic timed").split()) == 50000
    assert kafka("consumer-perf-test --topic timed --num-records 50000 --timeout 60000").splitlines()[-1].split(", ")[4] == "50000"


def tool_reassign(kafka):
    """kafka-reassign-partitions and kafka-leader-election"""
    last = len(kafka.bootstrap.split(","))
    kafka("topics --create --topic moved --replica-assignment 1:2")
    produce(kafka.bootstrap, "moved", range(1000))
    before = contents(kafka.bootstrap, "moved")
    path = kafka.file("topics.json", {"version": 1, "topics": [{"topic": "moved"}]})
    assert '"replicas":[1,2]' in kafka(f"reassign-partitions --generate --topics-to-move-json-file {path} --broker-list 2,{last}")
    for replicas in ([2, last], [last, 2], [1, last, 2]):
        path = kafka.file("move.json", {"version": 1, "partitions": [{"topic": "moved", "partition": 0, "replicas": replicas}]})
        assert "Successfully started" in kafka(f"reassign-partitions --execute --reassignment-json-file {path}")
        kafka.expect(
            f"reassign-partitions --verify --preserve-throttles --reassignment-json-file {path}", "moved-0 is (completed)", ["completed"]
        )
        kafka(f"reassign-partitions --verify --reassignment-json-file {path}")
        assert re.search(
            "Successfully completed|Valid replica already", kafka("leader-election --election-type preferred --topic moved --partition 0")
        )
        kafka.expect(
            "topics --describe --topic moved", r"Leader: (\d)\tReplicas: (\S+)", [(str(replicas[0]), ",".join(map(str, replicas)))]
        )
    assert "No partition reassignments found" in kafka("reassign-partitions --list")
    kafka("leader-election --election-type preferred --all-topic-partitions")
    assert contents(kafka.bootstrap, "moved") == before


def tool_transactions(kafka):
    """kafka-transactions.sh, and a transactional producer"""
    kafka.create("ledger")
    with rdkafka.TransactionalProducer(kafka.bootstrap, "stuck") as producer:
        producer.begin()
        producer.produce("ledger", b"lost")
        producer.flush()
        kafka(
            "producer-perf-test --topic ledger --num-records 50 --record-size 1 --throughput 100 --transactional-id payments "
            "--transaction-duration-ms 50"
        )
        kafka.expect("transactions list", r"^(stuck|payments)\s+\d+\s+\d+\s+(\w+)", [("stuck", "Ongoing"), ("payments", "CompleteCommit")])
        assert "ledger-0" in kafka("transactions describe --transactional-id stuck")
        assert "ledger" not in kafka("transactions find-hanging --topic ledger --max-transaction-timeout 0")
        kafka("transactions abort --topic ledger --partition 0 --start-offset 0")
        assert "lost" not in kafka("console-consumer --topic ledger --from-beginning --isolation-level read_committed --max-messages 50")
        kafka("transactions forceTerminateTransaction --transactionalId stuck")


def tool_consumer_protocol(kafka):
    """a stopped classic group continues with group.protocol=consumer, and changes back"""
    kafka.create("switched")
    produce(kafka.bootstrap, "switched", range(9))
    for start, protocol in ((0, "classic"), (3, "consumer"), (6, "classic")):
        output = kafka(
            f"console-consumer --topic switched --group switch --from-beginning --max-messages 3 --command-property group.protocol={protocol}"
        )
        assert output.split() == [str(start + index) for index in range(3)], output
        kafka.expect("consumer-groups --list --type", r"^switch +(\w+)", [protocol.title()])
        kafka.expect("consumer-groups --describe --group switch", r"^switch +switched +0 +(\d)", [str(start + 3)])


def tool_share(kafka):
    """console-share-consumer accepts, releases and rejects; share-groups describes, resets and deletes"""

    def consume(count, more=""):
        return kafka(
            f"console-share-consumer --topic jobs --group workers --max-messages {count} --timeout-ms 60000 "
            f"--formatter-property print.delivery=true {more}"
        ).splitlines()

    def expect_start_and_lag(*rows):
        kafka.expect("share-groups --describe --group workers", r"^workers +jobs +0 +(\d+) +(\d+)", rows)

    kafka.create("jobs")
    produce(kafka.bootstrap, "jobs", range(3))
    kafka("configs --group workers --alter --add-config share.auto.offset.reset=earliest")
    kafka.expect("configs --group workers --describe", r"^  (\S+) sensitive", ["share.auto.offset.reset=earliest"])
    assert consume(3, "--release") == [f"Delivery:1\t{number}" for number in range(3)]
    assert [line.split("\t")[1] for line in consume(3)] == ["0", "1", "2"]
    kafka.restart_a_node()
    expect_start_and_lag(("3", "0"))
    kafka.expect("share-groups --list --state", r"^workers +(\w+)", ["Empty"])
    kafka("share-groups --reset-offsets --group workers --topic jobs --to-earliest --execute")
    expect_start_and_lag(("0", "3"))
    assert consume(3, "--reject") == [f"Delivery:1\t{number}" for number in range(3)]
    expect_start_and_lag(("3", "0"))
    kafka("share-groups --delete-offsets --group workers --topic jobs")
    expect_start_and_lag()
    assert "successful" in kafka("share-groups --delete --group workers")


def protocol_change(kafka):
    """a rolling restart takes Java's consumers to KIP-848 and back under load: eager or cooperative, and dynamic or static"""
    for assignor in "Range", "CooperativeSticky":
        for membership in "dynamic", "static":
            name = f"rolled-{assignor}-{membership}"
            kafka.create(name, 6)
            assert "each once" in interop.run(
                *apache_kafka.java(
                    SOURCES / "RollingRestart.java",
                    kafka.bootstrap,
                    name,
                    f"org.apache.kafka.clients.consumer.{assignor}Assignor",
                    membership,
                )
            )


def streams(kafka):
    """Kafka Streams restores its state from the changelog"""
    kafka.create("lines", 3)
    kafka.create("totals", 2)
    state, expected = kafka.directory / "state", collections.Counter()
    properties = kafka.file(
        "streams.properties",
        {
            "bootstrap.servers": kafka.bootstrap,
            "application.id": "wordcount",
            "state.dir": state,
            "replication.factor": 3,
            "commit.interval.ms": 200,
            "repartition.purge.interval.ms": 200,
            "session.timeout.ms": 6000,
            "heartbeat.interval.ms": 500,
        },
    )
    for run_number in range(2):
        lines = [f"word{number % 97} word{number % 13} run{run_number}" for number in range(3000)]
        expected.update(" ".join(lines).split())
        produce(kafka.bootstrap, "lines", lines, 3)
        with kafka.application(SOURCES / "WordCount.java", properties, "lines", "totals") as log:
            eventually(
                lambda: dict(map(str.split, contents(kafka.bootstrap, "totals", "%k %s"))), {word: str(n) for word, n in expected.items()}
            )
            # Once everything is committed, a restart counts nothing twice. Streams then deletes the repartitioned records.
            kafka.expect("consumer-groups --describe --group wordcount", r"^wordcount +\S+ +\d +\d+ +\d+ +(\d+) ", "000000")
            offsets = "get-offsets --topic wordcount-words-repartition --time"
            kafka.expect(f"{offsets} earliest", r"\S+", kafka(f"{offsets} latest").split())
            restored = sum(map(int, re.findall(r"restored (\d+) records of counts", log.read_text())))
            assert restored >= 98 if run_number else restored == 0, restored
        shutil.rmtree(state)
        kafka.restart_a_node()
    kafka.expect("topics --describe --topic wordcount-.*-changelog", r"cleanup.policy=(compact(?:,delete)?)", ["compact", "compact,delete"])


def streams_table(kafka):
    """examples/streams: a table has exactly the committed output of a job that is killed"""
    if not kafka.cluster:  # Apache Kafka has no tables.
        return
    expected = collections.Counter()

    def pyralog(*words):
        return interop.run(*kafka.cluster.command(*words))

    def transfer(count):
        transfers = [(f"account{number % 31}", f"account{number % 7}", number) for number in range(count)]
        for source, target, amount in transfers:
            expected[source] -= amount
            expected[target] += amount
        produce(kafka.bootstrap, "transfers", ["{} {} {}".format(*one) for one in transfers], 3)

    def balances(condition="1"):
        rows = pyralog("sql", "--json", f"SELECT key, balance FROM balances WHERE {condition}").splitlines()
        return {row["key"]: row["balance"] for row in map(json.loads, rows)}

    def output(isolation):
        return rdkafka.kcat(kafka.bootstrap, "-C", "-e", "-q", "-t", "balances", "-K", " ", f"-Xisolation.level={isolation}").splitlines()

    def job(*settings):
        return kafka.application(
            harness.ROOT / "examples" / "streams" / "Balances.java",
            f"bootstrap.servers={kafka.bootstrap}",
            f"state.dir={kafka.directory / 'bank'}",
            "session.timeout.ms=6000",
            "heartbeat.interval.ms=500",
            *settings,
        )

    pyralog("topic", "create", "--partitions=3", "transfers")
    pyralog("kv", "create", "--partitions=3", "--table-partitioner=murmur2", "--table-indexes=balance:number", "balances")
    transfer(1000)
    # Without a cache and with rare commits, the job writes its output long before it commits.
    with job("commit.interval.ms=10000", "transaction.timeout.ms=60000", "statestore.cache.max.bytes=0"):
        eventually(lambda: bool(output("read_uncommitted")), True)
    assert balances() == {key: json.loads(value)["balance"] for key, value in map(str.split, output("read_committed"))}
    kafka.restart_a_node()
    transfer(2000)
    with job():
        eventually(balances, dict(expected))
    assert balances("balance < 0") == {key: balance for key, balance in expected.items() if balance < 0}
    assert json.loads(pyralog("kv", "get", "balances", "account3")) == {"balance": expected["account3"]}
    committed = output("read_committed")
    assert len(committed) < len(output("read_uncommitted")), "the first job committed before it was killed"
    watched = pyralog("kv", "watch", "--from=start", f"--limit={len(committed)}", "balances")
    assert sorted(" ".join(change) for change in re.findall(r"(?m)^put\t(.*)\t(.*)", watched)) == sorted(committed)


def connect(kafka):
    """Kafka Connect in distributed mode resumes after its worker is killed"""
    port, source, sink = harness.Port(), kafka.directory / "source.txt", kafka.directory / "sink.txt"
    properties = kafka.file(
        "worker.properties",
        {
            "bootstrap.servers": kafka.bootstrap,
            "group.id": "workers",
            "listeners": f"http://{port}",
            "plugin.discovery": "service_load",
            "offset.flush.interval.ms": 500,
            "scheduled.rebalance.max.delay.ms": 0,
            "consumer.session.timeout.ms": 6000,
            **{f"{part}.converter": "org.apache.kafka.connect.storage.StringConverter" for part in ("key", "value")},
            **{f"{part}.storage.topic": f"connect-{part}" for part in ("config", "offset", "status")},
        },
    )

    def rest(path, body=None):
        request = urllib.request.Request(f"http://{port}/{path}", body and json.dumps(body).encode(), {"Content-Type": "application/json"})
        with contextlib.suppress(OSError), urllib.request.urlopen(request, timeout=SECONDS_MAX) as response:
            return json.load(response)
        return {}

    def offsets(name):
        return [one["offset"] for one in rest(f"connectors/{name}/offsets").get("offsets", [])]

    sink.touch()
    for count in (1000, 2000):
        with open(source, "a") as file:
            file.writelines(f"line {number}\n" for number in range(count - 1000, count))
        with kafka.application("org.apache.kafka.connect.cli.ConnectDistributed", properties, release=apache_kafka.CONNECTORS_RELEASE):
            eventually(lambda: rest("health").get("status"), "healthy")
            if count == 1000:  # The second worker finds the connectors in the configuration topic.
                assert rest(
                    "connectors",
                    {
                        "name": "source",
                        "config": {
                            "connector.class": "FileStreamSource",
                            "file": str(source),
                            "topic": "copied",
                            "topic.creation.default.partitions": 1,
                            "topic.creation.default.replication.factor": 3,
                        },
                    },
                )
                assert rest(
                    "connectors", {"name": "sink", "config": {"connector.class": "FileStreamSink", "file": str(sink), "topics": "copied"}}
                )
            eventually(lambda: offsets("source") + offsets("sink"), [{"position": source.stat().st_size}, {"kafka_offset": count}])
            assert sink.read_text() == source.read_text()
            eventually(
                lambda: [task["state"] for name in ("source", "sink") for task in rest(f"connectors/{name}/status")["tasks"]],
                ["RUNNING"] * 2,
            )


def mirror_maker(kafka):
    """MirrorMaker 2 copies topics, configurations and group offsets from Apache Kafka"""
    topic = group = f"mirrored-{time.time_ns()}"
    with apache_kafka.reference(1) as source:
        kafka(
            f"topics --create --topic {topic} --partitions 3 --config retention.ms=86400000 --config cleanup.policy=compact",
            bootstrap=source,
        )
        produce(source, topic, range(300), 3, key=b"key", headers=[("origin", b"kafka")])
        with rdkafka.Consumer(source, {"group.id": group}) as consumer:
            consumer.commit({(topic, index): 100 for index in range(3)})
        properties = kafka.file(
            "mirror-maker.properties",
            {
                "kafka.bootstrap.servers": source,
                "pyralog.bootstrap.servers": kafka.bootstrap,
                "kafka->pyralog.topics": topic,
                "kafka->pyralog.groups": group,
                "sync.topic.configs.interval.seconds": 2,
                "plugin.discovery": "service_load",
                "offset.flush.interval.ms": 1000,
            },
        )
        properties.write_text((SOURCES / properties.name).read_text() + properties.read_text())  # The last value of a key counts.
        with kafka.application("org.apache.kafka.connect.mirror.MirrorMaker", properties, release=apache_kafka.CONNECTORS_RELEASE):
            eventually(lambda: topic in kafka("topics --list").split(), True)
            eventually(lambda: sorted(contents(kafka.bootstrap, topic)), sorted(contents(source, topic)))
            with rdkafka.Consumer(kafka.bootstrap, {"group.id": group}) as consumer:
                eventually(lambda: list(consumer.committed(*((topic, index) for index in range(3))).values()), [100] * 3)
                produce(source, topic, ["after the move"], key=b"key")
                kafka(f"configs --topic {topic} --alter --add-config max.message.bytes=50000", bootstrap=source)
                kafka.expect(
                    f"configs --topic {topic} --describe",
                    r"^  (\S+) sensitive",
                    ["cleanup.policy=compact", "retention.ms=86400000", "max.message.bytes=50000"],
                )
                consumer.subscribe(topic)
                assert consumer.take(1)[0].value == b"after the move"


def run(target, report):
    with contextlib.closing(Tools(target)) as kafka:
        report.functions(
            [
                tool_cluster,
                tool_offsets_topic,
                tool_quorum,
                tool_security,
                tool_oauth,
                tool_topics,
                tool_console,
                tool_groups,
                tool_verifiable,
                tool_reassign,
                tool_share,
                tool_transactions,
                tool_consumer_protocol,
                protocol_change,
                streams,
                streams_table,
                connect,
                mirror_maker,
            ],
            kafka,
        )


def install():
    apache_kafka.install()
    apache_kafka.install(apache_kafka.CONNECTORS_RELEASE)


if __name__ == "__main__":
    interop.main(run, install)
