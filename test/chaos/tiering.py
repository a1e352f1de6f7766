# SPDX-License-Identifier: Apache-2.0
"""Tiered storage for the chaos test: an object store that can be killed, and topics that keep almost nothing on the nodes' disks."""

import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import clients
import harness
import kafka_load
import reassigner
import seaweed

TOPICS = ("orders", "news", reassigner.RELAXED_TOPIC, kafka_load.TOPIC)
TOPIC_SETTINGS = ("remote.storage.enable=true", "local.retention.bytes=1", "segment.bytes=65536")
UP_SECONDS_MIN = 5


class Historian(clients.Consumer):
    """Keeps jumping back to old offsets, which are only in the object store."""

    end = 0

    def read(self, **marks):
        self.start_over()
        self.position = self.rng.randrange(self.end + 1)
        self.end = super().read(**marks)
        time.sleep(0.05)


class Store:
    """A store in @directory, whose @kind is "s3" or "directory". `settings` are the configuration keys for the nodes."""

    def __init__(self, kind, directory):
        directory.mkdir()
        self.directory, self.away = directory, directory.with_suffix(".away")
        self.server = seaweed.Server(directory) if kind == "s3" else None
        os.environ.update(self.server.env if self.server else {})
        self.settings = {
            "storage.remote.url": self.server.url("chaos") if self.server else str(directory.resolve()),
            "storage.remote.object_bytes": 512 << 10,
            "storage.remote.upload_interval_ms": 500,
        }
        self.restart = None
        if self.server:
            self.server.__enter__()

    def is_settled(self):
        """Return whether the store has been working for a while. SeaweedFS refuses writes for 15 s after a restart."""
        return not self.restart or (self.restart.done() and time.monotonic() > self.restart.result() + UP_SECONDS_MIN)

    def start_server(self):
        self.server.start()
        return time.monotonic()

    def close(self):
        if self.restart:
            self.restart.exception()  # This waits for it.
        self.kill()

    def kill(self):
        if self.server:
            self.server.kill()
        elif self.directory.exists():
            self.directory.rename(self.away)

    def pause(self):
        if self.server:
            harness.freeze(self.server.process.pid)
        else:
            self.kill()

    def heal(self):
        """Resume the store, or restart it in the background, while other faults go on."""
        if not self.is_settled():
            return
        if self.server and self.server.process.poll() is None:
            self.server.process.send_signal(signal.SIGCONT)
        elif self.server:
            self.restart = ThreadPoolExecutor(1).submit(self.start_server)
        elif self.away.exists():
            self.away.rename(self.directory)


def enable(cluster, topics):
    """Turn tiered storage on for those of @topics that are not compacted."""
    options = [f"--config={setting}" for setting in TOPIC_SETTINGS]
    for topic in set(topics) & set(TOPICS):
        harness.wait_for(f"{topic} is tiered", lambda topic=topic: cluster.type("topic", "alter", *options, topic).returncode == 0)


def await_uploads(directories):
    """Wait until the replicas in @directories have deleted all but their last segments, so that reading them needs the store."""
    for directory in directories:
        harness.wait_for(f"{directory} is uploaded and deleted", lambda directory=directory: len(list(directory.glob("*.log"))) <= 2)
