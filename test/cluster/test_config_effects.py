# SPDX-License-Identifier: Apache-2.0
"""Tests that every configuration key changes the behavior of real nodes.

Each key has a test value and a probe. The probe sets up the cluster and returns a predicate. The predicate must
become true with the value set, and must stay false for the same length of time without it. A key that can change at run time
must have the same effect when `pyralog config set` sets it.
"""

import collections
import concurrent.futures
import contextlib
import gzip
import http.client
import json
import os
import re
import socket
import subprocess
import time
import unittest
import urllib.request
from pathlib import Path

import certificates
import clients
import collector
import harness
import kafka_raw
import oauth
import preload
import test_auth
import test_listeners
import wire

KIB, MIB = 1 << 10, 1 << 20
BASE = {"storage.wal.file_bytes": MIB, "storage.wal.files_max": 4}
SEGMENTS = {"storage.segment_config.max_size": 16 * KIB, "storage.cache_config.max_buffer_time_ms": 10}
UNHURRIED = {"storage.cache_config.max_buffer_time_ms": 600000}
SECONDS_MAX = 60
AT_ONCE = 5
PROBES = {}
CHANGEABLE = re.findall(r'(?m)^CLUSTER_CONFIG\(\w+, "([^"]*)"', (harness.ROOT / "src/metadata/cluster_config.def").read_text())


def key(name, value, nodes=1, beside=None):
    """Register a probe for key @name. Both runs use @nodes nodes and the extra settings @beside."""

    def note(probe):
        PROBES[name] = (value, nodes, beside or {}, probe)
        return probe

    return note


def typed(cluster, *words, lines=""):
    done = cluster.type(*words, "--json", lines=lines)
    if done.returncode != 0:
        raise harness.ClusterError(f"{words}: {done.stderr}")
    return json.loads(done.stdout)


def append(cluster, kib=1, times=1):
    """Append records with the same key and return the last receipt."""
    return [typed(cluster, "produce", "--key=k", "t", lines=("x" * KIB + "\n") * kib) for _ in range(times)][-1]


def begin(cluster, kib=1, times=1):
    """Start the cluster, create topic "t", append to it, and return node 1."""
    cluster.start()
    typed(cluster, "topic", "create", "t")
    append(cluster, kib, times)
    return cluster.nodes[1]


def partition(cluster):
    return typed(cluster, "topic", "describe", "t")["partitions"][0]


def says(pattern):
    def probe(cluster):
        cluster.launch()
        return lambda: re.search(pattern, cluster.nodes[1].log.read_text())

    return probe


def has_files(pattern, count=1, kib=1, times=1):
    def probe(cluster):
        node = begin(cluster, kib, times)
        return lambda: len(list(node.directory.glob(pattern))) >= count

    return probe


def listens(name):
    port = harness.Port()

    def answers():
        with socket.socket() as probe:
            return probe.connect_ex((harness.HOST, port.number)) == 0

    key(name, str(port))(lambda cluster: cluster.launch() or answers)


# -- Node, network, log --

key("node.node_id", 7, beside={"node.cluster_nodes": []})(lambda cluster: begin(cluster) and (lambda: partition(cluster)["leader"] == 7))
key("node.data_dir", "elsewhere")(has_files("elsewhere/t-0"))
key("node.cluster_nodes", [], nodes=2)(says("cluster 'pyralog' of 1 node\\b"))
key("node.cluster_name", lambda node: f"of{node.number}", nodes=2)(says("of2"))
listens("network.peer_address")
listens("network.client_address")
listens("network.kafka_address")
listens("network.http_address")
key("network.allow_insecure", True, beside={"network.http_address": lambda node: f"0.0.0.0:{node.http.number}"})(says("node_started"))
# test_tls.py tests what these keys do. Each of them alone is an incomplete configuration.
key("tls.cert_file", "a.pem")(says("tls.key_file"))
key("tls.key_file", "a.pem")(says("tls.cert_file"))
key("tls.ca_file", "a.pem")(says("tls.cert_file"))
key("tls.require_client_cert", True)(says("tls.cert_file"))
key("limits.memory", "1000000GiB")(says("pyralog: serve: .*memory"))
key("log.format", "json")(says('"node_started"'))
key("log.file", "own.log")(has_files("own.log"))
key("log.audit_file", "audit.log")(has_files("audit.log"))
key("auth.admin_password_file", "missing.txt", beside={"auth.enabled": True})(says("missing.txt"))
# test_listeners.py tests what these keys do.
OAUTH = {"auth.enabled": True, "auth.oauth.issuer": "issuer", "auth.oauth.audience": "pyralog", "auth.oauth.jwks_url": "keys.json"}
key("network.kafka_listeners", [{"name": "outside", "address": "127.0.0.1:0"}])(says("listener_started"))
key("auth.oauth.jwks_url", "keys.json")(says("auth.oauth.issuer"))
key("auth.oauth.issuer", "issuer")(says("auth.oauth.audience"))
key("auth.oauth.audience", "pyralog")(says("auth.oauth.issuer"))
# test_schemas.py tests what these keys do.
REGISTRY = {"schemas.registry_url": "https://127.0.0.1:1"}
key("schemas.registry_url", "registry:8081")(says("schemas.registry_url"))
key("schemas.registry_login_file", "missing.txt", beside=REGISTRY)(says("missing.txt"))
key("schemas.registry_ca_file", "missing.pem", beside=REGISTRY)(says("missing.pem"))
key("auth.oauth.ca_file", "missing.pem", beside=OAUTH | {"auth.oauth.jwks_url": "https://127.0.0.1:1/"})(says("missing.pem"))
OAUTH |= {
    "network.kafka_address": "off",
    "network.kafka_listeners": lambda node: [{"name": "a", "address": node.kafka_address, "mechanisms": "OAUTHBEARER"}],
}


def uploads(cluster):
    """Probe whether records are uploaded that arrive after the first manifest."""
    bucket = cluster.nodes[1].directory / "bucket"
    bucket.mkdir()
    cluster.start()
    typed(cluster, "topic", "create", "--config=remote.storage.enable=true", "t")
    harness.wait_for("a manifest", lambda: list(bucket.glob("topics/*/*/m")))
    append(cluster, 16)
    return lambda: list(bucket.glob("topics/*/*/d"))


# test_object_store.py tests the first three keys further.
key("storage.remote.url", "ftp://host")(says("s3://BUCKET"))
key("storage.remote.endpoint", "host", beside={"storage.remote.url": "s3://bucket"})(says("expected an endpoint"))
key("storage.remote.region", "a/b", beside={"storage.remote.url": "s3://bucket"})(says("expected a region"))
key("storage.remote.object_bytes", 4 * KIB, beside={"storage.remote.url": "bucket"})(uploads)
key("storage.remote.upload_interval_ms", 10, beside={"storage.remote.url": "bucket"})(uploads)


def token_lasts(ms_max, **claims):
    def probe(cluster):
        node = cluster.nodes[1]
        signer = oauth.Key(node.directory, "key")
        (node.directory / "keys.json").write_text(json.dumps({"keys": [signer.public]}))

        def lasts():
            with contextlib.suppress(OSError), test_listeners.Client(node.kafka) as client:
                return client.bearer(signer.token(**claims)) <= ms_max

        return cluster.launch() or lasts

    return probe


key("auth.oauth.user_claim", "email", beside=OAUTH)(token_lasts(3_600_000, sub=None, email="ann@example.com"))
key("auth.reauthenticate_ms", 5000, beside=OAUTH)(token_lasts(5000))


@key("auth.enabled", True)
def asks_for_a_login(cluster):
    return cluster.launch() or (lambda: "requires a login" in cluster.type("topic", "list", "--timeout=1s").stderr)


@key("auth.super_users", "root", beside={"auth.enabled": True, "auth.admin_password_file": "admin.txt"})
def denies_admin(cluster):
    secret = cluster.nodes[1].directory / "admin.txt"
    secret.touch(0o600)
    secret.write_text(test_auth.password_of("admin"))

    def is_denied():
        with contextlib.suppress(OSError, wire.WireError), cluster.connect(1) as client:
            test_auth.scram(lambda text: client.call("LOGIN", mechanism="SCRAM-SHA-256", message=text)[0]["reply"], "admin")
            client.ask("ACCESS_LIST")
        return "access_denied" in cluster.nodes[1].log.read_text()

    return cluster.launch() or is_denied


@key("log.level", "debug")
def logs_clients(cluster):
    node = begin(cluster)
    return lambda: "client_connected" in node.log.read_text()


@key("tracing.slow_request_ms", 1, beside={"tracing.slow_request_ms": 0, "storage.backend": "posix"})
def logs_slow_requests(cluster):
    preload.give(cluster.nodes[1], preload.DELAYED)
    (cluster.nodes[1].directory / "delay").write_text("5 1")
    begin(cluster)
    return lambda: typed(cluster, "slow")["latest"]


def exports(name, value, beside, count=1):
    """Register a probe that passes once @count fetches of one burst have been exported."""
    sinks = collections.defaultdict(collector.Collector)  # One for each cluster.

    def url(node):
        return sinks[node.directory].url

    def probe(cluster):
        sink = sinks[begin(cluster).directory]
        cluster.closing.callback(sink.close)
        log = clients.find_partition(cluster, "t", 0)["log"]
        with cluster.connect(1) as client:
            for _ in range(count):
                client.send("FETCH", log=log, bytes_max=1)
            for _ in range(count):
                client.response()
        return lambda: sum(span["name"] == "fetch" for span in sink.spans()) >= count

    key(name, value or url, beside={"tracing.otlp_url": url, "tracing.slow_request_ms": 0, "tracing.sample_one_in": 1, **beside})(probe)


exports("tracing.otlp_url", None, {"tracing.otlp_url": ""})
exports("tracing.sample_one_in", 1, {"tracing.sample_one_in": 0})
exports("tracing.traces_per_s", 10000, {"tracing.traces_per_s": 1}, count=100)

PROFILING = {"profiling.directory": "profiles", "profiling.interval_ms": 1000}


def saves_profiles(holds=bool, prepare=lambda node: None):
    def probe(cluster):
        node = cluster.nodes[1]
        prepare(node)
        cluster.start()
        return lambda: holds(sorted(node.directory.glob("profiles/cpu-node1-*")))

    return probe


def plant_old_profile(node):
    path = node.directory / "profiles" / "cpu-node1-19990101T000000.000Z.pb.gz"
    path.parent.mkdir(parents=True)
    path.touch()
    os.utime(path, (time.time() - 7200,) * 2)


def uploads_profiles():
    sinks = collections.defaultdict(lambda: collector.Collector("application/octet-stream"))

    def probe(cluster):
        cluster.start()
        sink = sinks[cluster.nodes[1].directory]
        cluster.closing.callback(sink.close)
        return lambda: sink.bodies

    key("profiling.url", lambda node: sinks[node.directory].url, beside=PROFILING)(probe)


uploads_profiles()
key("profiling.directory", "profiles", beside={"profiling.interval_ms": 1000})(saves_profiles())
key("profiling.interval_ms", 1000, beside={**PROFILING, "profiling.interval_ms": 3600000})(saves_profiles())
# A pprof message ends with its period, here 10^9 ns.
key("profiling.hz", 1, beside=PROFILING)(
    saves_profiles(lambda paths: paths and gzip.decompress(paths[0].read_bytes()).endswith(b"\x60\x80\x94\xeb\xdc\x03"))
)
key("profiling.retention_ms", 3600000, beside=PROFILING)(
    saves_profiles(lambda paths: paths and "-19990101T" not in paths[0].name, plant_old_profile)
)


@key("profiling.overhead_max_ppm", 1, beside={**PROFILING, "profiling.hz": 1000, "profiling.overhead_max_ppm": 0})
def lowers_the_sampling_rate(cluster):
    def rate():
        with urllib.request.urlopen(f"http://{cluster.nodes[1].http}/metrics", timeout=SECONDS_MAX) as response:
            return int(re.search(rb"(?m)^pyralog_profiling_hertz (\d+)", response.read())[1])

    cluster.start()
    typed(cluster, "topic", "create", "--compression-type=gzip", "t")  # This gives the node work to sample.
    lines = os.urandom(256 * KIB).hex("\n", 500)
    return lambda: typed(cluster, "produce", "t", lines=lines) and 0 < rate() < 1000


@key("storage.pin_shards", True, beside={"storage.shards": 2})
def pins_only_the_shards(cluster):
    node, allowed = begin(cluster), os.sched_getaffinity(0)
    pinned = {f"pyr-shard-{shard}\n": {sorted(allowed)[-1 - shard % len(allowed)]} for shard in range(2)}

    def expected(task):
        name = (task / "comm").read_text()
        if name.startswith("iou-wrk-"):  # The name ends with the ID of the thread that the worker serves.
            return allowed - os.sched_getaffinity(int(name[8:])) or allowed
        return pinned.get(name, allowed)

    def is_pinned():
        with contextlib.suppress(OSError):  # A thread has just ended.
            return "shard_pinned" in node.log.read_text() and all(
                os.sched_getaffinity(int(task.name)) == expected(task) for task in Path(f"/proc/{node.process.pid}/task").iterdir()
            )

    return is_pinned


@key("node.prefer_configured_addresses", True, nodes=3)
def ignores_a_wrong_address(cluster):
    cluster.start()
    unused = harness.Port()
    cluster.closing.callback(unused.holder.close)
    cluster.kill(3)
    typed(cluster, "cluster", "set-address", "3", str(unused))
    harness.wait_for("the address is saved", lambda: all((cluster.nodes[one].data / "pyralog.peers").exists() for one in (1, 2)))
    position = len(cluster.nodes[1].log.read_text())
    cluster.launch(3)
    return lambda: f"peer_connected peer=3 address={cluster.nodes[3].peer}" in cluster.nodes[1].log.read_text()[position:]


@key("node.rack", lambda node: "left" if node.number < 4 else "right", nodes=4)
def spreads_over_racks(cluster):
    cluster.start()
    typed(cluster, "topic", "create", "--partitions=8", "--replicas=2", "t")
    return lambda: all(4 in [one["node"] for one in row["replicas"]] for row in typed(cluster, "topic", "describe", "t")["partitions"])


@key("network.http_allowed_hosts", "other.example, console.example")
def serves_another_name(cluster):
    port = begin(cluster).http.number

    def is_served():
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=SECONDS_MAX)) as connection:
            connection.request("GET", "/status", headers={"Host": "console.example:80"})
            return connection.getresponse().status == 200

    return is_served


@key("network.advertised_address", lambda node: f"localhost:{node.client.number}")
def is_known_by_name(cluster):
    begin(cluster)
    return lambda: typed(cluster, "cluster", "status")["nodes"][0]["address"].startswith("localhost")


def kafka_metadata(cluster, *words):
    """Return what kcat prints about the cluster."""
    return subprocess.run(
        ["kcat", "-b", cluster.kafka_bootstrap, "-L", *words], capture_output=True, text=True, timeout=SECONDS_MAX, check=False
    ).stdout


@key("network.kafka_advertised_address", lambda node: f"localhost:{node.kafka.number}")
def is_known_to_kafka_clients_by_name(cluster):
    return cluster.start() or (lambda: "broker 1 at localhost" in kafka_metadata(cluster))


@key("kafka.auto_create_topics", True, beside={"kafka.auto_create_topics": False})
def creates_topics(cluster):
    return cluster.start() or (lambda: "partition 0" in kafka_metadata(cluster, "-t", "new"))


@key("kafka.default_partitions", 3)
def creates_more_partitions(cluster):
    return cluster.start() or (lambda: "with 3 partitions" in kafka_metadata(cluster, "-t", "new"))


def kafka_call(cluster, api, **fields):
    with kafka_raw.Connection(cluster.nodes[1].kafka_address) as kafka:
        return kafka.call(api, **fields)


@key("kafka.delete_topics", False)
def keeps_topics(cluster):
    begin(cluster)
    return lambda: kafka_call(cluster, "delete_topics", topics=[{"name": "t"}], timeout_ms=5000)["responses"][0]["error_code"] == 73


@key("kafka.fetch_bytes_max", 2 * KIB)
def limits_fetches(cluster):
    begin(cluster, times=4)
    topics = [{"topic": "t", "partitions": [{"partition": 0, "current_leader_epoch": -1, "partition_max_bytes": MIB}]}]
    return lambda: (
        KIB
        < len(
            kafka_call(cluster, "fetch", version=11, replica_id=-1, max_bytes=MIB, session_epoch=-1, topics=topics)["responses"][0][
                "partitions"
            ][0]["records"]
        )
        <= 2 * KIB
    )


@key("transactions.timeout_max_ms", 1000)
def limits_transactions(cluster):
    def is_refused():
        kafka_call(cluster, "find_coordinator", key_type=1, coordinator_keys=["id"])
        response = kafka_call(
            cluster, "init_producer_id", transactional_id="id", transaction_timeout_ms=1001, producer_id=-1, producer_epoch=-1
        )
        return response["error_code"] == 50

    return cluster.start() or is_refused


@key("replication.balance_leaders", True, nodes=3, beside={"replication.balance_leaders": False})
def returns_leaders(cluster):
    begin(cluster)
    preferred = partition(cluster)["replicas"][0]["node"]
    harness.wait_for("another node leads", lambda: cluster.type("cluster", "transfer", "t-0", f"--to={preferred % 3 + 1}").returncode == 0)
    return lambda: partition(cluster)["leader"] == preferred


@key("groups.share_sessions_max", 1, beside={"storage.shards": 1})
def limits_share_sessions(cluster):
    def refuses_the_second():
        with kafka_raw.Connection(cluster.kafka_bootstrap) as one, kafka_raw.Connection(cluster.kafka_bootstrap) as other:
            return [
                kafka.call("share_fetch", group_id="g", member_id=member * 22)["error_code"] for kafka, member in ((one, "A"), (other, "Q"))
            ] == [0, 133]

    return cluster.start() or refuses_the_second


def group_default(name, value=7000):
    def has_value(cluster):
        with kafka_raw.Connection(cluster.kafka_bootstrap) as kafka:
            response = kafka.call("describe_configs", resources=[{"resource_type": 32, "resource_name": "g", "configuration_keys": [name]}])
        return [one["value"] for one in response["results"][0]["configs"]] == [str(value)]

    return lambda cluster: cluster.start() or (lambda: has_value(cluster))


for kind in "consumer", "share":
    key(f"groups.{kind}_session_ms", 7000)(group_default(f"{kind}.session.timeout.ms"))
    key(f"groups.{kind}_heartbeat_ms", 7000)(group_default(f"{kind}.heartbeat.interval.ms"))
key("groups.share_lock_ms", 7000)(group_default("share.record.lock.duration.ms"))
key("groups.share_deliveries_max", 7)(group_default("share.delivery.count.limit", 7))


def refuses_group_setting(name):
    resource = {"resource_type": 32, "resource_name": "g", "configs": [{"name": name, "value": "7000"}]}
    return lambda cluster: (
        cluster.start()
        or (lambda: kafka_call(cluster, "incremental_alter_configs", resources=[resource])["responses"][0]["error_code"] == 40)
    )


def join_group(cluster, kind, member):
    """Let @member join the group g with the protocol @kind, and return the error code."""
    kafka_call(cluster, "find_coordinator", coordinator_keys=["g"])
    if kind == "classic":
        return kafka_call(
            cluster,
            "join_group",
            group_id="g",
            group_instance_id=member,
            session_timeout_ms=7000,
            rebalance_timeout_ms=4000,
            protocol_type="consumer",
            protocols=[{"name": "range", "metadata": bytes(10)}],
        )["error_code"]
    return kafka_call(
        cluster,
        f"{kind}_group_heartbeat",
        group_id="g",
        member_id=member,
        rebalance_timeout_ms=7000,
        subscribed_topic_names=["t"],
        topic_partitions=[],
    )["error_code"]


def joins_give(errors, *kinds):
    return lambda cluster: cluster.start() or (lambda: [join_group(cluster, kind, str(at)) for at, kind in enumerate(kinds)] == errors)


def delays_the_second_assignment(kind):
    def joins_at_the_same_epoch(cluster):
        group = f"g{time.monotonic_ns()}"
        kafka_call(cluster, "find_coordinator", coordinator_keys=[group])
        first, second = (
            kafka_call(
                cluster,
                f"{kind}_group_heartbeat",
                group_id=group,
                member_id=member,
                rebalance_timeout_ms=7000,
                subscribed_topic_names=["t"],
                topic_partitions=[],
            )["member_epoch"]
            for member in "ab"
        )
        return first == second > 0

    return lambda cluster: cluster.start() or (lambda: joins_at_the_same_epoch(cluster))


for kind in "consumer", "share":
    key(f"groups.{kind}_assignment_ms", 600000)(delays_the_second_assignment(kind))
    key(f"groups.{kind}_session_ms_min", 8000)(refuses_group_setting(f"{kind}.session.timeout.ms"))
    key(f"groups.{kind}_heartbeat_ms_min", 8000)(refuses_group_setting(f"{kind}.heartbeat.interval.ms"))
key("groups.share_members_max", 1)(joins_give([0, 81], "share", "share"))
key("groups.classic_session_ms_min", 8000)(joins_give([26], "classic"))
key("groups.classic_session_ms_max", 6000)(joins_give([26], "classic"))
key("groups.migration_policy", "downgrade")(joins_give([0, 69], "classic", "consumer"))


@key("groups.protocols", "classic,share")
def refuses_and_hides_consumer_groups(cluster):
    def described():
        resource = {"resource_type": 4, "resource_name": "1", "configuration_keys": ["group.coordinator.rebalance.protocols"]}
        return kafka_call(cluster, "describe_configs", resources=[resource])["results"][0]["configs"][0]["value"]

    is_refused = joins_give([35, 0], "consumer", "share")(cluster)
    return lambda: is_refused() and described() == "classic,share"


@key("groups.offsets_retention_minutes", 60)
def reports_the_offsets_retention(cluster):
    """The effect takes at least a minute, so test_cluster_clock.c checks it in the simulator."""
    cluster.start()
    resource = {"resource_type": 4, "resource_name": "1", "configuration_keys": ["offsets.retention.minutes"]}
    return lambda: kafka_call(cluster, "describe_configs", resources=[resource])["results"][0]["configs"][0]["value"] == "60"


@key("groups.classic_delay_ms", 3000)
def delays_the_first_rebalance(cluster):
    def is_delayed():
        begun = time.monotonic()
        return join_group(cluster, "classic", "first") == 0 and time.monotonic() - begun > 2.9

    cluster.start()
    kafka_call(cluster, "find_coordinator", coordinator_keys=["g"])
    return is_delayed


@key("network.backend", "socket")
def has_no_nng(cluster):
    tasks = Path(f"/proc/{begin(cluster).process.pid}/task")
    return lambda: not any("nng" in path.read_text() for path in tasks.glob("*/comm"))


@key("limits.connections", 16)
@key("limits.connections_per_address", 16)
def rejects_connections(cluster):
    def is_refused():
        with contextlib.suppress(OSError, wire.WireError), contextlib.ExitStack() as held:
            for _ in range(17):
                held.enter_context(cluster.connect(1)).ask("PING")
            return False
        return True

    return cluster.start() or is_refused


@key("limits.handshakes_per_address", 1, beside={"tls.ca_file": "ca.crt", "tls.cert_file": "own.crt", "tls.key_file": "own.key"})
def paces_handshakes(cluster):
    node = cluster.nodes[1]
    certificates.Authority(node.directory).issue("own")
    cluster.launch()
    harness.wait_for("the node has started", lambda: "node_started" in node.log.read_text())
    for _ in range(150):
        socket.create_connection((harness.HOST, node.client.number)).close()
    return lambda: "client_paced" in node.log.read_text()


# -- Storage --

key("storage.backend", "posix", beside={"storage.backend": "uring"})(says("backend=posix"))
key("storage.must_exist", True)(says("pyralog: serve: .*data"))
key("storage.wal.dir", "/proc/wal")(says("storage.wal.dir: .*/proc/wal"))  # test_wal_dir.py has usable directories.
key("storage.shards", 2, beside={"storage.shards": 1})(has_files("data/wal/*", 2))
key("topics.defaults.segment_bytes", 16 * KIB)(has_files("data/t-0/*.log", 3, kib=10, times=5))


@key("storage.segment_config.use_mmap", True, beside=SEGMENTS)
def maps_segments(cluster):
    node = begin(cluster)
    cluster.stop()  # A restart empties the write cache.
    cluster.start()
    maps = Path(f"/proc/{node.process.pid}/maps")
    return lambda: cluster.type("consume", "t").returncode == 0 and "/t-0/" in maps.read_text()


@key("storage.wal.files_max", 64)
def has_more_files(cluster):
    """Expect more files than BASE allows plus two preallocated. Keep appending, since checkpoints free files."""
    node = begin(cluster)
    most = BASE["storage.wal.files_max"] + 2
    return lambda: append(cluster, 8 * KIB) and any(len(list(shard.glob("*.wal"))) > most for shard in node.data.glob("wal/*"))


@key("storage.wal.bypass_bytes", 8 * KIB, beside={"storage.shards": 1})
def bypasses_the_wal(cluster):
    node = begin(cluster)

    def has_bypassed():
        append(cluster, 48, 8)
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http.number, timeout=SECONDS_MAX)) as connection:
            connection.request("GET", "/metrics")
            return re.search(rb"(?m)^\w*wal_bypassed_bytes_total\S* [1-9]", connection.getresponse().read()) is not None

    return has_bypassed


@key("storage.wal.file_bytes", 2 * MIB)
def has_larger_files(cluster):
    node = begin(cluster)  # WAL files start small and reach their full size under load.
    return lambda: append(cluster, 8 * KIB) and any(file.stat().st_size == 2 * MIB for file in node.data.glob("wal/*/*.wal"))


@key("storage.cache_config.enabled", False, beside=UNHURRIED)
@key("storage.cache_config.max_buffer_time_ms", 10, beside=UNHURRIED)
@key("storage.cache_config.max_size", 256 * KIB, beside={**UNHURRIED, "storage.shards": 1})
def writes_segments(cluster):
    node = begin(cluster, 30, 10)
    return lambda: any(b"x" * KIB in path.read_bytes() for path in node.data.glob("t-0/*.log"))


key("storage.reserve_bytes", 1 << 50)(says("disk_full"))
key("limits.disk", 64 * MIB, beside={"storage.reserve_bytes": 64 * MIB})(says("disk_full"))


@key("limits.disk_policy", "delete_oldest", beside={**SEGMENTS, "limits.disk": 64 * MIB, "storage.reserve_bytes": 32 * MIB})
def deletes_at_the_disk_limit(cluster):
    node = begin(cluster, 10, 5)
    return lambda: "disk_trimmed" in node.log.read_text()


@key("storage.delete_grace_ms", 1)
def forgets_deleted(cluster):
    node = begin(cluster)
    typed(cluster, "topic", "delete", "t")
    return lambda: not list(node.data.glob("t-0*"))


@key("storage.accept_clock_step", True, nodes=2, beside={**SEGMENTS, "topics.defaults.retention_ms": "24h"})
def accepts_clock_jump(cluster):
    node = begin(cluster, 10, 5)
    cluster.stop()
    preload.give(node, preload.CLOCK)
    cluster.start()
    return lambda: append(cluster) and partition(cluster)["start"] > 0


@key("storage.scrub.interval_ms", 100, nodes=3, beside=SEGMENTS)
@key("storage.scrub.bytes_per_s", MIB, nodes=3, beside={**SEGMENTS, "storage.scrub.interval_ms": 100, "storage.scrub.bytes_per_s": 0})
def repairs_unread_data(cluster):
    directory = begin(cluster, 10, 5).data / "t-0"
    harness.wait_for("segments", lambda: len(list(directory.glob("*.log"))) >= 4)
    path = min(directory.glob("*.log"))
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), b"damage", 2 * KIB)
    return lambda: b"damage" not in path.read_bytes()


@key("storage.accept_loss", True, beside={**SEGMENTS, "storage.scrub.interval_ms": 100})
def drops_damaged_records(cluster):
    node = begin(cluster, 10, 5)
    harness.wait_for("segments", lambda: len(list(node.data.glob("t-0/*.log"))) >= 4)
    cluster.stop()
    node.forget_wal()
    with open(min(node.data.glob("t-0/*.log")), "r+b") as file:
        os.pwrite(file.fileno(), b"damage", 2 * KIB)
    cluster.start()
    return lambda: "records_lost" in node.log.read_text()


# -- Replication --

key("replication.quorum.replication_factor", 1, nodes=2)(
    lambda cluster: begin(cluster) and (lambda: append(cluster)["replicas_in_memory"] == 1)
)
key(
    "replication.quorum.unclean_election",
    True,
    nodes=3,
    beside={"replication.quorum.replication_factor": 3, "replication.quorum.write_quorum": 1, "replication.quorum.read_quorum": 1},
)(says("may also lose"))


def without_a_follower(*words):
    def probe(cluster):
        begin(cluster)
        cluster.stop(partition(cluster)["leader"] % 3 + 1)
        return lambda: cluster.type(*words, "--timeout=3s", "t", lines="x\n").returncode != 0

    return probe


key("replication.quorum.write_quorum", 3, nodes=3)(without_a_follower("produce"))
key("replication.quorum.read_quorum", 3, nodes=3)(without_a_follower("consume", "--level=quorum"))


@key("replication.election_timeout_ms", 250, nodes=3, beside={"replication.election_timeout_ms": 30000})
def elects(cluster):
    cluster.launch()
    return lambda: cluster.type("topic", "create", "--timeout=1s", f"t{time.monotonic_ns()}").returncode == 0


@key("replication.silence_timeout_ms", 300, nodes=2, beside={"replication.silence_timeout_ms": 60000})
def suspects_a_frozen_peer(cluster):
    node = begin(cluster)
    cluster.pause(2)
    return lambda: not node.status()["peers"][0]["is_live"]


@key("replication.heartbeat_ms", 2, nodes=2, beside={"replication.silence_timeout_ms": 60000})
def sends_frequent_heartbeats(cluster):
    """An idle node skips heartbeats, but not while its last one is unanswered. So the probe freezes the other node."""

    def is_often():
        before = node.status()
        time.sleep(0.5)
        after = node.status()
        return after["bytes_sent"] - before["bytes_sent"] > 30 * len(after["shards"]) * (after["uptime_ms"] - before["uptime_ms"])

    node = begin(cluster)
    cluster.pause(2)
    return is_often


@key("replication.replace_after_ms", 500, nodes=4)
def replaces(cluster):
    begin(cluster)
    gone = partition(cluster)["replicas"][-1]["node"]
    cluster.stop(gone)
    return lambda: all((node.data / "t-0").exists() for node in cluster.nodes.values())


# -- Topics --


@key("storage.segment_config.sync_on_write", False)
@key("topics.defaults.sync", "batch")
def acks_before_fsync(cluster):
    begin(cluster)
    return lambda: append(cluster)["replicas_durable"] == 0


@key("topics.defaults.sync_interval_ms", 20, beside={"topics.defaults.sync": "batch", "topics.defaults.sync_interval_ms": 1})
def delays_sync(cluster):
    def seconds(client):
        """Return the time until an appended record becomes readable."""
        begun = time.monotonic()
        receipt, _ = client.ask(
            "PRODUCE", wire.batch_of([b"x"]), log=log, acks=clients.ACKS_ALL, token=-1, expected_end=-1, timeout_ms=10000
        )
        client.ask("FETCH", log=log, offset=receipt["offset"], bytes_max=KIB, level=clients.LEVELS["leader"])
        return time.monotonic() - begun

    def is_late():
        with cluster.connect(1) as client:
            return all(seconds(client) > 0.019 for _ in range(15))

    begin(cluster)
    log = clients.find_partition(cluster, "t", 0)["log"]
    return is_late


@key("topics.defaults.retention_ms", 100, beside=SEGMENTS)
@key("topics.defaults.retention_bytes", 32 * KIB, beside=SEGMENTS)
def deletes_old_records(cluster):
    begin(cluster, 10, 8)
    return lambda: append(cluster, 10) and partition(cluster)["start"] > 0


@key("topics.defaults.cleanup_policy", "compact", beside=SEGMENTS)
@key(
    "storage.compaction.bytes_per_s",
    0,
    beside={**SEGMENTS, "topics.defaults.cleanup_policy": "compact", "storage.compaction.bytes_per_s": KIB},
)
def compacts(cluster):
    def log_bytes():
        total = 0
        for path in directory.glob("*.log"):
            with contextlib.suppress(FileNotFoundError):  # Compaction replaces files.
                total += path.stat().st_size
        return total

    directory = begin(cluster, 10, 12).data / "t-0"
    # Segments are named after their first offset, so the last one shows that the records were flushed.
    return lambda: any(int(path.stem) > 100 for path in directory.glob("*.log")) and log_bytes() < 60 * KIB


def reaches_topic(setting, value):
    """Register a probe for a compaction setting. test/unit/partition/test_compaction.c tests what it does to a log."""

    @key(f"topics.defaults.{setting}", value)
    def probe(cluster):
        begin(cluster)
        return lambda: typed(cluster, "topic", "describe", "t")[setting] == value


for each in ("min_compaction_lag_ms", "max_compaction_lag_ms", "delete_retention_ms"):
    reaches_topic(each, 77)
reaches_topic("min_cleanable_dirty_ratio", 0.77)


def reaches_topic_config(name, setting, value):
    """Register a probe for a default whose effect test_kafka_admin.py tests."""

    @key(f"topics.defaults.{name}", value)
    def probe(cluster):
        begin(cluster)
        return lambda: f"{setting}={value} " in cluster.type("topic", "describe", "--settings", "t").stdout


reaches_topic_config("max_message_bytes", "max.message.bytes", 77777)
reaches_topic_config("message_timestamp_type", "message.timestamp.type", "LogAppendTime")
reaches_topic_config("min_insync_replicas", "min.insync.replicas", 2)


def deployment_file(node):
    path = node.directory / "deployment.json"
    path.write_text('{"deployment": {"topics": [{"name": "declared"}]}}')
    return str(path)


@key("node.deployment_file", deployment_file)
def declares_a_topic(cluster):
    cluster.start()
    return lambda: "declared" in cluster.type("topic", "list").stdout


@key("topics.defaults.compression_type", "gzip", beside=SEGMENTS)
def compresses(cluster):
    node = begin(cluster)
    return lambda: any(b"\x1f\x8b\x08" in path.read_bytes() for path in node.data.glob("t-0/*.log"))


@key("topics.defaults.segment_ms", 100)
def rolls(cluster):
    node = begin(cluster)
    return lambda: append(cluster) and len(list(node.data.glob("t-0/*.log"))) > 1


def seconds_until(probe, nodes, settings, seconds_max):
    """Return the seconds until the predicate of @probe became true, or None on timeout."""
    with harness.Cluster(nodes, {**BASE, **settings}, with_proxy=False) as cluster:
        predicate, begun = probe(cluster), time.monotonic()
        while not predicate():
            if time.monotonic() - begun > seconds_max:
                return None
            time.sleep(0.1)
        return time.monotonic() - begun


def after_config_set(probe, name, value):
    """Return a probe like @probe, which sets @name on the running cluster after it has started."""

    def wrapped(cluster):
        def start():
            harness.Cluster.start(cluster)
            given = value(cluster.nodes[1]) if callable(value) else value
            typed(cluster, "config", "set", f"{name}={str(given).lower() if isinstance(given, bool) else given}")
            harness.wait_for("the setting is applied", lambda: "setting_changed" in cluster.nodes[1].log.read_text())

        cluster.start = start
        return probe(cluster)

    return wrapped


def fault_of(name):
    value, nodes, beside, probe = PROBES[name]
    seconds = seconds_until(probe, nodes, {**beside, name: value}, SECONDS_MAX)
    if seconds is None:
        return "the setting had no effect"
    if name in CHANGEABLE and seconds_until(after_config_set(probe, name, value), nodes, beside, SECONDS_MAX) is None:
        return "pyralog config set had no effect"
    return "" if seconds_until(probe, nodes, beside, seconds) is None else "the probe also passes without the setting"


class Probes(unittest.TestCase):
    """Runs the probes of the keys in NAMES, several in parallel, since they mostly wait."""

    @classmethod
    def setUpClass(cls):
        with concurrent.futures.ThreadPoolExecutor(AT_ONCE) as pool:
            cls.faults = {name: pool.submit(fault_of, name) for name in cls.NAMES}


@harness.margin
class TimedKeys(Probes):
    """These probes measure a rate or a delay."""

    NAMES = ["groups.classic_delay_ms", "replication.heartbeat_ms", "topics.defaults.sync_interval_ms"]


class Keys(Probes):
    NAMES = [name for name in PROBES if name not in TimedKeys.NAMES]

    def test_all_are_there(self):
        """keys: every key has a probe"""
        table = (harness.ROOT / "src" / "config" / "keys.def").read_text()
        self.assertEqual(set(re.findall(r'^CONFIG_KEY\([^"]*"([^"]*)"', table, re.M)), set(PROBES))


def case_of(name):
    def test(self):
        self.assertEqual(self.faults[name].result(), "")

    test.__doc__ = f"keys: {name} changes what a node does"
    return test


for each in PROBES:
    setattr(TimedKeys if each in TimedKeys.NAMES else Keys, f"test_{each}", case_of(each))
