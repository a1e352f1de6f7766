# SPDX-License-Identifier: Apache-2.0
"""Runs a cluster of real processes on this machine and injects faults into it.

    with harness.Cluster(3) as cluster:
        cluster.start()                       each node has its own directory, configuration and log
        cluster.kill(2), cluster.launch(2)    kill -9 and restart
        cluster.network.set(1, 3, "stall")    network faults, see proxy.py

All files are in one temporary directory that is removed on close. Nodes die with the thread that launched them,
so a killed test leaves none behind. PYRALOG_BUILD selects the build directory.

A TCP port is reserved by binding the UDP port with the same number. Concurrent tests then avoid it even while its
node is down.
"""

import base64
import contextlib
import fcntl
import json
import os
import random
import re
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
import time
import unittest
import urllib.error
import urllib.request
from pathlib import Path

import certificates
import proxy
import wire
from control_group import ControlGroup
from health import Health

ROOT = Path(__file__).resolve().parent.parent.parent
HOST = "127.0.0.1"
PORTS = range(12000, 30000)  # Below the kernel's ephemeral port range.
READY_SECONDS_MAX = 120
STOP_SECONDS_MAX = 60
POLL_S = 0.02
POLL_S_MAX = 0.1  # Many conditions start a process, so a long wait polls less often.
LOG_TAIL_LINES = 30
PASSWORD = "a password for tests"
EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH = 0x8004587D, 2


def has_sqlite():
    """Return whether the build of program() supports SQL."""
    found = json.loads((program().parents[2] / "meson-info" / "intro-dependencies.json").read_text())
    return any(dependency["name"] == "sqlite3" for dependency in found)


def end_process(process):
    """Kill @process. In a coverage build, first let it exit, because only then does it write its counters."""
    if (program().parent / "pyralog.p" / "pyralog.c.gcno").exists():
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(10)
    process.kill()
    process.wait()


def program():
    """Return the path of pyralog in PYRALOG_BUILD or, by default, in the release build."""
    return Path(os.environ.get("PYRALOG_BUILD", ROOT / "build")).resolve() / "src" / "cli" / "pyralog"


def seed(fixed):
    """Return the seed that a randomized test should use. That is @fixed, unless PYRALOG_SEED asks for new seeds.

    tools/hunt.py repeats the cases that call this function.
    """
    offset = int(os.environ.get("PYRALOG_SEED", 0))
    print(f"# PYRALOG_SEED={offset}", flush=True)
    return fixed + offset


def nightly(target):
    """Mark a case or class that is too slow for CI. meson.build must list its module in has_nightly_cases or nightly_modules."""
    target.is_nightly = True
    return target


def margin(target):
    """Mark a case or class that checks a margin of time or memory. It then runs only in test_margins.py."""
    target.is_margin = True
    return target


@contextlib.contextmanager
def known_defect(title, symptom):
    """Expect an assertion of the block to fail with a message that matches @symptom, and then skip the case.

    @title names the work that will fix the defect, as docs/roadmap.md does. The case fails if the block passes.
    """
    if title not in (ROOT / "docs" / "roadmap.md").read_text():
        raise AssertionError(f"docs/roadmap.md does not list '{title}' among the known defects")
    try:
        yield
    except AssertionError as failure:
        if not re.search(symptom, str(failure)):
            raise
        raise unittest.SkipTest(f"known defect, see '{title}' in docs/roadmap.md") from None
    raise AssertionError("the known defect did not occur; remove known_defect() here, and its entry in docs/roadmap.md")


class ClusterError(Exception):
    """The cluster misbehaved. The message may include the end of the affected node's log."""


def wait_for(what, condition, seconds_max=READY_SECONDS_MAX):
    """Poll @condition until it returns a true value, and return that. Raises ClusterError on timeout."""
    end, pause_s = time.monotonic() + seconds_max, POLL_S
    while not (found := condition()):
        if time.monotonic() > end:
            raise ClusterError(f"timed out after {seconds_max} s waiting for: {what}")
        time.sleep(pause_s)
        pause_s = min(1.05 * pause_s, POLL_S_MAX)
    return found


def freeze(pid):
    """Stop the process @pid with SIGSTOP, and wait until it has stopped or ended.

    The signal takes effect only when one thread gets to run it. On a busy machine, the others can answer requests until then.
    """

    def has_stopped():
        try:
            return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] in "TtZ"
        except (FileNotFoundError, ProcessLookupError):
            return True

    os.kill(pid, signal.SIGSTOP)
    wait_for(f"process {pid} stops", has_stopped)


class Port:
    """Reserves a random port, or port @number. Raises OSError if @number is in use."""

    def __init__(self, number=None):
        rng = random.SystemRandom()
        while True:
            self.number, self.holder = number or rng.choice(PORTS), socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            try:
                self.holder.bind((HOST, self.number))
                with socket.socket() as probe:
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    probe.bind((HOST, self.number))
                return
            except OSError:
                self.holder.close()
                if number:
                    raise

    def __str__(self):
        return f"{HOST}:{self.number}"


class Disk:
    """A small loop-mounted file system that can be filled and stalled. Requires root."""

    def __init__(self, directory, size_bytes):
        self.image, self.place = directory.with_suffix(".image"), directory
        directory.mkdir()
        with open(self.image, "wb") as file:
            file.truncate(size_bytes)
        subprocess.run(["mkfs.ext4", "-q", "-F", self.image], check=True, capture_output=True)
        self.mount()

    def mount(self):
        subprocess.run(["mount", "-o", "loop,discard", self.image, self.place], check=True, capture_output=True)

    def fill(self):
        """Use up all free space."""
        with contextlib.suppress(OSError), open(self.place / "ballast", "ab", buffering=0) as file:
            for size in (1 << 20, 4096, 1):
                with contextlib.suppress(OSError):
                    while True:
                        file.write(bytes(size))

    def free(self):
        (self.place / "ballast").unlink(missing_ok=True)

    def stall(self, seconds):
        """Block all writes for @seconds."""
        if not self.place.is_mount():  # Never freeze the host's own file system.
            raise ClusterError(f"{self.place} is not a mount point")
        # A separate process freezes and thaws, so that the thaw happens even if this process is killed.
        script = 'fsfreeze --freeze "$0" && sleep "$1"; fsfreeze --unfreeze "$0"'
        if subprocess.Popen(["sh", "-c", script, self.place, f"{seconds:.3f}"], start_new_session=True).wait() != 0:
            raise ClusterError(f"{self.place} could not be frozen and thawed")

    def cut_power(self):
        """Discard the writes that have not reached the device, and mount the file system again. Kill its node first."""
        if not self.place.is_mount():  # Never shut down the host's own file system.
            raise ClusterError(f"{self.place} is not a mount point")
        descriptor = os.open(self.place, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        finally:
            os.close(descriptor)
        # io_uring closes the files of a dead process in the background.
        wait_for(
            f"{self.place} is unmounted", lambda: subprocess.run(["umount", self.place], capture_output=True, check=False).returncode == 0
        )
        self.mount()

    def close(self):
        subprocess.run(["umount", "--lazy", self.place], check=False)


class Security:
    """TLS and authentication for a cluster. Commands run as admin. Other clients are ordinary users, whose ACLs allow everything."""

    def __init__(self, directory):
        self.authority, self.password_file = certificates.Authority(directory), directory / "password"
        self.password_file.touch(0o600)
        self.password_file.write_text(PASSWORD)
        self.native = self.authority.issue("native")
        self.context = self.native.context()
        self.kafka_settings = {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self.native.ca,
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "kafka",
            "sasl.password": PASSWORD,
        }

    def settings(self, node):
        return self.authority.issue(f"node{node.number}", node=node.number).settings() | {
            "auth.enabled": True,
            "auth.admin_password_file": str(self.password_file),
        }

    def options(self, user="admin"):
        """Return the options with which pyralog and pyralog-load log in as @user."""
        return [f"--tls-ca={self.native.ca}", f"--user={user}", f"--password-file={self.password_file}"]

    def add_users(self, cluster, *users):
        commands = [["user", "create", user, f"--new-password-file={self.password_file}"] for user in users]
        commands.append(["acl", "add", "CN=native,O=test", *users, "--operation=all", "--topic=*", "--group=*", "--cluster"])
        for command in commands:
            if (done := cluster.type(*command)).returncode != 0:
                raise ClusterError(f"{command}: {done.stderr}")


class Node:
    """One node's ports, files and process."""

    def __init__(self, number, directory, security=None):
        self.number, self.directory, self.security = number, directory, security
        self.data, self.log, self.config = directory / "data", directory / "log", directory / "node.json"
        self.peer, self.client, self.http, self.kafka = Port(), Port(), Port(), Port()
        self.kafka_address = str(self.kafka)
        self.environment = dict(os.environ)
        self.process, self.log_position = None, 0  # Log file position at the last launch.
        self.control_group = None
        self.program = None  # Another version to run instead of this build.
        self.crashes_ns = []  # Times at which the node was killed.

    def forget_wal(self):
        """Remove the WAL's copies of old records, as later writes would. The node must have stopped cleanly."""
        for path in self.data.glob("wal/*/*.wal"):
            path.unlink()

    def configure(self, peers, settings):
        """Write the configuration file. @peers is {number: address}. A setting may be a function of the node."""
        config = {
            "node": {
                "node_id": self.number,
                "data_dir": str(self.data),
                "cluster_nodes": [{"id": number, "address": str(address)} for number, address in peers.items()],
            },
            "network": {
                "peer_address": str(self.peer),
                "client_address": str(self.client),
                "http_address": str(self.http),
                "kafka_address": self.kafka_address,
            },
        }
        for key, value in (settings | (self.security.settings(self) if self.security else {})).items():
            *sections, last = key.split(".")
            place = config
            for section in sections:
                place = place.setdefault(section, {})
            place[last] = value(self) if callable(value) else value
        self.config.write_text(json.dumps(config, indent=4))

    def log_tail(self):
        """Return the last lines of the node's log."""
        lines = self.log.read_text(errors="replace").splitlines() if self.log.exists() else []
        return "\n".join(f"    node {self.number}: {line}" for line in lines[-LOG_TAIL_LINES:])

    def blocking_calls(self):
        """Return the log lines that report a blocking file call on a shard's thread."""
        lines = self.log.read_text(errors="replace").splitlines() if self.log.is_file() else []
        return [line for line in lines if "shard_blocked" in line]

    def launch(self, other_program=None):
        words = [other_program or self.program or program(), "serve", "--config", self.config]
        if self.control_group:
            words = [*self.control_group.prefix(), *words]
        if shutil.which("setpriv"):
            words = ["setpriv", "--pdeathsig", "KILL", *words]
        with open(self.log, "ab") as log:
            log.write(f"-- launched at {time.monotonic():.3f}\n".encode())
            log.flush()
            self.log_position = log.tell()
            self.process = subprocess.Popen(
                words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory, env=self.environment
            )

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def must_run(self):
        if not self.is_running():
            status = self.process.returncode if self.process else "none"
            raise ClusterError(f"node {self.number} exited with status {status}\n{self.log_tail()}")

    def get(self, path, timeout_s):
        """Send an HTTP request, and return the response."""
        if not self.security:
            return urllib.request.urlopen(f"http://{self.http}{path}", timeout=timeout_s)
        login = {"Authorization": "Basic " + base64.b64encode(f"admin:{PASSWORD}".encode()).decode()}
        return urllib.request.urlopen(
            urllib.request.Request(f"https://{self.http}{path}", headers=login), timeout=timeout_s, context=self.security.context
        )

    def is_ready(self):
        """Return whether /ready succeeds. Raises ClusterError if the process has exited."""
        self.must_run()
        try:
            with self.get("/ready", 5) as response:
                return response.status == 200
        except (OSError, urllib.error.URLError, ValueError):
            return False

    def status(self):
        """Return the node's parsed /status response."""
        with self.get("/status", READY_SECONDS_MAX) as response:
            return json.load(response)

    def signal(self, number):
        self.process.send_signal(number)

    def kill(self):
        """Kill the process, if any, with SIGKILL and wait for it."""
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None
            self.crashes_ns.append(time.monotonic_ns())

    def stop(self):
        """Send SIGTERM and check that the process exits cleanly."""
        self.must_run()
        self.process.terminate()
        try:
            status = self.process.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            raise ClusterError(f"node {self.number} does not stop within {STOP_SECONDS_MAX} s\n{self.log_tail()}") from None
        was_running = self.log.stat().st_size > self.log_position  # Before its first log line, it may have no signal handler.
        if status != 0 and (was_running or status != -signal.SIGTERM):
            raise ClusterError(f"node {self.number} stopped with status {status}\n{self.log_tail()}")
        self.process = None


class Cluster:
    """A cluster of @count nodes, not yet launched. @settings are configuration keys for all nodes.

    With @memory_bytes, each node runs in a control group of that size. If none can be created, it gets limits.memory instead.
    """

    def __init__(self, count, settings=None, disks=None, with_proxy=True, keep=None, is_secure=False, memory_bytes=None):
        self.closing = contextlib.ExitStack()
        if keep:
            self.directory = Path(keep)
            self.directory.mkdir(parents=True)
        else:
            self.directory = Path(self.closing.enter_context(tempfile.TemporaryDirectory(prefix="pyralog-cluster-")))
        self.nodes, self.disks, self.network = {}, {}, None
        self.health = Health(self)
        self.checked = {}  # Cache of batch checksums, see segments.py.
        try:
            self.security = Security(self.directory) if is_secure else None
            self.build(count, settings or {}, disks or {}, with_proxy, memory_bytes)
        except BaseException:
            self.close()
            raise

    def build(self, count, settings, disks, with_proxy, memory_bytes):
        for number in range(1, count + 1):
            directory = self.directory / f"node{number}"
            directory.mkdir()
            self.nodes[number] = Node(number, directory, self.security)
            if number in disks:
                self.disks[number] = Disk(directory / "disk", disks[number])
                self.nodes[number].data = directory / "disk" / "data"
            try:
                self.nodes[number].control_group = memory_bytes and ControlGroup(memory_bytes)
            except OSError:
                settings = settings | {"limits.memory": memory_bytes}
        if with_proxy and count > 1:
            self.network = proxy.Network({number: node.peer.number for number, node in self.nodes.items()})
        for number, node in self.nodes.items():
            node.configure({other: self.address(number, other) for other in self.nodes} if count > 1 else {}, settings)

    def address(self, source, target):
        """Return the address at which node @source reaches node @target."""
        if source == target or not self.network:
            return str(self.nodes[target].peer)
        return f"{HOST}:{self.network.ports[source, target]}"

    @property
    def kafka_bootstrap(self):
        """The value of bootstrap.servers for Kafka clients."""
        return ",".join(node.kafka_address for node in self.nodes.values())

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        if failure:
            self.destroy()
        else:
            self.close()

    def close(self):
        """Follow any advice of `pyralog why` that is still open (see health.py), and destroy the cluster."""
        try:
            self.health.finish()
        finally:
            self.destroy()

    def destroy(self):
        """Kill all processes and remove all temporary files. Raises ClusterError after a blocking call or an OOM kill."""
        for node in self.nodes.values():
            if node.process:
                end_process(node.process)
            node.kill()
            for port in (node.peer, node.client, node.http, node.kafka):
                port.holder.close()
        if self.network:
            self.network.close()
        for disk in self.disks.values():
            disk.close()
        problems = [line for node in self.nodes.values() for line in node.blocking_calls()]
        for node in self.nodes.values():
            if group := node.control_group:
                problems += [f"the kernel killed a process of node {node.number} for lack of memory"] * group.oom_kills()
                node.control_group = None
                group.close()
        self.closing.close()
        if problems:
            raise ClusterError("\n".join(problems))

    def launch(self, *numbers):
        for number in numbers or self.nodes:
            self.nodes[number].launch()

    def wait_ready(self, *numbers):
        """Wait until the given nodes (default: all) are ready."""
        for number in numbers or self.nodes:
            wait_for(f"node {number} is ready", self.nodes[number].is_ready)

    def start(self):
        """Launch all nodes and wait until they are ready."""
        self.launch()
        self.wait_ready()

    def kill(self, *numbers):
        """Kill the given nodes simultaneously."""
        for number in numbers:
            self.nodes[number].process.kill()
        for number in numbers:
            self.nodes[number].kill()

    def pause(self, *numbers):
        for number in numbers:
            freeze(self.nodes[number].process.pid)

    def resume(self, *numbers):
        for number in numbers:
            self.nodes[number].signal(signal.SIGCONT)

    def stop(self, *numbers):
        """Shut the given nodes (default: all) down cleanly, one at a time."""
        for number in numbers or self.nodes:
            self.nodes[number].stop()

    def command(self, *words):
        """Return the argument list for a pyralog command against this cluster."""
        login = self.security.options() if self.security else []
        return [program(), *words, *login, "--server=" + ",".join(str(node.client) for node in self.nodes.values())]

    def type(self, *words, lines=""):
        """Run a pyralog command with @lines as its input, and return the CompletedProcess."""
        start = time.monotonic()
        done = subprocess.run(self.command(*words), input=lines, capture_output=True, text=True, timeout=READY_SECONDS_MAX, check=False)
        self.health.on_command(words, lines, done, start)
        return done

    def connect(self, number, timeout_s=READY_SECONDS_MAX):
        """Return a client connected to node @number."""
        return wire.Client(str(self.nodes[number].client), timeout_s, context=self.security and self.security.context)

    def log_tail(self):
        """Return the last lines of every node's log."""
        return "\n".join(node.log_tail() for node in self.nodes.values())
