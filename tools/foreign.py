#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Cross-compile for other architectures and run the tests under an emulator. Prints TAP.

    tools/foreign.py [KIND]...      default: arm64 s390x (cross files in tools/meson/)

For each architecture, this runs the default unit tests. It then moves a store between
that architecture and the native one, in both directions. Each writer is ended with kill -9, so that
the reader has to replay the WAL as well as read segments. s390x is big-endian and exposes any
format that depends on the byte order.

Needs the release build and the packages of `tools/setup.sh platforms`; tools/sysroot.py downloads the
libraries. An architecture is skipped if something is missing. The cluster tests are not run,
because their emulated programs would have to start other emulated programs.
"""

import fnmatch
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import build
import meson_test
import sysroot

ROOT = Path(__file__).resolve().parent.parent
SUITES = {"unit"}
EXCLUDED = {
    "*profile": "the emulator has no process_vm_readv",
    "*_uring": "the emulator has no io_uring",
    "embed_guest_*": "it inspects its own process, which here is the emulator",
    "server": "it measures the memory of its process and its sockets, which the emulator does not report",
    "client_guest": "it hangs in the emulator when it forks while other threads run",
    "config_pages": "it checks only documentation, and starts its program without the emulator",
}
WRITER_SECONDS = 3
RECORDS_MIN = 100


def prepare(kind):
    """Download the libraries for build/@kind. Raise Unavailable if a tool is missing."""
    emulator = build.EMULATORS[kind]
    linker = emulator.replace("qemu-", "").replace("-static", "-linux-gnu-ld")
    for program in (emulator, linker, "clang-22"):
        if not shutil.which(program):
            raise build.Unavailable(f"{program} is not installed (tools/setup.sh platforms)")
    if " " in str(ROOT):
        raise build.Unavailable("pkg-config cannot pass a path that contains a space to a cross compiler")
    sysroot.make(kind)


def program(kind, name):
    """Return the command that starts the program @name of build/@kind."""
    return [*build.emulator_of(kind), str(build.directory_of(kind) / "src/cli" / name)]


def run_command(*command):
    """Run a command that must succeed. Return an error message, or ""."""
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            timeout=300,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            check=False,
        )
    except subprocess.TimeoutExpired:
        return f"{' '.join(command)}: timed out after 300 s"
    return f"{' '.join(command)}: status {done.returncode}\n{done.stdout}" if done.returncode else ""


def write_and_kill(kind, store, acks):
    """Write to @store with pyralog-load of @kind and kill it. Return an error message, or ""."""
    acks.touch()
    before = len(acks.read_bytes().splitlines())
    with subprocess.Popen(
        [
            *program(kind, "pyralog-load"),
            f"--embedded={store}",
            f"--ack-file={acks}",
            "--duration=1m",
            "--threads=2",
            "--batch=3",
            "--compression=lz4",
            "--keys=9",
            "--segment-bytes=64KiB",
            "--backend=posix",
        ],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    ) as child:
        time.sleep(WRITER_SECONDS)
        early = child.poll()
        child.kill()
        output = child.communicate()[0].decode(errors="replace")
    if early is not None:
        return f"the {kind} writer exited early with status {early}\n{output}"
    count = len(acks.read_bytes().splitlines()) - before
    return "" if count >= RECORDS_MIN else f"the {kind} writer had only {count} appends acknowledged"


def move_store(first, second, scratch):
    """Write on @first, read and write on @second, then read on @first. Return an error message, or ""."""
    store, acks = scratch / "store", scratch / "acks"
    problem = ""
    for writer, reader in ((first, second), (second, first)):
        problem = (
            problem
            or write_and_kill(writer, store, acks)
            or run_command(*program(reader, "pyralog-load"), f"--embedded={store}", f"--verify-against={acks}", "--backend=posix")
            or run_command(*program(reader, "pyralog"), "log", "verify", str(store))
        )
    return problem


def run(kind):
    """Return the Tally of all tests on the architecture @kind."""
    prepare(kind)
    build.configure(kind)
    build.compile_targets(kind, ["src/cli/pyralog", "src/cli/pyralog-load"])
    names = [
        test["name"]
        for test in build.introspect(build.directory_of(kind), "tests")
        if build.suites_of(test) & SUITES and not any(fnmatch.fnmatch(test["name"], pattern) for pattern in EXCLUDED)
    ]
    tally = meson_test.run(kind, "emulated", names, env={"PYRALOG_EMULATOR": shlex.join(build.emulator_of(kind))})
    with tempfile.TemporaryDirectory(prefix="foreign-", dir=ROOT / "build") as scratch:
        for first, second in ((kind, "release"), ("release", kind)):
            problem = move_store(first, second, Path(tempfile.mkdtemp(dir=scratch)))
            name = f"{kind}: a store moves from {first} to {second} and back"
            tally.passed += not problem
            tally.failed += [(name, problem)] if problem else []
    return tally


def main(kinds):
    return meson_test.report(kinds or list(build.EMULATORS), run)


if __name__ == "__main__":
    sys.dont_write_bytecode = not sys.pycache_prefix
    sys.exit(main(sys.argv[1:]))
