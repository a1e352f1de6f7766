#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A TCP proxy that injects network faults between nodes, with one listener per directed link.

Node 1 is configured to reach node 2 at the port of link 1>2, and so on. The state set for "from 1 to 2" applies
to all bytes that node 1 sends to node 2, whichever of them opened the connection.

    open       forward data after `delay_ms`
    stall      hold data back and deliver it later, like TCP retransmission
    swallow    drop data; affected connections are reset when the link reopens, so that no
               node receives a partial frame
    narrow     like a path with too small an MTU: forward small writes, but swallow a connection
               from its first large one on
    cut        reset existing and new connections

The proxy runs as a separate process, started by class Network, so that a busy test does not slow it down. It
reads one JSON command per line from stdin, responds to each, and exits at end of input.

    {"nodes": {"1": 7001, "2": 7002}}                        first command; returns {"1>2": port, ...}
    {"from": 1, "to": 2, "state": "cut", "delay_ms": 0}      returns {}
    {"node": 1, "port": 7003}                                new connections to node 1 go there; returns {}
"""

import asyncio
import collections
import json
import socket
import subprocess
import sys
import threading

HOST = "127.0.0.1"
WAITING_BYTES_MAX = 1 << 20  # Buffer limit per direction of a connection; beyond it the sender blocks.
STATES = ("open", "stall", "swallow", "narrow", "cut")
NARROW_BYTES_MAX = 1400


class Flow:
    """The fault state of all traffic from one node to another."""

    def __init__(self):
        self.state, self.delay_s, self.pumps = "open", 0.0, set()

    def set(self, state, delay_ms):
        self.state, self.delay_s = state, delay_ms / 1000
        for pump in list(self.pumps):
            if state == "cut" or (state == "open" and pump.has_lost):
                pump.reset()
            else:
                pump.drain()


class Pump(asyncio.Protocol):
    """One direction of a connection. Data received here is written to the other pump's socket."""

    def __init__(self, flow, on_made=None):
        self.flow, self.on_made = flow, on_made
        self.other = self.transport = None
        self.waiting, self.waiting_bytes = collections.deque(), 0
        self.has_lost = self.is_scheduled = self.is_ended = self.is_blocked = False

    def connection_made(self, transport):
        self.transport = transport
        transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.flow.pumps.add(self)
        if self.on_made:
            self.on_made(self)

    def data_received(self, data):
        is_too_large = self.flow.state == "narrow" and len(data) > NARROW_BYTES_MAX
        if self.flow.state == "swallow" or is_too_large or self.has_lost:
            self.has_lost = True
        # Before Python 3.11.4, data can arrive while reading is paused for the other socket to connect.
        elif self.flow.state == "open" and not self.flow.delay_s and not self.waiting and self.other.transport:
            self.forward(data)
        else:
            self.waiting.append((asyncio.get_running_loop().time() + self.flow.delay_s, data))
            self.waiting_bytes += len(data)
            self.drain()

    def forward(self, data):
        if not self.other.transport.is_closing():  # The other socket may have closed while the link was stalled.
            self.other.transport.write(data)

    def drain(self):
        """Forward the data that is due, schedule the rest, and propagate end of stream."""
        if not self.other or not self.other.transport:
            return
        loop, is_open = asyncio.get_running_loop(), self.flow.state in ("open", "narrow")
        while is_open and self.waiting and self.waiting[0][0] <= loop.time():
            data = self.waiting.popleft()[1]
            self.waiting_bytes -= len(data)
            self.forward(data)
        if self.is_blocked or self.waiting_bytes > WAITING_BYTES_MAX:
            self.transport.pause_reading()
        else:
            self.transport.resume_reading()
        if is_open and self.waiting and not self.is_scheduled:
            self.is_scheduled = True
            loop.call_at(self.waiting[0][0], self.wake)
        if is_open and self.is_ended and not self.waiting:
            self.flow.pumps.discard(self)
            self.other.transport.close()

    def wake(self):
        self.is_scheduled = False
        self.drain()

    def pause_writing(self):
        self.other.is_blocked = True
        self.other.drain()

    def resume_writing(self):
        self.other.is_blocked = False
        self.other.drain()

    def connection_lost(self, error):
        """Propagate the close with the same delay as data."""
        self.is_ended = True
        self.drain()

    def reset(self):
        """Reset both ends of the connection."""
        for pump in (self, self.other):
            pump.flow.pumps.discard(pump)
            if pump.transport:
                pump.transport.abort()


class Links:
    """The listeners and flows for all pairs of nodes."""

    def __init__(self, nodes):
        self.nodes = {int(node): port for node, port in nodes.items()}
        self.flows = {(a, b): Flow() for a in self.nodes for b in self.nodes if a != b}
        self.tasks = set()

    async def listen(self):
        """Open all listeners and return {"1>2": port}."""
        loop, ports = asyncio.get_running_loop(), {}
        for source, target in self.flows:
            server = await loop.create_server(
                lambda pair=(source, target): Pump(self.flows[pair], lambda pump: self.accept(pump, *pair)), HOST, 0
            )
            ports[f"{source}>{target}"] = server.sockets[0].getsockname()[1]
        return ports

    def accept(self, there, source, target):
        """Connect the incoming connection @there to node @target."""
        there.transport.pause_reading()
        there.other = Pump(self.flows[target, source])
        there.other.other = there
        if "cut" in (there.flow.state, there.other.flow.state):
            there.reset()
            return
        task = asyncio.get_running_loop().create_task(self.connect_target(there, self.nodes[target]))
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    async def connect_target(self, there, port):
        try:
            await asyncio.get_running_loop().create_connection(lambda: there.other, HOST, port)
        except OSError:
            there.reset()
            return
        there.drain()

    def command(self, row):
        if "port" in row:
            self.nodes[row["node"]] = row["port"]
            return {}
        if row["state"] not in STATES:
            raise ValueError(f"no such state: {row['state']}")
        self.flows[row["from"], row["to"]].set(row["state"], row.get("delay_ms", 0))
        return {}


async def serve():
    """Run commands from stdin until end of input."""
    loop, lines, links = asyncio.get_running_loop(), asyncio.Queue(), None

    def listen():
        for line in sys.stdin:
            loop.call_soon_threadsafe(lines.put_nowait, line)
        loop.call_soon_threadsafe(lines.put_nowait, "")

    threading.Thread(target=listen, daemon=True).start()
    while line := await lines.get():
        row = json.loads(line)
        if links is None:
            links = Links(row["nodes"])
            response = await links.listen()
        else:
            response = links.command(row)
        print(json.dumps(response), flush=True)


class Network:
    """Starts and controls the proxy process, which exits when the test does."""

    def __init__(self, ports):
        """Start proxying between the nodes given as {number: port}."""
        self.process = subprocess.Popen(
            [sys.executable, __file__], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        self.lock = threading.Lock()
        self.nodes = sorted(ports)
        self.ports = {tuple(map(int, link.split(">"))): port for link, port in self.command({"nodes": ports}).items()}

    def command(self, row):
        with self.lock:
            self.process.stdin.write(json.dumps(row) + "\n")
            self.process.stdin.flush()
            return json.loads(self.process.stdout.readline())

    def set(self, source, target, state, delay_ms=0):
        """Set the state of the link from node @source to node @target."""
        self.command({"from": source, "to": target, "state": state, "delay_ms": delay_ms})

    def between(self, some, others, state, delay_ms=0):
        """Set the state of all links between two groups of nodes, in both directions."""
        for one in some:
            for other in others:
                if one != other:
                    self.set(one, other, state, delay_ms)
                    self.set(other, one, state, delay_ms)

    def move(self, node, port):
        """Reset the connections of @node, and send new ones to @port."""
        self.between([node], self.nodes, "cut")
        self.command({"node": node, "port": port})
        self.between([node], self.nodes, "open")

    def heal(self):
        """Open all links."""
        self.between(self.nodes, self.nodes, "open")

    def close(self):
        self.process.stdin.close()
        self.process.wait()
        self.process.stdout.close()


if __name__ == "__main__":
    asyncio.run(serve())
