# SPDX-License-Identifier: Apache-2.0
"""Measure the cost of TLS, and what one abusive client does to the others, on three real nodes."""

import contextlib
import gzip
import json
import multiprocessing
import os
import re
import select
import socket
import ssl
import statistics
import subprocess
import threading
import time
from pathlib import Path

import harness
import wire

BULK = "--size=1000B --batch=100 --async=8"
VICTIM = "--topic=victim --rate=500 --async=16"
QUOTA = "--produce-bytes=2MiB --fetch-bytes=2MiB --requests=500"
BURSTS = {
    "bulk writes": f"{BULK} --threads=8 --count=200000",
    "large records": "--size=500KB --async=16 --threads=8 --count=400",
    "small writes": "--size=100B --async=256 --threads=8 --count=100000",
}
ABUSER_THREADS = 32


def load(cluster, user, words):
    """Return the command line of pyralog-load with the options @words."""
    return [
        harness.program().with_name("pyralog-load"),
        f"--cluster={cluster.nodes[1].client}",
        *words.split(),
        *(cluster.security.options(user) if cluster.security else []),
    ]


def report(cluster, words):
    path = cluster.directory / "report.json"
    subprocess.run(load(cluster, "victim", f"{words} --report={path}"), stdout=subprocess.DEVNULL, check=True)
    return json.loads(path.read_text())


@contextlib.contextmanager
def cluster_up(count, is_secure):
    """Start a cluster, and fill its WAL files once, because their creation takes disk bandwidth."""
    with harness.Cluster(
        count, {"storage.wal.files_max": 4, "storage.wal.file_bytes": 32 << 20}, with_proxy=False, is_secure=is_secure
    ) as cluster:
        cluster.start()
        if is_secure:
            cluster.security.add_users(cluster, "victim", "abuser")
        report(cluster, "--topic=filled --size=1000B --batch=10 --async=64 --count=130000")
        yield cluster


def elections(cluster):
    """Return how many elections the replicas of all nodes have started."""
    time.sleep(1.1)  # A shard publishes its counters once per second.
    pages = [node.get("/metrics", 30).read().decode() for node in cluster.nodes.values()]
    return sum(int(count) for page in pages for count in re.findall(r"^pyralog_elections_total\S* (\d+)", page, re.M))


def tls(options):
    """Row S1: bulk writes and reads with TLS and a login reach 0.75 times those in plaintext."""
    for count in (1, 3):
        with cluster_up(count, False) as plain, cluster_up(count, True) as secure:
            for mode, words in (("append", f"{BULK} --count=300000"), ("read", "--mode=read")):
                rates = [
                    [report(cluster, f"--topic=bulk{run} {words}")[mode]["records_per_second"] for cluster in (plain, secure)]
                    for run in range(options.runs)
                ]
                ratios = [with_tls / without for without, with_tls in rates]
                print(
                    f"{count} node(s), {mode}: {statistics.median(ratios):.2f} times plaintext ({min(ratios):.2f} to {max(ratios):.2f}), "
                    f"{statistics.median(rate[1] for rate in rates):,.0f} records/s"
                )


def connect(port, source):
    return socket.create_connection((harness.HOST, port.number), 60, (source, 0))


def client_hello(context):
    output = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), output, server_hostname=harness.HOST).do_handshake()
    return output.read()


class AbuserContext(ssl.SSLContext):
    """Computes no keys for a connection that the node has refused. A real abuser has its own machine, but this one would fill the
    nodes' cores with that work."""

    def wrap_socket(self, sock, *arguments, **options):
        if select.select([sock], [], [], 0.005)[0]:
            sock.close()
            raise ConnectionRefusedError
        return super().wrap_socket(sock, *arguments, **options)


def connection_abusers(cluster):
    """Return {name: function}. Each function makes one connection to the given node from the given address."""

    def new_context():
        context = AbuserContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cluster.security.native.ca)
        return context

    def log_in(password):
        def attempt(node, source):
            with wire.Client(str(node.client), 60, context=plain, source=source) as client:
                client.ask("LOGIN", mechanism="PLAIN", message=f"\0abuser\0{password or os.urandom(8).hex()}")

        return attempt

    def send_bomb(node, source):
        with wire.Client(str(node.client), 60, context=plain, source=source) as client:
            client.call("LOGIN", mechanism="PLAIN", message=f"\0abuser\0{harness.PASSWORD}")
            row = client.call("METADATA", topics=[{"name": "filled"}])[0]["topics"][0]["partitions"][0]
            while True:
                client.ask("PRODUCE", bomb, log=row["log"], acks=2, timeout_ms=5000, token=-1, expected_end=-1)

    def shake_hands(port, context):
        return lambda node, source: context.wrap_socket(connect(getattr(node, port), source), server_hostname=harness.HOST).close()

    def abort(port, bytes_awaited):
        def attempt(node, source):
            with connect(getattr(node, port), source) as connection:
                connection.sendall(hello)
                connection.recv(bytes_awaited)

        return attempt

    def flood_peer_port(node, source):
        """Open connections, and only then send all their ClientHellos."""
        with contextlib.ExitStack() as held:
            crowd = [held.enter_context(connect(node.peer, source)) for _ in range(10)]
            time.sleep(1)
            for connection in crowd:
                with contextlib.suppress(OSError):
                    connection.sendall(costly_hello)
            time.sleep(1)

    plain, costly, chained = new_context(), new_context(), new_context()
    plain.set_ecdh_curve("X25519")
    chained.set_ecdh_curve("X25519")
    costly.set_ecdh_curve("secp384r1")
    hello, costly_hello = client_hello(plain), client_hello(costly)
    bomb = wire.seal(gzip.compress(wire.encode_records([bytes(60 << 20)])), 1, int(time.time() * 1000), attributes=1)
    chain = cluster.directory / "chain.crt"
    chain.write_text(Path(cluster.security.native.cert).read_text() * 30)
    chained.load_cert_chain(chain, cluster.security.native.key)
    return {
        "wrong passwords": log_in(None),
        "logins": log_in(harness.PASSWORD),
        "compressed zeros": send_bomb,
        **{f"handshakes, {port} port": shake_hands(port, plain) for port in ("client", "kafka", "http", "peer")},
        "aborted handshakes": abort("client", 1),
        "aborted handshakes, without waiting": abort("client", 0),
        "ClientHellos at once, peer port": flood_peer_port,
        "handshakes with P-384": shake_hands("client", costly),
        "handshakes with 30 certificates": shake_hands("client", chained),
    }


def reconnect(cluster, attempt, source):
    def repeat(node):
        while True:
            with contextlib.suppress(OSError, wire.WireError):
                attempt(node, source)
            time.sleep(0.03)

    # A real abuser has its own machine, so this one gets only the time that the nodes and the victim leave.
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    for index in range(ABUSER_THREADS):
        threading.Thread(target=repeat, args=[cluster.nodes[index % len(cluster.nodes) + 1]]).start()


@contextlib.contextmanager
def abusing(cluster, abuser, source, is_paced):
    """Run pyralog-load with the options @abuser as a user with a quota, or repeat the function @abuser from the address
    @source. If the abuser @is_paced, wait until it has used up its burst of connections on every node."""
    is_load = isinstance(abuser, str)
    if is_load:
        process = subprocess.Popen(load(cluster, "abuser", f"{abuser} --duration=1h --timeout=10m"), stdout=subprocess.DEVNULL)
    else:
        process = multiprocessing.Process(target=reconnect, args=[cluster, abuser, source])
        process.start()
    try:
        for node in cluster.nodes.values() if is_paced else []:
            harness.wait_for(
                f"node {node.number} paces {source}",
                lambda node=node: re.search(rf"(client_paced|connection_refused) .*{source}:", node.log.read_text()),
            )
        time.sleep(3 if is_load else 2)  # Let the abuser use up the rest of its burst.
        yield
        if (process.poll() if is_load else process.exitcode) is not None:
            raise harness.ClusterError("the abusive client has ended")
    finally:
        process.kill()
        (process.wait if is_load else process.join)()


def abuse(options):
    """One abusive client raises the p99 latency of another by at most 2 times, and causes no election."""

    def p99():
        """Return the median of each second's p99, in ms, because one stall of the disk would dominate an overall p99."""
        seconds = report(cluster, f"{VICTIM} --duration={options.seconds or 5}s")["append"]["over_time"]
        return statistics.median(second["p99_ns"] / 1e6 for second in seconds)

    with cluster_up(3, True) as cluster:
        cluster.type("user", "quota", "abuser", *QUOTA.split()).check_returncode()
        p99()
        abusers = {
            "bulk writes": f"--topic=victim {BULK} --threads=4",
            "small writes": "--topic=victim --async=256 --threads=8",
            "random reads": "--topic=filled --mode=read --order=random --batch=1000 --threads=16",
            **connection_abusers(cluster),
        }
        for number, name in enumerate(filter(options.only.search, abusers)):
            source = f"127.0.1.{number + 1}"  # An abuser must not inherit the debt of the one before.
            is_paced = callable(abusers[name]) and name not in ("compressed zeros", "logins", "handshakes with 30 certificates")
            pairs, earlier = [], elections(cluster)
            for _ in range(options.runs):
                before = p99()
                with abusing(cluster, abusers[name], source, is_paced):
                    pairs.append((before, p99()))
            before, during = (statistics.median(column) for column in zip(*pairs))
            print(
                f"{name}: p99 {before:.1f} ms before and {during:.1f} ms meanwhile, {during / before:.2f} times; "
                f"{elections(cluster) - earlier} elections"
            )


def bursts(options):
    """Bursts of writes by a user without a quota cause no election, with or without TLS."""
    for is_secure in False, True:
        with cluster_up(3, is_secure) as cluster:
            cluster.type("topic", "create", "burst", "--partitions=6").check_returncode()
            report(cluster, "--topic=burst --count=100")
            for name in filter(options.only.search, BURSTS):
                earlier = elections(cluster)
                rates = [report(cluster, f"--topic=burst {BURSTS[name]}")["append"]["records_per_second"] for _ in range(options.runs)]
                print(
                    f"{name}, {'TLS' if is_secure else 'plaintext'}: {elections(cluster) - earlier} elections in {options.runs} bursts "
                    f"of {statistics.median(rates):,.0f} records/s"
                )


SCENARIOS = [tls, abuse, bursts]
