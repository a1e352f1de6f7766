# SPDX-License-Identifier: Apache-2.0
"""Network namespaces behind links that delay, limit and lose IP packets.

    link.isolate()                            restart this program in a network namespace of its own, as its root
    with link.Link(1, delay_s=0.05, loss=0.01) as far:
        with far.inside():
            ...                               processes, threads and sockets that start here are in the far namespace,
                                              and reach this one only at link.NEAR
        far.is_cut = True                     an outage: all packets vanish

A link is two TUN devices and a thread that relays between them, because not every kernel has netem. A namespace has no name and no
mount, so it ends with its last process.
"""

import collections
import contextlib
import ctypes
import fcntl
import os
import random
import select
import struct
import subprocess
import sys
import threading
import time

NEAR = "10.9.0.1"
QUEUE_S = 0.2  # A packet is dropped if it would wait longer than this for the link's rate.
IDLE_S = 0.1
TUNSETIFF, IFF_TUN, IFF_NO_PI, CLONE_NEWNET = 0x400454CA, 0x0001, 0x1000, 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)


def ip(command):
    subprocess.run(["ip", *command.split()], check=True)


def isolate():
    """Run this program again in a new user and network namespace. Returns only there."""
    if not os.environ.get("PYRALOG_IS_ISOLATED"):
        os.execvpe("unshare", ["unshare", "--map-root-user", "--net", sys.executable, *sys.argv], os.environ | {"PYRALOG_IS_ISOLATED": "1"})
    ip("link set lo up")
    ip(f"address add {NEAR} dev lo")


def check(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def open_namespace():
    return open("/proc/thread-self/ns/net", "rb")


@contextlib.contextmanager
def restoring_namespace():
    with open_namespace() as previous:
        try:
            yield
        finally:
            check(LIBC.setns(previous.fileno(), CLONE_NEWNET))


def create_device(name, address, peer):
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", name.encode(), IFF_TUN | IFF_NO_PI))
    ip(f"address add {address} peer {peer} dev {name}")
    ip(f"link set {name} txqueuelen 5000 up")
    return device


class Direction:
    """The packets on their way to the device @target."""

    def __init__(self, target):
        self.target = target
        self.packets = collections.deque()  # Pairs of a time of arrival and a packet.
        self.busy_until = 0


class Link:
    """The namespace @number, from 1 to 255. Its link has @delay_s, @bytes_per_second and the probability @loss in each direction."""

    def __init__(self, number, delay_s, bytes_per_second=float("inf"), loss=0):
        self.delay_s, self.bytes_per_second, self.loss = delay_s, bytes_per_second, loss
        self.is_cut = self.is_closed = False
        self.rng, address = random.Random(number), f"10.9.{number}.2"
        near = create_device(f"link{number}", NEAR, address)
        with restoring_namespace():
            check(LIBC.unshare(CLONE_NEWNET))
            self.namespace = open_namespace()
            ip("link set lo up")
            far = create_device("uplink", address, NEAR)
        self.directions = {near: Direction(far), far: Direction(near)}
        self.thread = threading.Thread(target=self.relay, daemon=True)
        self.thread.start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.is_closed = True
        self.thread.join()
        self.namespace.close()
        for device in self.directions:
            os.close(device)

    @contextlib.contextmanager
    def inside(self):
        """Move the calling thread into the far namespace."""
        with restoring_namespace():
            check(LIBC.setns(self.namespace.fileno(), CLONE_NEWNET))
            yield

    def enqueue(self, direction, packet):
        now = time.monotonic()
        if direction.busy_until > now + QUEUE_S:
            return
        direction.busy_until = max(direction.busy_until, now) + len(packet) / self.bytes_per_second
        if self.rng.random() >= self.loss:
            direction.packets.append((direction.busy_until + self.delay_s, packet))

    def relay(self):
        while not self.is_closed:
            waits = [direction.packets[0][0] - time.monotonic() for direction in self.directions.values() if direction.packets]
            for device in select.select(list(self.directions), [], [], max(min(waits, default=IDLE_S), 0))[0]:
                self.enqueue(self.directions[device], os.read(device, 1 << 16))
            for direction in self.directions.values():
                while direction.packets and direction.packets[0][0] <= time.monotonic():
                    _, packet = direction.packets.popleft()
                    if not self.is_cut:
                        os.write(direction.target, packet)
