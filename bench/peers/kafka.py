# SPDX-License-Identifier: Apache-2.0
"""The experiments behind the K rows, which compare Pyralog with Apache Kafka, and behind M1. bench/run calls measure().

An experiment runs once against one side, and returns its figures by name. The sides alternate. Both clusters stay up for
all experiments that need warm servers, and one of them is idle at any time. "Synced Kafka" is the same Kafka cluster with
flush.messages=1 on the topic.
"""

import collections
import contextlib
import itertools
import json
import os
import shutil
import subprocess
import time
from pathlib import Path

import apache_kafka
import harness
import kafka_wire
from common import programs

KAFKA_RELEASE = apache_kafka.RELEASE
OURS, UNSYNCED, SYNCED, POSIX = "Pyralog", "Kafka", "synced Kafka", "POSIX backend"
FEW, HUNDRED, LIMITED, UNLIMITED = "10 partitions", "100 partitions", "a limit of 256 MiB", "no limit"
# The cases of kafka.c that produce, and the partition counts of their topics.
LOADS = {"1 producer": 1, "32 producers": 1, "bulk, 100 B": 1, "bulk, 1 KB": 16, "20,000 records/s": 1, "one batch": 1}
# The loads of Pipeline.java: partitions, records per second (0 is full speed), keys, and topic settings.
RETENTION = {"segment.ms": "5000", "retention.ms": "5000"}  # Short enough that segments are deleted within a run.
PIPELINES = {
    "full speed": (100, 0, 1 << 20, RETENTION),
    "5,000 records/s": (100, 5000, 1 << 20, RETENTION),
    "one active partition": (1000, 500, 1, None),
}
# The loads of K13. Their lead-in is longer, because Pyralog flushes each of so many partitions only every 30 s.
# Kafka creates a topic with at most 10,000 metadata records, one of which is for the topic itself.
MANY_PARTITIONS = {f"{count:,} active partitions": (min(count, 9990), 5000, 1 << 20, None) for count in (2000, 10000)}
MANY_LEAD_IN_SECONDS = 40
PIPELINES |= MANY_PARTITIONS
# The loads of Pipeline.java that use transactions, and their numbers of producers. They have one group.
TRANSACTIONAL, TRANSACTION_RECORDS = {"1 transactional producer": 1, "16 transactional producers": 16}, 10
PIPELINES |= dict.fromkeys(TRANSACTIONAL, (3, 0, 1 << 20, None))
GROUPS, LEAD_IN_SECONDS = 2, 4
# The loads that measure latency. On one node, the server and the client get different cores, because a waiting librdkafka spins.
PINNED = ("one batch", "20,000 records/s", "5,000 records/s", "one active partition", *MANY_PARTITIONS)
TAIL_MB, COLD_MB = 100, 500
QUEUE_RECORDS, QUEUE_CONSUMERS = 1_000_000, 8
PARTITIONS_PER_TOPIC = 1000
SLOW_SECONDS_MAX = 1800
TOPIC_PREFIX, TOPIC_NUMBERS = f"pyralog-bench-{os.urandom(6).hex()}", itertools.count()
TOPIC_EXISTS, REFUSALS = 36, {29: "not authorized", 31: "not authorized", 40: "invalid settings", 44: "against its policy"}


def figure(value, unit):
    return {"value": value, "unit": unit}


def latency_figures(line):
    return {name: line | figure(line[name], "us") for name in ("p50", "p99", "worst") if name in line}


def cpu_ns_of(pid):
    return time.clock_gettime_ns(~pid << 3 | 2)  # Linux's id of the CPU clock of a process.


def pin(pids, cores):
    for thread in (path for pid in pids for path in Path(f"/proc/{pid}/task").glob("*")):
        with contextlib.suppress(OSError):  # The thread has ended, or is a worker of io_uring that cannot be moved.
            os.sched_setaffinity(int(thread.name), cores)


def batch_of(count, value_bytes):
    return kafka_wire.batch([(int(time.time() * 1000), None, os.urandom(value_bytes))] * count)


class Servers(contextlib.ExitStack):
    """A cluster of @count nodes of Pyralog or Kafka, ready to be launched, and the means to control and observe it.

    @mount, if given, is called with each data directory, and returns the disk that it has mounted there. @overrides are more settings
    for Pyralog."""

    def __init__(self, side, count, directory, mount=None, overrides=None):
        super().__init__()
        self.numbers, self.is_kafka = range(1, count + 1), side == UNSYNCED
        if self.is_kafka:
            # Without any delay, Kafka 4.4 fails fetches whose segment it has just deleted.
            settings = {
                "min.insync.replicas": min(count, 2),
                "log.segment.delete.delay.ms": 1000,
                "log.initial.task.delay.ms": 0,
                "log.retention.check.interval.ms": 1000,
                "add.partitions.to.txn.retry.backoff.ms": 2,
            }
            self.cluster = self.enter_context(apache_kafka.Cluster(count, settings, apache_kafka.JVM_FOR_BENCHMARKS, directory))
            self.disks = [mount(self.cluster.directory / f"data{number}") for number in self.numbers] if mount else []
            for disk in self.disks:
                self.callback(disk.close)
                (disk.place / "lost+found").rmdir()  # Kafka would take it for a partition.
            self.cluster.format()
            self.addresses = {number: str(port) for number, port in self.cluster.ports.items()}
        else:
            place = directory / f"nodes-{os.getpid()}-{next(TOPIC_NUMBERS)}"
            self.callback(shutil.rmtree, place, ignore_errors=True)
            settings = {"storage.delete_grace_ms": 0}  # Otherwise the topics of finished measurements would fill the disk.
            settings |= {"storage.backend": "posix"} if side == POSIX else {}
            settings |= overrides or {}
            limit = 256 << 20 if side == LIMITED else None
            self.cluster = self.enter_context(harness.Cluster(count, settings, with_proxy=False, keep=place, memory_bytes=limit))
            if mount:
                self.cluster.disks |= {number: mount(node.data) for number, node in self.cluster.nodes.items()}
            self.disks = list(self.cluster.disks.values())
            self.addresses = {number: node.kafka_address for number, node in self.cluster.nodes.items()}
        self.bootstrap = ",".join(self.addresses.values())

    def pids(self):
        return [
            one.pid
            for one in (self.cluster.processes.values() if self.is_kafka else (node.process for node in self.cluster.nodes.values()))
        ]

    def cpu_ns(self):
        return sum(map(cpu_ns_of, self.pids()))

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
        """Create a topic with up to three replicas, and return its name. The last node leads partition 0, because the first is
        also Kafka's only controller."""
        name, count = f"{TOPIC_PREFIX}-{next(TOPIC_NUMBERS)}", len(self.numbers)
        topic = {
            "Name": name,
            "NumPartitions": -1,
            "ReplicationFactor": -1,
            "Configs": [{"Name": key, "Value": value} for key, value in (configs or {}).items()],
            "Assignments": [
                {"PartitionIndex": index, "BrokerIds": [self.numbers[(index + place - 1) % count] for place in range(min(count, 3))]}
                for index in range(partition_count)
            ],
        }

        def exists():
            response = self.call(self.numbers[0], "CreateTopics", 4, Topics=[topic])
            if (code := response and response["Topics"][0]["ErrorCode"]) in REFUSALS:
                raise harness.ClusterError(
                    f"{self.bootstrap} refuses to create {name} ({REFUSALS[code]}): {response['Topics'][0]['ErrorMessage']}"
                )
            return code in (0, TOPIC_EXISTS)

        harness.wait_for(f"{name} is created", exists, SLOW_SECONDS_MAX)
        return name

    def partitions(self, topics):
        """Return the metadata of each (topic, partition)."""
        response = self.call(
            self.numbers[0], "Metadata", 4, Topics=[{"Name": topic} for topic in topics], AllowAutoTopicCreation=False
        ) or {"Topics": []}
        return {(topic["Name"], one["PartitionIndex"]): one for topic in response["Topics"] for one in topic["Partitions"]}

    def write_everywhere(self, counts, data=None):
        """Retry until each partition has acknowledged a batch with acks=all. @counts is {topic: partition count}."""
        data = data or batch_of(1, 100)
        pending = {(topic, index) for topic, count in counts.items() for index in range(count)}

        def is_done():
            requests = collections.defaultdict(lambda: collections.defaultdict(list))
            for (topic, index), one in self.partitions({topic for topic, _ in pending}).items():
                if (topic, index) in pending and one["LeaderId"] in self.addresses:
                    requests[one["LeaderId"]][topic].append({"Index": index, "Records": data})
            for node, topics in requests.items():
                for topic, partitions in topics.items():
                    response = self.call(
                        node, "Produce", 7, Acks=-1, TimeoutMs=30000, TopicData=[{"Name": topic, "PartitionData": partitions}]
                    )
                    results = response["Responses"][0]["PartitionResponses"] if response else []
                    pending.difference_update((topic, one["Index"]) for one in results if one["ErrorCode"] == 0)
            time.sleep(len(pending) / 5000)  # Leave the CPU to the servers.
            return not pending

        harness.wait_for("every partition has acknowledged a record", is_done, SLOW_SECONDS_MAX)

    def wait_in_sync(self, topic):
        harness.wait_for(
            f"{topic} is in sync",
            lambda: {len(one["IsrNodes"]) for one in self.partitions([topic]).values()} == {min(len(self.numbers), 3)},
        )

    @contextlib.contextmanager
    def topic(self, partition_count=1, configs=None, megabytes=0):
        """Yield a new topic with all replicas in sync, and @megabytes of data in each partition. Afterward, delete it and
        flush the page cache, so that its writes do not slow down the next measurement."""
        name, data = self.create(partition_count, configs), batch_of(1000, 1000) if megabytes else None
        try:
            for _ in range(megabytes or 1):
                self.write_everywhere({name: partition_count}, data)
            self.wait_in_sync(name)
            yield name
        finally:
            response = self.call(self.numbers[0], "DeleteTopics", 3, TopicNames=[name], TimeoutMs=30000)
            if not response or response["Responses"][0]["ErrorCode"]:
                programs.log_progress(f"could not delete the topic {name} on {self.bootstrap}")
        for _ in range(20):  # Deleting many partitions keeps the servers busy.
            before_ns = self.cpu_ns()
            time.sleep(0.5)
            if self.cpu_ns() - before_ns < 0.15e9:
                break
        os.sync()


class ExistingServers(Servers):
    """The user's cluster at @bootstrap. Its processes are neither controlled nor observed."""

    def __init__(self, bootstrap):
        contextlib.ExitStack.__init__(self)
        self.bootstrap, self.addresses = bootstrap, {0: bootstrap}
        if not (response := self.call(0, "Metadata", 4, Topics=[])):
            raise harness.ClusterError(f"no response from {bootstrap}; specify a Kafka listener that needs neither TLS nor a login")
        self.addresses = {broker["NodeId"]: f"{broker['Host']}:{broker['Port']}" for broker in response["Brokers"]}
        self.numbers = sorted(self.addresses)

    def pids(self):
        return []

    def create(self, partition_count=1, configs=None):
        return super().create(partition_count, {"min.insync.replicas": str(min(len(self.numbers), 2)), **(configs or {})})


def for_existing(entries, options):
    """Return those of @entries that need only the addresses of the user's clusters, without the targets that depend on their disks."""
    apache_kafka.install()
    ours, theirs = (len(ExistingServers(address).numbers) for address in (options.pyralog, options.kafka))
    if ours != theirs or ours == 2:
        raise harness.ClusterError(f"the clusters have {ours} and {theirs} nodes; they need the same number, either one or at least three")
    return [
        entry | ({"aim": "", "writes": None} if "writes" in entry else {})
        for entry in entries
        if entry.get("experiment", [""])[0] in ("produce", "pipeline", "queue", "consume")
        and "cold" not in entry["experiment"]
        and entry["against"] not in (POSIX, UNLIMITED)
        and entry["figure"] not in ("server CPU", "memory")
        and entry["nodes"] == min(ours, 3)
    ]


class Clients:
    """The clients of both systems. @options are those of bench/run."""

    def __init__(self, options, build):
        self.options, self.build, self.directory = options, build, Path(options.dir).resolve()
        self.closing, self.jvms, self.java = contextlib.ExitStack(), {}, None

    def close(self):
        self.closing.close()
        self.jvms, self.java = {}, None

    def client(self, servers, topic, case, seconds):
        """Run a case of kafka.c. Return its figures, and the most memory that the servers used meanwhile."""
        environment = {
            "PYRALOG_BOOTSTRAP": servers.bootstrap,
            "PYRALOG_TOPIC": topic,
            "PYRALOG_PROCESSES": ",".join(map(str, servers.pids())),
        }
        memory = []
        with subprocess.Popen(
            [self.build / "bench" / "peer_kafka", f"--case={case}", f"--seconds={seconds}"],
            env=os.environ | environment,
            stdout=subprocess.PIPE,
        ) as process:
            while not memory or process.poll() is None:
                memory.append(servers.resident_mib())
                time.sleep(0.2)
            lines = [json.loads(line) for line in process.stdout]
        if process.returncode != 0:
            raise harness.ClusterError(f"peer_kafka --case='{case}' exited with status {process.returncode}")
        return (
            {"rate": lines[0], "memory": figure(max(memory), "MiB")}
            | latency_figures(lines[0])
            | {line["case"]: line for line in lines[1:]}
        )

    def use_java(self, source):
        """Make the program @source the Java client. It keeps running, so that it stays warm."""
        if source not in self.jvms:
            words = apache_kafka.java(Path(__file__).with_name(source), jvm=["-Xms1g", "-Xmx1g", "-Dorg.slf4j.simpleLogger.log.org=error"])
            self.jvms[source] = self.closing.enter_context(
                subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            )
        self.java = self.jvms[source]

    def ask_java(self, *words):
        """Send the command @words, if any, to the Java client, and return its next response."""
        if words and self.java.poll() is None:
            print(*words, file=self.java.stdin, flush=True)
        if not (line := self.java.stdout.readline()):
            raise harness.ClusterError(f"the Java client exited with status {self.java.wait()}")
        return json.loads(line)


class Experiments(Clients):
    """The experiments of @entries, which all need the same clusters."""

    def __init__(self, entries, options, build, log):
        super().__init__(options, build)
        self.count, self.log, self.warm = entries[0]["nodes"], log, {}
        self.has_consumers = any(entry["experiment"][0] == "consume" for entry in entries)
        # Thousands of partitions take too long to create for a warm-up, and K9's load runs the same code.
        loads = {entry["experiment"] for entry in entries if entry["experiment"][0] in ("produce", "pipeline", "queue")}
        self.loads = sorted({("pipeline", "5,000 records/s") if load[-1] in MANY_PARTITIONS else load for load in loads})

    def close(self):
        super().close()
        self.warm = {}

    def servers(self, side):
        """Return the warm cluster of @side. On first use, start it and run the loads against it in turn."""
        side = {UNSYNCED: UNSYNCED, SYNCED: UNSYNCED, POSIX: POSIX, LIMITED: LIMITED}.get(side, OURS)
        if side not in self.warm:
            self.log(f"warming up {side}")
            if address := self.options.pyralog if side == OURS else self.options.kafka:
                self.warm[side] = servers = ExistingServers(address)
            else:
                self.warm[side] = servers = self.closing.enter_context(Servers(side, self.count, self.directory))
                servers.cluster.launch()
            loads, seconds = self.loads or [("produce", case) for case in LOADS], self.options.warm_up
            if side != UNSYNCED:  # Pyralog has no compiler to warm up, but needs to create its WAL files.
                loads, seconds = [("produce", "bulk, 1 KB")], min(seconds, 10)
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                for name, *arguments in loads:
                    getattr(self, name)(side, max(seconds // len(loads) - 1, 1), *arguments)
            if self.has_consumers:
                with servers.topic(megabytes=TAIL_MB) as topic:
                    for _ in range(seconds // 10):
                        self.client(servers, topic, "consume", 1)
        return self.warm[side]

    @contextlib.contextmanager
    def pinned(self, servers, case):
        """If @case calls for it, give half of the cores to the server, and the others to the clients."""
        cores, own = sorted(os.sched_getaffinity(0)), [os.getpid(), *([self.java.pid] if self.java else [])]
        if case in PINNED and len(servers.pids()) == 1 and len(cores) > 1:
            pin(own, cores[: len(cores) // 2])
            pin(servers.pids(), cores[len(cores) // 2 :])
        yield
        pin(own + servers.pids(), cores)

    def produce(self, side, seconds, case):
        servers = self.servers(side)
        with servers.topic(LOADS[case], {"flush.messages": "1"} if side == SYNCED else None) as topic, self.pinned(servers, case):
            return self.client(servers, topic, case, seconds)

    def pipeline(self, side, seconds, case):
        """Run a load of Pipeline.java."""
        servers, (partition_count, rate, keys, configs) = self.servers(side), PIPELINES[case]
        lead_in = MANY_LEAD_IN_SECONDS if case in MANY_PARTITIONS and side != HUNDRED else LEAD_IN_SECONDS
        partition_count = {FEW: 10, HUNDRED: 100}.get(side, partition_count)
        self.use_java("Pipeline.java")
        with servers.topic(partition_count, configs) as topic, self.pinned(servers, case), contextlib.ExitStack() as on_error:
            on_error.callback(self.java.kill)  # Otherwise its producer could create the deleted topic again.
            self.ask_java(servers.bootstrap, topic, rate, keys, 1 if case in TRANSACTIONAL else GROUPS, TRANSACTIONAL.get(case, 0))
            time.sleep(min(2 * seconds, lead_in))
            self.ask_java("begin")
            before_ns, client_before_ns = servers.cpu_ns(), cpu_ns_of(self.java.pid)
            time.sleep(seconds)
            cpu_ns, line = servers.cpu_ns() - before_ns, self.ask_java("end")
            line["client_cores"] = round((cpu_ns_of(self.java.pid) - client_before_ns) / line["ns"], 2)
            self.ask_java()
            on_error.pop_all()
        if not line["records"]:
            raise harness.ClusterError(f"{side}: a group read no record within {seconds} s")
        return latency_figures(line) | {
            "rate": line | figure(line["records"] * 1e9 / line["ns"], "records/s"),
            "commits": line | figure(line["records"] / TRANSACTION_RECORDS * 1e9 / line["ns"], "commits/s"),
            "server CPU": figure(cpu_ns / line["records"], "ns/record"),
        }

    def queue(self, side, seconds):
        """Have a share group work off a backlog."""
        servers = self.servers(side)
        self.use_java("ShareQueue.java")
        with servers.topic() as topic:
            line = self.ask_java(servers.bootstrap, topic, QUEUE_CONSUMERS, QUEUE_RECORDS, seconds)
        return {"rate": line | figure(line["records"] * 1e9 / line["ns"], "records/s")}

    def consume(self, side, _seconds, source):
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

    def failover(self, side, _seconds):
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
            servers.wait_in_sync(topic)
        return {"time": figure(seconds, "s")}

    def start(self, side, idle_seconds):
        """Start a new cluster. Kafka's step of formatting its directories is not counted."""
        self.close()
        with Servers(side, self.count, self.directory) as servers:
            begin = time.monotonic()
            servers.cluster.launch()
            servers.write_everywhere({servers.create(): 1})
            seconds = time.monotonic() - begin
            time.sleep(idle_seconds)
            return {"time": figure(seconds, "s"), "memory": figure(servers.resident_mib(), "MiB")}

    def partitions(self, side, seconds):
        """Fill a new cluster with partitions. Creation and restart end when each partition has acknowledged a record."""
        self.close()
        with Servers(side, self.count, self.directory) as servers:
            servers.cluster.launch()
            servers.write_everywhere({servers.create(): 1})
            sizes = [min(PARTITIONS_PER_TOPIC, rest) for rest in range(self.options.partitions, 0, -PARTITIONS_PER_TOPIC)]
            begin = time.monotonic()
            servers.write_everywhere(counts := {servers.create(size): size for size in sizes})
            figures = {"create": figure(time.monotonic() - begin, "s")}
            time.sleep(2 * seconds)
            before_ns = servers.cpu_ns()
            time.sleep(seconds)
            figures["idle CPU"] = figure((servers.cpu_ns() - before_ns) / 1e9 / seconds, "cores")
            figures["memory"] = figure(servers.resident_mib(), "MiB")
            figures["disk"] = figure(
                int(subprocess.run(["du", "-sk", servers.cluster.directory], capture_output=True, check=False).stdout.split()[0]) / 1024,
                "MiB",
            )
            servers.cluster.kill(*servers.numbers)
            begin = time.monotonic()
            servers.cluster.launch()
            servers.write_everywhere(counts)
            return figures | {"restart": figure(time.monotonic() - begin, "s")}


# In this order: the loads need warm servers, the failover restarts one, and the last two start clusters of their own.
RESTARTING = ["failover", "start", "partitions"]
ORDER = ["produce", "pipeline", "queue", "consume", *RESTARTING]


def allowance(entry, options):
    """Measure the time of the bare durable writes that the target of @entry allows."""
    count, case = entry.get("writes") or (0, None)
    return {"allowance": count * programs.run("bench_device", case, options.dir, 1)[0]["p50"]} if count else {}


def measure_group(experiments, group, options, log):
    """Run the experiment that the entries @group share, and yield like measure()."""
    name, *arguments = group[0]["experiment"]
    pairs = [(entry.get("side", OURS), OURS if entry["against"] == UNLIMITED else entry["against"]) for entry in group]
    sides, runs = dict.fromkeys(side for pair in pairs for side in pair), [[] for _ in group]
    for side in sides if name not in RESTARTING else []:
        experiments.servers(side)  # Kafka's warm-up also warms up the Java client, which the first run of Pyralog needs too.
    for number in range(group[0]["runs"]):
        for side in sides:
            log(f"{group[0]['row']}: {group[0]['case']}: {side}: run {number + 1}")
            sides[side] = getattr(experiments, name)(side, group[0]["seconds"], *arguments)
        for entry, (ours, theirs), results in zip(group, pairs, runs):
            sync = {"sync": "as configured" if options.pyralog else "always"}
            results.append((sides[ours][entry["figure"]] | sync | allowance(entry, options), sides[theirs][entry["figure"]]))
    yield from zip(group, runs)


def measure(entries, options, build, log):
    """Run the experiments of @entries. Yield each entry with its runs, which are pairs of our figure and the peer's."""
    apache_kafka.install()
    for count in sorted({entry["nodes"] for entry in entries}):
        chosen, groups = [entry for entry in entries if entry["nodes"] == count], collections.defaultdict(list)
        for entry in sorted(chosen, key=lambda entry: ORDER.index(entry["experiment"][0])):
            groups[entry["experiment"]].append(entry)
        with contextlib.closing(Experiments(chosen, options, build, log)) as experiments:
            for group in groups.values():
                yield from measure_group(experiments, group, options, log)
