# SPDX-License-Identifier: Apache-2.0
"""Build the benchmark programs, and run one case of one program."""

import json
import os
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from cluster import forward, links, shards, system_calls, tail, tiering, tls, to_arrow
from compat.programs import RELEASES, build_commit
from tables import from_python, sql

ROOT = Path(__file__).resolve().parent.parent.parent
BUILD = Path(os.environ.get("PYRALOG_BUILD", ROOT / "build")).resolve()
LOAD = "pyralog-load"
SECONDS_MAX = 900
# The measurements in Python. Each takes a case, a directory, seconds and the nodes' environment.
SCRIPTS = {
    "tcp": lambda _case, _directory, seconds, _nodes: run_tcp(seconds),
    "sql": lambda _case, _directory, _seconds, nodes: sql.run(BUILD / "src" / "cli" / "pyralog", nodes["PYRALOG_NODE"]),
    "from_python": lambda _case, directory, *_: run_from_python(directory),
    "to_arrow": lambda _case, directory, *_: to_arrow.run(execute, BUILD, directory),
    "tail": lambda _case, directory, seconds, _nodes: tail.run(directory, seconds),
    "tls": lambda _case, directory, *_: tls.run(directory),
    "shards": lambda case, directory, seconds, _nodes: shards.run(directory, int(case), seconds),
    "tiering": lambda case, directory, *_: tiering.run(directory, case),
    "links": lambda case, directory, seconds, _nodes: results_of(
        ["unshare", "--map-root-user", "--net", sys.executable, links.__file__, directory, str(seconds), case]
    ),
    "forward": lambda case, directory, seconds, _nodes: results_of([sys.executable, forward.__file__, directory, str(seconds), case]),
}


class Failure(Exception):
    """An error to report to the user."""


def log_progress(text):
    print(text, file=sys.stderr, flush=True)


def shorten(value):
    """Format @value with three significant digits: 1234567 becomes 1,230,000."""
    return f"{float(f'{value:.3g}'):,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def execute(words, seconds_max=None, environment=None):
    """Run @words and return its stdout."""
    try:
        done = subprocess.run(
            words,
            cwd=ROOT,
            capture_output=True,
            stdin=subprocess.DEVNULL,
            text=True,
            timeout=seconds_max,
            check=False,
            env={**os.environ, **(environment or {})},
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Failure(f"{words[0]}: {error}") from error
    if done.returncode != 0:
        raise Failure(f"{' '.join(map(str, words))}: exit status {done.returncode}\n{done.stdout[-2000:]}{done.stderr[-2000:]}".rstrip())
    return done.stdout


def build(names):
    """Build pyralog, pyralog-load and the programs @names. Return the names of those that this machine cannot build."""
    names = set(names) - {LOAD, *SCRIPTS}

    def unknown():
        targets = {line.split(":")[0] for line in execute(["ninja", "-C", BUILD, "-t", "targets", "all"]).splitlines()}
        return {name for name in names if f"bench/{name}" not in targets}

    if not (BUILD / "build.ninja").exists():
        log_progress(f"setting up {BUILD}")
        execute(["meson", "setup", BUILD], environment={"CC": execute([ROOT / "tools" / "compiler.sh"]).strip()})
    elif unknown():  # A dependency may have been installed since.
        execute(["meson", "setup", "--reconfigure", BUILD])
    missing = unknown()
    for name in sorted(missing):
        log_progress(f"{name} is not in this build: its library is missing (tools/setup.sh peers)")
    execute(["ninja", "-C", BUILD, "src/cli/pyralog", "src/cli/pyralog-load", *(f"bench/{name}" for name in names - missing)])
    return missing


def results_of(words, environment=None):
    try:
        return [json.loads(line) for line in execute(words, SECONDS_MAX, environment).splitlines()]
    except ValueError as error:
        raise Failure(f"{' '.join(map(str, words))}: {error}") from error


def run(name, case, directory, seconds, environment=None, wrapper=()):
    """Run @case of the program @name, under the command @wrapper. Return its results, which each have a case, value and unit."""
    seconds, environment = seconds or 1, environment or {}
    if name == LOAD:
        return run_load(case, directory, environment, seconds, wrapper)
    if name in SCRIPTS:
        return list(SCRIPTS[name](case, directory, seconds, environment))
    if case == system_calls.CASE:
        return list(system_calls.run(execute, [BUILD / "bench" / name, f"--seconds={seconds}"], environment))
    return results_of([*wrapper, BUILD / "bench" / name, f"--case={case}", f"--dir={directory}", f"--seconds={seconds}"], environment)


def run_from_python(directory):
    old_build = build_commit(RELEASES["0.4.0"], "release").parents[2]
    return from_python.run(execute, {ROOT: BUILD, old_build.parent: old_build}, directory)


def run_load(case, directory, environment, seconds, wrapper):
    """Run pyralog-load with the options @case, on the nodes of @environment or else on a new embedded store. Options before a
    semicolon are a separate run that prepares the log."""
    *preparations, measured = case.split(";")
    with tempfile.TemporaryDirectory(dir=directory) as store:
        target = f"--cluster={environment['PYRALOG_NODE']}" if "PYRALOG_NODE" in environment else f"--embedded={store}"
        words = [BUILD / "src" / "cli" / LOAD, target, "--topic=bench", "--json"]
        for preparation in preparations:
            execute([*words, *preparation.split()], SECONDS_MAX)
        report = json.loads(execute([*wrapper, *words, *measured.split(), "--warmup=1s", f"--duration={seconds}s"], SECONDS_MAX))
    totals = report.get("append") or report["read"]
    fields = {"p50": "p50", "p99": "p99", "p999": "p99.9", "worst": "max"}
    shared = {"sync": report.get("sync"), **{name: totals["latency_ns"][field] / 1e3 for name, field in fields.items()}}
    return [
        {"case": "rate", "value": totals["records_per_second"], "unit": "records/s", **shared},
        {"case": "bandwidth", "value": totals["bytes_per_second"], "unit": "bytes/s", **shared},
        {"case": "p50", "value": shared["p50"], "unit": "us", **shared},
    ]


def run_tcp(seconds):
    """Measure the bandwidth of one loopback connection. Messages have 1 MiB, so that the time is spent in the kernel."""

    def send(address):
        message = os.urandom(1 << 20)
        with socket.create_connection(address) as connection:
            while time.monotonic() < begin + seconds:
                connection.sendall(message)

    space, total, begin = bytearray(1 << 20), 0, time.monotonic()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=send, args=[listener.getsockname()]).start()
        with listener.accept()[0] as receiver:
            while count := receiver.recv_into(space, 0, socket.MSG_WAITALL):
                total += count
    return [{"case": "bandwidth", "value": total / (time.monotonic() - begin), "unit": "bytes/s"}]
