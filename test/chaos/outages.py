# SPDX-License-Identifier: Apache-2.0
"""Checks that `pyralog why` does not call the cluster healthy during an outage."""

import threading
import time

OUTAGE_SECONDS_MAX = 10
# After a recovery, a client may still wait this long for a node that was paused.
RECONNECT_SECONDS = 4
POLL_SECONDS = 0.5


class Watcher(threading.Thread):
    """@progress returns {name: value}. A value changes whenever that client is served. @is_healthy asks for the verdict."""

    def __init__(self, progress, is_healthy, clock=time.monotonic):
        super().__init__(name="outages", daemon=True)
        self.progress, self.is_healthy, self.clock = progress, is_healthy, clock
        self.stopping, self.problem = threading.Event(), None
        self.served = {}  # {name: (value, time at which it was first seen)}
        self.healthy_since = None

    def longest_outage(self):
        """Return (seconds, name) for the client that has gone longest without being served."""
        now = self.clock()
        for name, value in self.progress().items():
            if name not in self.served or self.served[name][0] != value:
                self.served[name] = value, now
        return max((now - since, name) for name, (_, since) in self.served.items())

    def check(self):
        if self.longest_outage()[0] < OUTAGE_SECONDS_MAX - RECONNECT_SECONDS or not self.is_healthy():
            self.healthy_since = None
            return
        self.healthy_since = self.healthy_since or self.clock()
        seconds, name = self.longest_outage()
        if seconds > OUTAGE_SECONDS_MAX and self.clock() - self.healthy_since >= RECONNECT_SECONDS:
            self.problem = f"{name} has not been served for {seconds:.0f} s, but pyralog why says that the cluster is healthy"

    def run(self):
        try:
            while not self.problem and not self.stopping.wait(POLL_SECONDS):
                self.check()
        except Exception as error:  # A watcher that died silently would hide outages.
            self.problem = f"cannot watch for outages: {error!r}"
