# SPDX-License-Identifier: Apache-2.0
"""Stands in for a published port or a load balancer. It prints a line once it listens.

relay.py ADDRESS PID TARGET    forward connections from ADDRESS to TARGET in the network namespace of process PID
"""

import contextlib
import ctypes
import os
import socket
import sys
import threading


def copy(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)


def main(address, pid, target):
    host, port = address.split(":")
    listener = socket.create_server((host, int(port)))
    assert ctypes.CDLL(None).setns(os.open(f"/proc/{pid}/ns/net", os.O_RDONLY), 0) == 0
    print(flush=True)
    while True:
        client = listener.accept()[0]
        try:
            ends = client, socket.create_connection(target.split(":"))
        except OSError:
            client.close()
            continue
        for pair in (ends, ends[::-1]):
            threading.Thread(target=copy, args=pair).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
