#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run a test program, clean up after it, and print its CPU time. Meson starts every test through this script.

    wrapper.py PROGRAM [ARGUMENT]...

The program gets an empty TMPDIR in the build directory, because /tmp may be a tmpfs, where fsync does nothing.
PYRALOG_SCRATCH=memory asks for a tmpfs instead, and PYRALOG_SCRATCH_DIR names another place for all tests.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile

TMPFS = "/dev/shm"
TMPFS_BYTES_MIN = 8 << 30


def scratch_parent():
    if directory := os.environ.get("PYRALOG_SCRATCH_DIR"):
        return directory
    wants_memory = os.environ.get("PYRALOG_SCRATCH") == "memory"
    if wants_memory and os.access(TMPFS, os.W_OK) and shutil.disk_usage(TMPFS).free >= TMPFS_BYTES_MIN:
        return TMPFS
    return os.environ["PYRALOG_BUILD"]


def run(command, scratch):
    """Run @command and kill the processes that it leaves behind. Return its exit status and its CPU time in seconds."""
    child = subprocess.Popen(command, env=dict(os.environ, TMPDIR=scratch), stdin=subprocess.DEVNULL, start_new_session=True)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: os.killpg(child.pid, signal.SIGKILL))

    # Do not reap the child yet: until then, no other process can get the ID of its process group.
    os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
    os.killpg(child.pid, signal.SIGKILL)
    _, status, usage = os.wait4(child.pid, 0)
    child.returncode = os.waitstatus_to_exitcode(status)
    return child.returncode, usage.ru_utime + usage.ru_stime


def main(command):
    scratch = tempfile.mkdtemp(prefix="scratch-", dir=scratch_parent())
    try:
        status, cpu_seconds = run(command, scratch)
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
    if status < 0:
        print(f"# killed by {signal.Signals(-status).name}")
    print(f"# CPU time: {cpu_seconds:.2f} s")
    return 128 - status if status < 0 else status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
