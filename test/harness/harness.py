# SPDX-License-Identifier: Apache-2.0
"""test/harness/harness.py - a cluster of real processes on this machine, and all that can befall it.

    with harness.Cluster(3) as cluster:
        cluster.start()                       each node has its folder, its configuration, its log
        cluster.kill(2), cluster.launch(2)    kill -9, and back
        cluster.network.set(1, 3, "stall")    proxy.py, between each two nodes

Everything lives in one scratch folder and goes with it; nodes die with the thread that launched them,
so that a test that is killed leaves none. PYRALOG_BUILD names the build whose programs run.

A port is taken by holding its UDP twin: the nodes' own TCP ports stay free over their restarts, and
clusters of other tests look elsewhere.
"""
import contextlib
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

import proxy
import wire

ROOT = Path(__file__).resolve().parent.parent.parent
HOST = "127.0.0.1"
PORTS = range(12000, 30000)  # Below those that the kernel gives to clients.
READY_SECONDS_MAX = 120
STOP_SECONDS_MAX = 60
POLL_S = 0.02
TOLD_LINES = 30


def program():
    """Return the path of pyralog in the build that is tested: PYRALOG_BUILD, else the one made last."""
    builds = [Path(os.environ["PYRALOG_BUILD"])] if "PYRALOG_BUILD" in os.environ else [
        ROOT / "build" / kind for kind in ("dev", "release")]
    found = [build / "src" / "cli" / "pyralog" for build in builds]
    return max(found, key=lambda path: path.stat().st_mtime if path.exists() else 0)


class Trouble(Exception):
    """The cluster did not do what it must; the text has the end of the log of whom it is about."""


def wait_for(what, condition, seconds_max=READY_SECONDS_MAX):
    """Return what @condition returns once that is true; Trouble if it does not become so."""
    end = time.monotonic() + seconds_max
    while not (found := condition()):
        if time.monotonic() > end:
            raise Trouble(f"{what}: not within {seconds_max} s")
        time.sleep(POLL_S)
    return found


class Port:
    """A port of this machine that no other cluster takes: any, or @number, or else OSError."""

    def __init__(self, number=None):
        draw = random.SystemRandom()
        while True:
            self.number, self.holder = number or draw.choice(PORTS), socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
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
    """A small file system of its own, which can be filled, emptied and held up; needs root."""

    def __init__(self, folder, size_bytes):
        self.image, self.place = folder.with_suffix(".image"), folder
        folder.mkdir()
        with open(self.image, "wb") as file:
            file.truncate(size_bytes)
        for words in (["mkfs.ext4", "-q", "-F", self.image], ["mount", "-o", "loop", self.image, folder]):
            subprocess.run(words, check=True, capture_output=True)

    def fill(self):
        """Leave no free byte."""
        with contextlib.suppress(OSError), open(self.place / "ballast", "ab", buffering=0) as file:
            for size in (1 << 20, 4096, 1):
                with contextlib.suppress(OSError):
                    while True:
                        file.write(bytes(size))

    def free(self):
        (self.place / "ballast").unlink(missing_ok=True)

    def stall(self, seconds):
        """Let every write wait for so long."""
        if not self.place.is_mount():  # It would be the machine's own disk that stands still.
            raise Trouble(f"{self.place} is no file system of its own")
        # One process for both, which thaws it even if this one is ended. subprocess.run() would kill it then.
        script = 'fsfreeze --freeze "$0" && sleep "$1"; fsfreeze --unfreeze "$0"'
        if subprocess.Popen(["sh", "-c", script, self.place, f"{seconds:.3f}"], start_new_session=True).wait() != 0:
            raise Trouble(f"{self.place} could not be frozen and thawed")

    def close(self):
        subprocess.run(["umount", "--lazy", self.place], check=False)


class Node:
    """One node: its ports, its files, and its process while it has one."""

    def __init__(self, number, folder):
        self.number, self.folder = number, folder
        self.data, self.log, self.config = folder / "data", folder / "log", folder / "node.json"
        self.peer, self.client, self.http = Port(), Port(), Port()
        self.environment = dict(os.environ)
        self.process, self.begun_at = None, 0  # Where its part of the log begins.
        self.falls_ns = []  # When it has lost its memory.

    def configure(self, peers, settings):
        """Write the configuration; @peers are {number: address} as this node is to see them. A setting may be a
        function of the node."""
        config = {
            "node": {"node_id": self.number, "data_dir": str(self.data),
                     "cluster_nodes": [{"id": number, "address": str(address)} for number, address in peers.items()]},
            "network": {"peer_address": str(self.peer), "client_address": str(self.client),
                        "http_address": str(self.http)}}
        for key, value in settings.items():
            *sections, last = key.split(".")
            place = config
            for section in sections:
                place = place.setdefault(section, {})
            place[last] = value(self) if callable(value) else value
        self.config.write_text(json.dumps(config, indent=4))

    def said(self):
        """Return the end of the node's log."""
        lines = self.log.read_text(errors="replace").splitlines() if self.log.exists() else []
        return "\n".join(f"    node {self.number}: {line}" for line in lines[-TOLD_LINES:])

    def launch(self):
        words = [program(), "serve", "--config", self.config]
        if shutil.which("setpriv"):
            words = ["setpriv", "--pdeathsig", "KILL", *words]
        with open(self.log, "ab") as log:
            log.write(f"-- launched at {time.monotonic():.3f}\n".encode())
            log.flush()
            self.begun_at = log.tell()
            self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.folder,
                                            env=self.environment)

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def must_run(self):
        if not self.is_running():
            status = self.process.returncode if self.process else "none"
            raise Trouble(f"node {self.number} has ended, status {status}\n{self.said()}")

    def is_ready(self):
        """Return whether the node says that it serves; Trouble if it has ended."""
        self.must_run()
        try:
            with urllib.request.urlopen(f"http://{self.http}/ready", timeout=5) as answer:
                return answer.status == 200
        except (OSError, urllib.error.URLError, ValueError):
            return False

    def status(self):
        """Return the node's page /status."""
        with urllib.request.urlopen(f"http://{self.http}/status", timeout=READY_SECONDS_MAX) as answer:
            return json.load(answer)

    def signal(self, number):
        self.process.send_signal(number)

    def kill(self):
        """End the process with kill -9, if there is one, and wait for its end."""
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None
            self.falls_ns.append(time.monotonic_ns())

    def stop(self):
        """Ask the process to end, and hold it to ending well."""
        self.must_run()
        self.process.terminate()
        try:
            status = self.process.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            raise Trouble(f"node {self.number} does not stop within {STOP_SECONDS_MAX} s\n{self.said()}") from None
        was_running = self.log.stat().st_size > self.begun_at  # Before, the signal is not the program's yet.
        if status != 0 and (was_running or status != -signal.SIGTERM):
            raise Trouble(f"node {self.number} stopped with status {status}\n{self.said()}")
        self.process = None


class Cluster:
    """@count nodes, not launched yet; @settings are configuration keys for all of them."""

    def __init__(self, count, settings=None, disks=None, with_proxy=True, keep=None):
        self.closing = contextlib.ExitStack()
        if keep:
            self.folder = Path(keep)
            self.folder.mkdir(parents=True)
        else:
            self.folder = Path(self.closing.enter_context(tempfile.TemporaryDirectory(prefix="pyralog-cluster-")))
        self.nodes, self.disks, self.network = {}, {}, None
        self.checked = {}  # The sums of batches that some reader has had: segments.py.
        try:
            self.build(count, settings or {}, disks or {}, with_proxy)
        except BaseException:
            self.close()
            raise

    def build(self, count, settings, disks, with_proxy):
        for number in range(1, count + 1):
            folder = self.folder / f"node{number}"
            folder.mkdir()
            self.nodes[number] = Node(number, folder)
            if number in disks:
                self.disks[number] = Disk(folder / "disk", disks[number])
                self.nodes[number].data = folder / "disk" / "data"
        if with_proxy and count > 1:
            self.network = proxy.Network({number: node.peer.number for number, node in self.nodes.items()})
        for number, node in self.nodes.items():
            node.configure({other: self.address(number, other) for other in self.nodes} if count > 1 else {1: node.peer},
                           settings)

    def address(self, source, target):
        """Return where node @source finds node @target."""
        if source == target or not self.network:
            return str(self.nodes[target].peer)
        return f"{HOST}:{self.network.ports[source, target]}"

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        """End all processes and remove all files, whatever state they are in."""
        for node in self.nodes.values():
            node.kill()
            for port in (node.peer, node.client, node.http):
                port.holder.close()
        if self.network:
            self.network.close()
        for disk in self.disks.values():
            disk.close()
        self.closing.close()

    def launch(self, *numbers):
        for number in numbers or self.nodes:
            self.nodes[number].launch()

    def wait_ready(self, *numbers):
        """Wait until these nodes, or all, say that they serve."""
        for number in numbers or self.nodes:
            wait_for(f"node {number} is ready", self.nodes[number].is_ready)

    def start(self):
        """Launch all nodes and wait until they serve."""
        self.launch()
        self.wait_ready()

    def kill(self, *numbers):
        """Kill these nodes at one moment."""
        for number in numbers:
            self.nodes[number].process.kill()
        for number in numbers:
            self.nodes[number].kill()

    def pause(self, *numbers):
        for number in numbers:
            self.nodes[number].signal(signal.SIGSTOP)

    def resume(self, *numbers):
        for number in numbers:
            self.nodes[number].signal(signal.SIGCONT)

    def stop(self, *numbers):
        """Stop these nodes, or all, one after the other, as an operator does."""
        for number in numbers or self.nodes:
            self.nodes[number].stop()

    def command(self, *words):
        """Return the words of a command of pyralog that speaks with this cluster."""
        return [program(), *words, "--server=" + ",".join(str(node.client) for node in self.nodes.values())]

    def type(self, *words, lines=""):
        """Run such a command with @lines as its input; return how it has ended."""
        return subprocess.run(self.command(*words), input=lines, capture_output=True, text=True, timeout=READY_SECONDS_MAX, check=False)

    def connect(self, number, timeout_s=10):
        """Return a client of node @number."""
        return wire.Client(str(self.nodes[number].client), timeout_s)

    def said(self):
        """Return the ends of all logs."""
        return "\n".join(node.said() for node in self.nodes.values())
