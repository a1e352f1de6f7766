# SPDX-License-Identifier: Apache-2.0
"""The experiments behind rows K1 to K8, which compare Pyralog with Apache Kafka. bench/run calls measure().

An experiment runs once against one side, and returns its figures by name. The sides alternate. Both clusters stay up for
all experiments that need warm servers, and one of them is idle at any time. "Synced Kafka" is the same Kafka cluster with
flush.messages=1 on the topic.
"""
import collections
import contextlib
import functools
import itertools
import json
import os
import shutil
import subprocess
import time
from pathlib import Path

import apache_kafka
import clients
import harness
import kafka_wire
import wire

OURS, UNSYNCED, SYNCED, NATIVE = "Pyralog", "Kafka", "synced Kafka", "the native protocol"
# The cases of kafka.c that produce, and the partition counts of their topics.
LOADS = {"1 producer": 1, "32 producers": 1, "bulk, 100 B": 1, "bulk, 1 KB": 16, "20,000 records/s": 1}
SECONDS, BULK_SECONDS = 10, 60
TAIL_MB, COLD_MB = 100, 500
PARTITIONS_PER_TOPIC = 1000
IN_FLIGHT = 5  # The limit of an idempotent Kafka producer. Kafka consumers send one fetch at a time.
SLOW_SECONDS_MAX = 1800
TOPIC_NUMBERS = itertools.count()


def figure(value, unit):
    return {"value": value, "unit": unit}


def batch_of(count, value_bytes):
    return kafka_wire.batch([(int(time.time() * 1000), None, os.urandom(value_bytes))] * count)


class Servers(contextlib.ExitStack):
    """A cluster of @count nodes of Pyralog or Kafka, ready to be launched, and the means to control and observe it."""

    def __init__(self, side, count, directory):
        super().__init__()
        self.numbers, self.is_kafka = range(1, count + 1), side != OURS
        if self.is_kafka:
            settings = {"min.insync.replicas": min(count, 2), "log.segment.delete.delay.ms": 0, "log.initial.task.delay.ms": 0}
            self.cluster = self.enter_context(apache_kafka.Cluster(count, settings, apache_kafka.JVM_FOR_BENCHMARKS, directory))
            self.cluster.format()
            self.addresses = {number: str(port) for number, port in self.cluster.ports.items()}
        else:
            place = directory / f"nodes-{os.getpid()}"
            self.callback(shutil.rmtree, place, ignore_errors=True)
            settings = {"storage.delete_grace_ms": 0}  # Otherwise the topics of finished measurements would fill the disk.
            self.cluster = self.enter_context(harness.Cluster(count, settings, with_proxy=False, keep=place))
            self.addresses = {number: node.kafka_address for number, node in self.cluster.nodes.items()}
        self.bootstrap = ",".join(self.addresses.values())

    def pids(self):
        return [one.pid for one in (self.cluster.processes.values() if self.is_kafka else (node.process for node in self.cluster.nodes.values()))]

    def cpu_ns(self):
        return sum(time.clock_gettime_ns(~pid << 3 | 2) for pid in self.pids())  # Linux's id of the CPU clock of a process.

    def resident_mib(self):
        return sum(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in self.pids()) * os.sysconf("SC_PAGESIZE") / 2**20

    def files(self):
        return [Path(directory, name) for directory, _, names in os.walk(self.cluster.directory) for name in names]

    def call(self, node, api, version, **fields):
        """Return a node's response, or None if the node cannot be reached."""
        with contextlib.suppress(OSError), contextlib.closing(kafka_wire.Connection(self.addresses[node], 120)) as connection:
            return connection.call(api, version, **fields)
        return None

    def create(self, partition_count=1, configs=None):
        """Create a topic with a replica of each partition on each node, and return its name. The last node leads partition 0,
        because the first is also Kafka's only controller."""
        name, count = f"bench-{next(TOPIC_NUMBERS)}", len(self.numbers)
        topic = {"Name": name, "NumPartitions": -1, "ReplicationFactor": -1,
                 "Configs": [{"Name": key, "Value": value} for key, value in (configs or {}).items()],
                 "Assignments": [{"PartitionIndex": index, "BrokerIds": [(index + place - 1) % count + 1 for place in range(count)]}
                                 for index in range(partition_count)]}

        def exists():
            response = self.call(1, "CreateTopics", 4, Topics=[topic])
            return response and response["Topics"][0]["ErrorCode"] in (0, 36)
        harness.wait_for(f"{name} is created", exists, SLOW_SECONDS_MAX)
        return name

    def partitions(self, topics):
        """Return the metadata of each (topic, partition)."""
        response = self.call(1, "Metadata", 4, Topics=[{"Name": topic} for topic in topics], AllowAutoTopicCreation=False) or {"Topics": []}
        return {(topic["Name"], one["PartitionIndex"]): one for topic in response["Topics"] for one in topic["Partitions"]}

    def write_everywhere(self, counts, data=None):
        """Retry until each partition has acknowledged a batch with acks=all. @counts is {topic: partition count}."""
        data = data or batch_of(1, 100)
        pending = {(topic, index) for topic, count in counts.items() for index in range(count)}

        def is_done():
            requests = collections.defaultdict(lambda: collections.defaultdict(list))
            for (topic, index), one in self.partitions({topic for topic, _ in pending}).items():
                if (topic, index) in pending and one["LeaderId"] > 0:
                    requests[one["LeaderId"]][topic].append({"Index": index, "Records": data})
            for node, topics in requests.items():
                for topic, partitions in topics.items():
                    response = self.call(node, "Produce", 7, Acks=-1, TimeoutMs=30000, TopicData=[{"Name": topic, "PartitionData": partitions}])
                    results = response["Responses"][0]["PartitionResponses"] if response else []
                    pending.difference_update((topic, one["Index"]) for one in results if one["ErrorCode"] == 0)
            time.sleep(len(pending) / 5000)  # Leave the CPU to the servers.
            return not pending
        harness.wait_for("every partition has acknowledged a record", is_done, SLOW_SECONDS_MAX)

    @contextlib.contextmanager
    def topic(self, partition_count=1, configs=None, megabytes=0):
        """Yield a new topic with all replicas in sync, and @megabytes of data in each partition. Afterward, delete it and
        flush the page cache, so that its writes do not slow down the next measurement."""
        name, data = self.create(partition_count, configs), batch_of(1000, 1000) if megabytes else None
        for _ in range(megabytes or 1):
            self.write_everywhere({name: partition_count}, data)
        harness.wait_for(f"{name} is in sync", lambda: all(len(one["IsrNodes"]) == len(self.numbers) for one in self.partitions([name]).values()))
        yield name
        self.call(1, "DeleteTopics", 3, TopicNames=[name], TimeoutMs=30000)
        time.sleep(0.5)
        os.sync()


class Experiments:
    """The experiments on clusters of @count nodes. @options are those of bench/run."""

    def __init__(self, count, options, build, log):
        self.count, self.options, self.build, self.log = count, options, build, log
        self.directory, self.closing, self.warm = Path(options.dir).resolve(), contextlib.ExitStack(), {}
        self.seconds = options.seconds or SECONDS

    def close(self):
        self.closing.close()
        self.warm = {}

    def servers(self, side):
        """Return the warm cluster of @side. On first use, start it and run all loads against it in turn."""
        side = UNSYNCED if side in (UNSYNCED, SYNCED) else OURS
        if side not in self.warm:
            self.log(f"warming up {side}")
            self.warm[side] = servers = self.closing.enter_context(Servers(side, self.count, self.directory))
            servers.cluster.launch()
            # Pyralog has no compiler to warm up, but needs to create its WAL files.
            cases, seconds = (LOADS, self.options.warm_up) if servers.is_kafka else (["bulk, 1 KB"], min(self.options.warm_up, 10))
            for case in cases if seconds else []:
                self.produce(side, case, max(seconds // len(cases) - 1, 1))
            with servers.topic(megabytes=TAIL_MB if seconds else 0) as topic:
                for _ in range(seconds // 10):
                    self.client(servers, topic, "consume", 1)
        return self.warm[side]

    def client(self, servers, topic, case, seconds):
        """Run a case of kafka.c. Return its figures, and the most memory that the servers used meanwhile."""
        environment = {"PYRALOG_BOOTSTRAP": servers.bootstrap, "PYRALOG_TOPIC": topic, "PYRALOG_PROCESSES": ",".join(map(str, servers.pids()))}
        memory = []
        with subprocess.Popen([self.build / "bench" / "peer_kafka", f"--case={case}", f"--seconds={seconds}"], env=os.environ | environment,
                              stdout=subprocess.PIPE) as process:
            while not memory or process.poll() is None:
                memory.append(servers.resident_mib())
                time.sleep(0.2)
            lines = [json.loads(line) for line in process.stdout]
        if process.returncode != 0:
            raise harness.ClusterError(f"peer_kafka --case='{case}' exited with status {process.returncode}")
        return {"rate": lines[0], "memory": figure(max(memory), "MiB")} | {line["case"]: line for line in lines[1:]}

    def produce(self, side, case, seconds=None):
        servers = self.servers(side)
        with servers.topic(LOADS[case], {"flush.messages": "1"} if side == SYNCED else None) as topic:
            return self.client(servers, topic, case, seconds or self.options.seconds or (BULK_SECONDS if "bulk" in case else SECONDS))

    def consume(self, side, source):
        """Read records that were just written, or that are neither in the page cache nor in Pyralog's own cache."""
        servers = self.servers(side)
        with servers.topic(megabytes=COLD_MB if source == "cold" else TAIL_MB) as topic:
            if source == "cold":
                with servers.topic(megabytes=COLD_MB):  # Newer records take over Pyralog's cache.
                    pass
                for path in servers.files():
                    with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
                        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            return self.client(servers, topic, "consume", 1)

    def failover(self, side):
        import rdkafka  # Loads the library, which the other rows of bench/run do not need.
        servers = self.servers(side)
        with servers.topic() as topic, rdkafka.Producer(servers.bootstrap, {"enable.idempotence": True}) as producer:
            def write():
                producer.produce(topic, bytes(100))
                if error := producer.flush()[0].error:
                    raise harness.ClusterError(f"{side}: a write failed with {error}")
            for _ in range(100):
                write()
            leader, begin = servers.partitions([topic])[topic, 0]["LeaderId"], time.monotonic()
            servers.cluster.kill(leader)
            write()
            seconds = time.monotonic() - begin
            servers.cluster.launch(leader)
            harness.wait_for("the old leader is in sync", lambda: len(servers.partitions([topic]).get((topic, 0), {}).get("IsrNodes", [])) == 3)
        return {"time": figure(seconds, "s")}

    def start(self, side):
        """Start a new cluster. Kafka's step of formatting its directories is not counted."""
        self.close()
        with Servers(side, self.count, self.directory) as servers:
            begin = time.monotonic()
            servers.cluster.launch()
            servers.write_everywhere({servers.create(): 1})
            seconds = time.monotonic() - begin
            time.sleep(self.seconds)
            return {"time": figure(seconds, "s"), "memory": figure(servers.resident_mib(), "MiB")}

    def partitions(self, side):
        """Fill a new cluster with partitions. Creation and restart end when each partition has acknowledged a record."""
        self.close()
        with Servers(side, self.count, self.directory) as servers:
            servers.cluster.launch()
            servers.write_everywhere({servers.create(): 1})
            sizes = [min(PARTITIONS_PER_TOPIC, rest) for rest in range(self.options.partitions, 0, -PARTITIONS_PER_TOPIC)]
            begin = time.monotonic()
            servers.write_everywhere(counts := {servers.create(size): size for size in sizes})
            figures = {"create": figure(time.monotonic() - begin, "s")}
            time.sleep(2 * self.seconds)
            before_ns = servers.cpu_ns()
            time.sleep(self.seconds)
            figures["idle CPU"] = figure((servers.cpu_ns() - before_ns) / 1e9 / self.seconds, "cores")
            figures["memory"] = figure(servers.resident_mib(), "MiB")
            figures["disk"] = figure(int(subprocess.run(["du", "-sk", servers.cluster.directory], capture_output=True, check=False).stdout.split()[0]) / 1024, "MiB")
            servers.cluster.kill(*servers.numbers)
            begin = time.monotonic()
            servers.cluster.launch()
            servers.write_everywhere(counts)
            return figures | {"restart": figure(time.monotonic() - begin, "s")}

    def protocol(self, side, record_count):
        """Produce and fetch prebuilt batches over one of Pyralog's two protocols, with the same minimal client."""
        servers, data = self.servers(OURS), batch_of(record_count, 100)
        with servers.topic() as topic:
            if side == NATIVE:
                log = clients.find_partition(servers.cluster, topic, 0)["log"]
                connection, byte_order = servers.cluster.connect(1, 60), "little"
                produce = wire.encode("PRODUCE", {"log": log, "acks": 2, "timeout_ms": 30000, "token": -1, "expected_end": -1}, data)

                def fetch(offset):
                    return wire.encode("FETCH", {"log": log, "offset": offset, "bytes_max": len(data), "level": 1})
            else:
                connection, byte_order = kafka_wire.Connection(servers.bootstrap), "big"
                produce = kafka_wire.frame("Produce", 11, {"Acks": -1, "TimeoutMs": 30000, "TopicData": [
                    {"Name": topic, "PartitionData": [{"Records": data}]}]})

                def fetch(offset):
                    return kafka_wire.frame("Fetch", 12, {"Topics": [
                        {"Topic": topic, "Partitions": [{"FetchOffset": offset, "PartitionMaxBytes": len(data)}]}]})
            with contextlib.closing(connection):
                exchange = functools.partial(self.exchange, servers, connection.socket, byte_order)
                count, produce_ns = exchange([produce] * IN_FLIGHT, 0)
                listed = servers.call(1, "ListOffsets", 1, ReplicaId=-1, Topics=[{"Name": topic, "Partitions": [{"Timestamp": -1}]}])
                if (end := listed["Topics"][0]["Partitions"][0]["Offset"]) != 1 + count * record_count:
                    raise harness.ClusterError(f"{side}: {count} batches of {record_count} records end at offset {end}")
                _, fetch_ns = exchange([fetch(end - record_count)], len(data))
        return {"produce": figure(produce_ns, "ns/batch"), "fetch": figure(fetch_ns, "ns/batch")}

    def exchange(self, servers, connection, byte_order, requests, response_bytes_min):
        """Send @requests together and await their responses, over and over. Return their number and the server's CPU time for each."""
        sent, count, space = b"".join(requests), 0, bytearray(1 << 20)
        source, before_ns, end = connection.makefile("rb", 1 << 16), servers.cpu_ns(), time.monotonic() + self.seconds
        with source:
            while time.monotonic() < end:
                connection.sendall(sent)
                for _ in requests:
                    while (prefix := source.read(4)) == bytes(4):  # An empty frame is a keepalive of the native protocol.
                        pass
                    if source.readinto(memoryview(space)[:int.from_bytes(prefix, byte_order)]) <= response_bytes_min:
                        raise harness.ClusterError("a response is missing or too short")
                count += len(requests)
        return count, (servers.cpu_ns() - before_ns) / count


# In this order: the loads need warm servers, a failover restarts one of them, and the last two start clusters of their own.
ORDER = ["protocol", "produce", "consume", "failover", "start", "partitions"]


def measure(entries, options, build, log):
    """Run the experiments of @entries. Yield each entry with its runs, which are pairs of our figure and the peer's."""
    apache_kafka.install()
    for count in sorted({entry["nodes"] for entry in entries}):
        groups = collections.defaultdict(list)
        for entry in sorted(entries, key=lambda entry: ORDER.index(entry["experiment"][0])):
            groups[entry["experiment"]] += [entry] * (entry["nodes"] == count)
        with contextlib.closing(Experiments(count, options, build, log)) as experiments:
            for (name, *arguments), group in ((key, group) for key, group in groups.items() if group):
                runs = {side: [] for side in [OURS, *(entry["against"] for entry in group)]}
                for number in range(options.restarts or options.runs if name in ORDER[3:] else options.runs):
                    for side, figures in runs.items():
                        log(f"{group[0]['row']}: {group[0]['case']}: {side}: run {number + 1}")
                        figures.append(getattr(experiments, name)(side, *arguments))
                for entry in group:
                    yield entry, [(ours[entry["figure"]] | {"sync": "always"}, theirs[entry["figure"]])
                                  for ours, theirs in zip(runs[OURS], runs[entry["against"]])]
