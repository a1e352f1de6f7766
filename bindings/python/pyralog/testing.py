# SPDX-License-Identifier: Apache-2.0
"""A throwaway node for tests. pytest users can ask for the fixture `pyralog_node` instead."""

import json
import os
import shutil
import subprocess
import sysconfig
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import NamedTuple


class Node(NamedTuple):
    """The addresses of a running node, each as "host:port"."""

    kafka_address: str
    client_address: str
    http_address: str
    directory: str


@contextmanager
def temporary_node(settings: Mapping[str, str | int | bool] | None = None) -> Iterator[Node]:
    """Run an empty node with the configuration keys `settings`, and delete it afterward.

    The program is $PYRALOG_PROGRAM, or else the `pyralog` that came with this package or is on the PATH.
    """
    name = os.environ.get("PYRALOG_PROGRAM", "pyralog")
    # The environment that has this package need not be activated.
    installed = [sysconfig.get_path("scripts"), sysconfig.get_path("scripts", "posix_user")]
    if not (program := shutil.which(name, path=os.pathsep.join([*installed, *os.get_exec_path()]))):
        raise FileNotFoundError(f"cannot find the program '{name}'; install Pyralog, or set PYRALOG_PROGRAM to its path")
    options = [f"--set={key}={value if isinstance(value, str) else json.dumps(value)}" for key, value in (settings or {}).items()]
    # The shell stops the node when its input ends, which also happens if this process is killed.
    with (
        subprocess.Popen([program, "dev", "--temporary", *options], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as node,
        subprocess.Popen(["/bin/sh", "-c", f"read line; kill {node.pid}"], stdin=subprocess.PIPE) as guard,
    ):
        try:
            if not (line := node.stdout and node.stdout.readline()):
                raise RuntimeError(f"'{program} dev --temporary' did not start; the reason is on standard error")
            yield Node(*map(json.loads(line).get, Node._fields))
        finally:
            guard.kill()
            node.terminate()
