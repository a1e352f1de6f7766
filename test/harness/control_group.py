# SPDX-License-Identifier: Apache-2.0
"""A control group (v1 or v2) that limits the memory or the CPU time of a node, as a container or systemd would.

The group is created below that of this process. That takes root or a delegated group. Under v2, the kernel also demands that
the parent has no processes of its own unless it is the root.

Files in a tmpfs count as the memory of the group that wrote them, so the node's data must be on a real disk.
"""

import contextlib
import os
import re
import tempfile
import time
from pathlib import Path

MOUNT = Path("/sys/fs/cgroup")


class Group:
    """A group of one @controller. Raises OSError if this process cannot create it, or set its limit."""

    def __init__(self, controller, limit_v1, limit_v2):
        """Each limit is the name of a file, and its value."""
        groups = Path("/proc/self/cgroup").read_text()
        v1, v2 = re.search(rf"(?m)^\d+:{controller}(?:,\w+)?:/(.*)", groups), re.search(r"(?m)^0::/(.*)", groups)
        if not v1 and not v2:
            raise OSError(f"this process is in no {controller} control group")
        self.is_v1 = bool(v1)
        parent = MOUNT / controller / v1[1] if v1 else MOUNT / v2[1]
        if not v1 and controller not in (parent / "cgroup.subtree_control").read_text().split():
            (parent / "cgroup.subtree_control").write_text(f"+{controller}")
        self.path = Path(tempfile.mkdtemp(prefix="pyralog-test-", dir=parent))
        try:
            self.write(*(limit_v1 if v1 else limit_v2))
        except OSError:
            self.close()
            raise

    def write(self, name, value):
        with os.fdopen(os.open(self.path / name, os.O_WRONLY), "w") as file:
            file.write(str(value))

    def oom_kills(self):
        return 0

    def prefix(self):
        """Return the words that run a command in the group."""
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', self.path / "cgroup.procs"]

    def close(self):
        """Remove the group. The children of a killed node take a moment to exit."""
        for _ in range(500):
            with contextlib.suppress(OSError):
                return self.path.rmdir()
            time.sleep(0.02)
        return self.path.rmdir()


class ControlGroup(Group):
    """Limits memory."""

    def __init__(self, limit_bytes):
        super().__init__("memory", ("memory.limit_in_bytes", limit_bytes), ("memory.max", limit_bytes))
        with contextlib.suppress(OSError):  # Swap space would hide an excess. The kernel may lack it.
            self.write("memory.swappiness" if self.is_v1 else "memory.swap.max", 0)
        if self.is_v1:
            with contextlib.suppress(OSError):  # Version 1 counts socket buffers apart, and only if they have a limit.
                self.write("memory.kmem.tcp.limit_in_bytes", 1 << 40)

    def oom_kills(self):
        """Return how many processes of the group the kernel has killed for lack of memory."""
        events = (self.path / ("memory.oom_control" if self.is_v1 else "memory.events")).read_text()
        return int(re.search(r"(?m)^oom_kill (\d+)", events)[1])

    def socket_bytes(self):
        """Return what the buffers of the group's TCP sockets hold, including those of closed ones."""
        if self.is_v1:
            return int((self.path / "memory.kmem.tcp.usage_in_bytes").read_text())
        return int(re.search(r"(?m)^sock (\d+)", (self.path / "memory.stat").read_text())[1])


class CpuQuota(Group):
    """Allows @quota_ms of CPU time in every 100 ms."""

    def __init__(self, quota_ms):
        super().__init__("cpu", ("cpu.cfs_quota_us", 1000 * quota_ms), ("cpu.max", 1000 * quota_ms))

    def throttled_count(self):
        """Return in how many periods the kernel has paused the group."""
        return int(re.search(r"(?m)^nr_throttled (\d+)", (self.path / "cpu.stat").read_text())[1])
