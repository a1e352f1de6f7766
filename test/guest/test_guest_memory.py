# SPDX-License-Identifier: Apache-2.0
"""Run the weak user of test/cluster/test_memory.py under control groups v2, which also count socket buffers.

The cases there whose names start with test_weak_user run here, with the host's build. Each fails if the kernel kills a process.
"""

import os
import shlex
import sys
import unittest

import test_memory
from guest import Guest
from shared import BUILD, ROOT

# Under emulation these would take about an hour each. They run in `tools/test.sh --nightly=margins`, on the host's control groups.
TOO_SLOW = {"test_weak_user_with_schemas", "test_weak_user_with_settings"}


class Memory(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.guest = Guest(cls.addClassCleanup, "bookworm", "memory")
        # The kernel limits all TCP buffers to a tenth of the machine's memory, which must not be what saves the node.
        cls.guest.boot(memory_mib=4096, shares_host=True)
        cls.guest.run("""
            [ $(stat -f -c %T /sys/fs/cgroup) = cgroup2fs ]
            sysctl net.ipv4.tcp_mem='700000 750000 800000'""")

    def run_case(self, name):
        paths = os.pathsep.join(str(ROOT / "test" / directory) for directory in ("harness", "cluster", "chaos", "cli"))
        words = [
            "env",
            f"PYRALOG_BUILD={BUILD}",
            f"PYTHONPATH={paths}",
            "PYRALOG_NEEDS_CONTROL_GROUP=1",
            sys.executable,
            "-m",
            "unittest",
            f"test_memory.Memory.{name}",
        ]
        # Only the root group may have both processes and groups with limits.
        output = self.guest.run(f"echo $BASHPID >/sys/fs/cgroup/cgroup.procs; on-host-files {shlex.join(words)}")
        print("\n".join(line for line in output.splitlines() if line.startswith("#")))


def add_case(name):
    def case(self):
        self.run_case(name)

    case.__doc__ = "control groups v2, " + getattr(test_memory.Memory, name).__doc__
    setattr(Memory, name, case)


for case_name in dir(test_memory.Memory):
    if case_name.startswith("test_weak_user") and case_name not in TOO_SLOW:
        add_case(case_name)
