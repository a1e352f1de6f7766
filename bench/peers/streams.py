# SPDX-License-Identifier: Apache-2.0
"""Compare Pyralog with Redis Streams, NATS JetStream and RabbitMQ streams.

Each system runs alone as a single node (Pyralog also as three), with new files for each run. Client and server share the CPUs.
The first run installs the other systems from Debian 13 into build/peers/, which needs root, mmdebstrap (tools/setup.sh peers)
and network access.
"""
import contextlib
import os
import re
import shutil
import signal
import socket
import statistics
import subprocess
import time
from pathlib import Path

from cluster import nodes
from common import programs
from common.programs import ROOT, Failure, execute, log_progress, shorten

SUITE = "trixie"
PACKAGES = {"redis": "redis-server", "nats": "nats-server", "rabbit": "rabbitmq-server"}
READY_SECONDS_MAX = 120
READ = "sequential read"
CASES = ["1 producer", "64 producers", "8000 records in flight", READ]
MARK = "<!-- streams -->"

# Display name, system, durability setting, and what an acknowledgement guarantees.
SYSTEMS = [
    ("Pyralog, sync always", "pyralog", "always", "on stable storage"),
    ("Pyralog, three nodes, W = 2", "pyralog", "three", "on stable storage on two nodes"),
    ("Redis, appendfsync always", "redis", "always", "on stable storage"),
    ("NATS, sync_interval always", "nats", "always", "on stable storage"),
    ("Pyralog, sync batch, acks=1", "pyralog", "batch", "in memory"),
    ("Redis, appendfsync everysec", "redis", "everysec", "in memory"),
    ("NATS, default", "nats", "default", "in memory"),
    ("RabbitMQ stream", "rabbit", "default", "in memory"),
]


class Suite:
    """A Debian chroot that contains the other servers."""

    def __init__(self):
        self.root = ROOT / "build" / "peers" / SUITE
        if not self.root.exists():
            if os.getuid() != 0 or not shutil.which("mmdebstrap"):
                raise Failure("the other systems are not installed: run this once as root, after tools/setup.sh peers")
            log_progress(f"installing Debian {SUITE} into {self.root}: some minutes")
            part = self.root.with_suffix(".part")
            shutil.rmtree(part, ignore_errors=True)
            part.parent.mkdir(parents=True, exist_ok=True)
            execute(["mmdebstrap", "--variant=minbase", f"--include={','.join(PACKAGES.values())}", SUITE, part])
            part.rename(self.root)
        (self.root / "etc" / "hosts").write_text(f"127.0.0.1 localhost {socket.gethostname()}\n")

    def version(self, system):
        listed = execute(["chroot", self.root, "dpkg-query", "-W", "-f", "${Version}", PACKAGES[system]])
        return re.sub(r"^\d+:|[-+].*$", "", listed)

    def start(self, words, environment, log):
        """Run @words in the chroot, in a PID namespace so that its children exit with it."""
        return subprocess.Popen(
            ["unshare", "--mount", "--pid", "--fork", "--kill-child", f"--mount-proc={self.root}/proc", "chroot", self.root,
             "env", *(f"{key}={value}" for key, value in environment.items()), *words],
            stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, start_new_session=True)


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def command_of(system, setting, place, port):
    """Return the command and environment that start @system with its files in @place, inside the chroot."""
    directory = "/" + place.name
    if system == "redis":
        return ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", directory, "--appendonly", "yes", "--appendfsync",
                setting, "--save", "", "--auto-aof-rewrite-percentage", "0"], {}
    if system == "nats":
        sync = "sync_interval: always" if setting == "always" else ""
        (place / "nats.conf").write_text(f"listen: 127.0.0.1:{port}\n"
                                         f"jetstream {{ store_dir: \"{directory}\", max_mem: 1G, max_file: 40G\n{sync} }}\n")
        return ["nats-server", "-c", directory + "/nats.conf"], {}
    (place / "rabbitmq.conf").write_text(f"listeners.tcp.default = {free_port()}\nstream.listeners.tcp.1 = 127.0.0.1:{port}\n"
                                         "loopback_users.guest = true\n")
    (place / "plugins").write_text("[rabbitmq_stream].\n")
    return ["/usr/lib/rabbitmq/bin/rabbitmq-server"], {
        "HOME": directory, "RABBITMQ_BASE": directory, "RABBITMQ_MNESIA_BASE": directory + "/data", "RABBITMQ_LOG_BASE": directory,
        "RABBITMQ_CONFIG_FILE": directory + "/rabbitmq.conf", "RABBITMQ_ENABLED_PLUGINS_FILE": directory + "/plugins",
        "RABBITMQ_NODENAME": f"peer{port}@localhost", "RABBITMQ_DIST_PORT": str(free_port()), "ERL_EPMD_PORT": str(free_port()),
        "ERL_EPMD_ADDRESS": "127.0.0.1", "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}


def wait_for(port, process, log):
    end = time.monotonic() + READY_SECONDS_MAX
    while time.monotonic() < end and process.poll() is None:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
            return
        time.sleep(0.05)
    raise Failure(f"the server does not listen: {log.read_text(errors='replace')[-2000:]}")


@contextlib.contextmanager
def server(suite, system, setting):
    """Start a new instance of @system and yield the client's environment."""
    port, place = free_port(), suite.root / f"peer-{os.getpid()}"
    place.mkdir()
    process = None
    try:
        words, environment = command_of(system, setting, place, port)
        with open(place / "log", "w", encoding="utf-8") as log:
            process = suite.start(words, environment, log)
        wait_for(port, process, place / "log")
        yield {"PYRALOG_PEER": system, "PYRALOG_PEER_PORT": str(port)}
    finally:
        if process:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        shutil.rmtree(place, ignore_errors=True)


def run_once(suite, system, setting, case, options):
    """Run @case on a new server, and return the result."""
    if system != "pyralog":
        with server(suite, system, setting) as environment:
            return programs.run("peer_stream", case, options, environment)[0]
    count, sync = (3, "always") if setting == "three" else (1, setting)
    with nodes.up(count, options.dir, sync) as environment:
        if case == READ:
            return programs.run(programs.LOAD, nodes.READ_RECORDS, options, environment)[0]
        return programs.run("bench_node", {"8000 records in flight": "batches of 1000, 8 in flight"}.get(case, case), options, environment)[0]


def measure_table(suite, systems, case, options):
    """Return the Markdown table of @case. The systems alternate, so that noise affects them equally."""
    # Reads do not depend on the durability setting, so they use only one.
    results = {row: [] for row in systems if case != READ or row[3] == "in memory"}
    for number in range(options.runs):
        for (name, system, setting, _), runs in results.items():
            log_progress(f"{case}: {name}: run {number + 1} of {options.runs}")
            runs.append(run_once(suite, system, setting, case, options))
    rows = [f"### {case.capitalize()}", "", "| system | acknowledged when | records/s | p50 us | p99 us |", "|---|---|---|---|---|"]
    for (name, _, _, meaning), runs in results.items():
        values = [run["value"] for run in runs]
        rate = f"**{shorten(statistics.median(values))}** ({shorten(min(values))} to {shorten(max(values))})"
        if case == READ:
            rows.append(f"| {name} |  | {rate} |  |  |")
        else:
            p50, p99 = (shorten(statistics.median(run[key] for run in runs)) for key in ("p50", "p99"))
            rows.append(f"| {name} | {meaning} | {rate} | {p50} | {p99} |")
    return "\n".join(rows)


def compare(options):
    """Pyralog against Redis Streams, NATS JetStream and RabbitMQ streams."""
    programs.build(["peer_stream", "bench_node"])
    systems = [row for row in SYSTEMS if options.only.search(row[0])]
    others = sorted({row[1] for row in systems} - {"pyralog"})
    suite = Suite() if others else None
    versions = ["Pyralog " + execute(["git", "rev-parse", "--short=12", "HEAD"]).strip(),
                *(f"{PACKAGES[system]} {suite.version(system)}" for system in others)]
    heading = f"{', '.join(versions)}; medians of {options.runs} runs of {options.seconds or programs.SECONDS} s, with minimum and maximum."
    text = "\n\n".join([heading, *(measure_table(suite, systems, case, options) for case in CASES)])
    if options.page:
        before, _, after = Path(options.page).read_text(encoding="utf-8").split(MARK)
        Path(options.page).write_text(f"{before}{MARK}\n{text}\n{MARK}{after}", encoding="utf-8")
    return text


SCENARIOS = [compare]
