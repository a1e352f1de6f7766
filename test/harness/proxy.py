#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""test/harness/proxy.py - the network between nodes, with faults: one TCP proxy for each directed link.

Node 1 is told that node 2 lives at the port of link 1>2, and so on; what passes there can be delayed,
stalled, swallowed or cut. A connection carries bytes both ways, so what is set for "from 1 to 2" holds
for what node 1 sends on connections of its own and for what it answers on those of node 2.

    open       everything passes, after `delay_ms`
    stall      nothing passes, nothing is lost: it arrives later, as when packets are sent again
    swallow    nothing passes and what comes is lost; connections that lost something are reset once
               the link is open again, so that nobody is handed half a frame
    cut        connections are reset, new ones too

Runs as a process of its own (class Network starts it), so that a busy test does not slow it down. It
takes one line of JSON a command on its input, and answers each; it ends with its input.

    {"nodes": {"1": 7001, "2": 7002}}                        first; the answer: {"1>2": port, ...}
    {"from": 1, "to": 2, "state": "cut", "delay_ms": 0}      the answer: {}
"""
import asyncio
import collections
import json
import socket
import subprocess
import sys
import threading

HOST = "127.0.0.1"
WAITING_BYTES_MAX = 1 << 20  # Held for one direction of a connection; then its sender has to wait.
STATES = ("open", "stall", "swallow", "cut")


class Flow:
    """What is set for all that one node sends to another."""

    def __init__(self):
        self.state, self.delay_s, self.pumps = "open", 0.0, set()

    def set(self, state, delay_ms):
        self.state, self.delay_s = state, delay_ms / 1000
        for pump in list(self.pumps):
            if state == "cut" or (state == "open" and pump.has_lost):
                pump.reset()
            else:
                pump.go_on()


class Pump(asyncio.Protocol):
    """One direction of a connection: what arrives at this end leaves by the other pump's."""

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
        if self.flow.state == "swallow":
            self.has_lost = True
        elif self.flow.state == "open" and not self.flow.delay_s and not self.waiting:
            self.hand_on(data)
        else:
            self.waiting.append((asyncio.get_running_loop().time() + self.flow.delay_s, data))
            self.waiting_bytes += len(data)
            self.go_on()

    def hand_on(self, data):
        if not self.other.transport.is_closing():  # Its end may have to wait, while nothing of it may pass.
            self.other.transport.write(data)

    def go_on(self):
        """Hand on what has waited long enough, come back for the rest, and pass on the end."""
        if not self.other or not self.other.transport:
            return
        loop, is_open = asyncio.get_running_loop(), self.flow.state == "open"
        while is_open and self.waiting and self.waiting[0][0] <= loop.time():
            data = self.waiting.popleft()[1]
            self.waiting_bytes -= len(data)
            self.hand_on(data)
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
        self.go_on()

    def pause_writing(self):
        self.other.is_blocked = True
        self.other.go_on()

    def resume_writing(self):
        self.other.is_blocked = False
        self.other.go_on()

    def connection_lost(self, error):
        """The other end hears of it when it would hear of anything."""
        self.is_ended = True
        self.go_on()

    def reset(self):
        """Break the connection, both ends."""
        for pump in (self, self.other):
            pump.flow.pumps.discard(pump)
            if pump.transport:
                pump.transport.abort()


class Links:
    """A listener for each pair of nodes, and the flows between them."""

    def __init__(self, nodes):
        self.nodes = {int(node): port for node, port in nodes.items()}
        self.flows = {(a, b): Flow() for a in self.nodes for b in self.nodes if a != b}
        self.tasks = set()

    async def listen(self):
        """Open all listeners and return {"1>2": port}."""
        loop, ports = asyncio.get_running_loop(), {}
        for source, target in self.flows:
            server = await loop.create_server(
                lambda pair=(source, target): Pump(self.flows[pair], lambda pump: self.accept(pump, *pair)), HOST, 0)
            ports[f"{source}>{target}"] = server.sockets[0].getsockname()[1]
        return ports

    def accept(self, there, source, target):
        """Join the connection that came in at @there to one to the node @target."""
        there.transport.pause_reading()
        there.other = Pump(self.flows[target, source])
        there.other.other = there
        if "cut" in (there.flow.state, there.other.flow.state):
            there.reset()
            return
        task = asyncio.get_running_loop().create_task(self.reach(there, self.nodes[target]))
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    async def reach(self, there, port):
        try:
            await asyncio.get_running_loop().create_connection(lambda: there.other, HOST, port)
        except OSError:
            there.reset()
            return
        there.go_on()

    def command(self, row):
        if row["state"] not in STATES:
            raise ValueError(f"no such state: {row['state']}")
        self.flows[row["from"], row["to"]].set(row["state"], row.get("delay_ms", 0))
        return {}


async def serve():
    """Take commands from the input until it ends."""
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
            answer = await links.listen()
        else:
            answer = links.command(row)
        print(json.dumps(answer), flush=True)


class Network:
    """The proxy as a test has it: a process that ends with the test, whatever happens."""

    def __init__(self, ports):
        """Stand between the nodes {number: port}."""
        self.process = subprocess.Popen([sys.executable, __file__], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True, start_new_session=True)
        self.lock = threading.Lock()
        self.nodes = sorted(ports)
        self.ports = {tuple(map(int, link.split(">"))): port
                      for link, port in self.command({"nodes": ports}).items()}

    def command(self, row):
        with self.lock:
            self.process.stdin.write(json.dumps(row) + "\n")
            self.process.stdin.flush()
            return json.loads(self.process.stdout.readline())

    def set(self, source, target, state, delay_ms=0):
        """Set what holds for all that node @source sends to node @target."""
        self.command({"from": source, "to": target, "state": state, "delay_ms": delay_ms})

    def between(self, some, others, state, delay_ms=0):
        """Set what holds between two groups of nodes, both ways."""
        for one in some:
            for other in others:
                if one != other:
                    self.set(one, other, state, delay_ms)
                    self.set(other, one, state, delay_ms)

    def heal(self):
        """Open all links."""
        self.between(self.nodes, self.nodes, "open")

    def close(self):
        self.process.stdin.close()
        self.process.wait()
        self.process.stdout.close()


if __name__ == "__main__":
    asyncio.run(serve())
