# SPDX-License-Identifier: Apache-2.0
"""An ext4 file system on a model of a cloud volume or a flash card, which counts its requests. Requires root, a loop device and FUSE.

    disk = modeled_disk.attach(cluster, modeled_disk.CARD)[1]
    cluster.start()
    before = disk.counts()
    ...
    written_bytes = (disk.counts() - before).written_bytes

The loop device's image is a FUSE file, which modeled_disk.c serves from memory. Only the blocks that were written take memory.
"""

import collections
import contextlib
import ctypes
import os
import struct
import subprocess
from pathlib import Path

import failing_disk
import harness

MFD_CLOEXEC = 1
PROGRAM = "test/harness/modeled_disk"


class Model(collections.namedtuple("Model", "operations_per_s bytes_per_s latency_us flush_us size_bytes")):
    def slowed(self, factor):
        """Return a device on which everything takes @factor times as long."""
        rates = (self.operations_per_s // factor, self.bytes_per_s // factor)
        return Model(*rates, self.latency_us * factor, self.flush_us * factor, self.size_bytes)


VOLUME = Model(3000, 125 << 20, 600, 0, 32 << 30)  # A default cloud volume, which has no volatile cache.
CARD = Model(500, 15 << 20, 500, 3000, 16 << 30)  # The flash card of a gateway.


class Counts(collections.namedtuple("Counts", "reads writes flushes read_bytes written_bytes busy_ns")):
    """The requests that a device has received: struct counts of modeled_disk.c."""

    LAYOUT = struct.Struct("6Q")

    def __sub__(self, earlier):
        return Counts(*(now - before for now, before in zip(self, earlier)))


def run(*words, **options):
    return subprocess.run(words, check=True, capture_output=True, text=True, **options).stdout.strip()


def open_memory_file(name):
    """Return a new file in memory. A Python that was built for an old C library lacks os.memfd_create."""
    descriptor = ctypes.CDLL(None, use_errno=True).memfd_create(name.encode(), MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), f"cannot create the memory file '{name}'")
    return open(descriptor, "rb")


class ModeledDisk:
    """An empty file system on a device of @model, mounted on the new @directory. Raises OSError or CalledProcessError if this
    machine cannot mount it."""

    def __init__(self, directory, model):
        self.place, self.model = directory, model
        program, file = harness.program().parents[2] / PROGRAM, directory.with_suffix(".device")
        if not program.exists():
            raise harness.ClusterError(f"{program} is missing; build the target {PROGRAM}")
        directory.mkdir()
        file.touch()
        with contextlib.ExitStack() as stack, contextlib.ExitStack() as temporary:
            self.shared = stack.enter_context(open_memory_file("counts"))
            image = temporary.enter_context(open_memory_file("image")).fileno()
            os.ftruncate(self.shared.fileno(), Counts.LAYOUT.size)
            os.ftruncate(image, model.size_bytes)
            # With lazy initialization, the kernel would write the inode tables during a measurement.
            run("mkfs.ext4", "-q", "-F", "-b4096", "-Elazy_itable_init=0", f"/proc/self/fd/{image}", pass_fds=[image])
            with failing_disk.mount_fuse_file(file) as channel:
                # The loop device keeps the file in use, and the file system keeps the loop device in use.
                temporary.callback(subprocess.run, ["umount", "--lazy", file], check=False)
                os.set_blocking(channel.fileno(), False)
                descriptors = [channel.fileno(), image, self.shared.fileno()]
                numbers = [*descriptors, model.operations_per_s, model.bytes_per_s, model.latency_us, model.flush_us]
                # In a session of its own, it outlives an interrupted test until the file system is unmounted.
                subprocess.run(
                    ["setsid", "--fork", program, *map(str, numbers)],
                    pass_fds=descriptors,
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    check=True,
                )
            device = run("losetup", "--find", "--show", "--direct-io=on", file)
            temporary.callback(run, "losetup", "--detach", device)
            # A loop device remembers if an earlier user has turned off its flushes.
            Path("/sys/block", Path(device).name, "queue/write_cache").write_text("write back")
            run("mount", device, directory)
            stack.callback(subprocess.run, ["umount", "--lazy", directory], check=False)
            self.close = stack.pop_all().close

    def counts(self):
        return Counts(*Counts.LAYOUT.unpack(os.pread(self.shared.fileno(), Counts.LAYOUT.size, 0)))

    def sync(self):
        """Write the file system's dirty pages to the device."""
        run("sync", "--file-system", self.place)

    def trim(self):
        """Release the memory of deleted files."""
        self.sync()
        run("fstrim", self.place)


def attach(cluster, model):
    """Put the data of each node of @cluster, which must not have been started, on a disk of its own. Return the disks by node."""
    for number, node in cluster.nodes.items():
        cluster.disks[number] = ModeledDisk(node.data, model)
    return cluster.disks
