# SPDX-License-Identifier: Apache-2.0
"""An ext4 file system on a device that can have a bad sector. Requires root, a loop device and FUSE.

The loop device's image is a FUSE file, which a child process serves. Reading the bad sector fails, and writing it heals it, as on
a disk that remaps sectors. The structures below are those of <linux/fuse.h>.
"""

import contextlib
import ctypes
import errno
import fcntl
import itertools
import mmap
import os
import stat
import struct
import subprocess

BLOCK_BYTES, SECTOR_BYTES, TRANSFER_BYTES = 4096, 512, 128 << 10
GETATTR, OPEN, READ, WRITE, RELEASE, FSYNC, FLUSH, INIT, INTERRUPT = 3, 14, 15, 16, 18, 20, 25, 26, 36
REQUEST_HEADER_BYTES = WRITE_HEADER_BYTES = 40
FUSE_BIG_WRITES, FOPEN_DIRECT_IO, FIBMAP = 1 << 5, 1, 1
NO_SECTOR = -1
# The errors that Linux's block layer has for a bad sector. Direct reads get each in turn, and the page cache turns them all into EIO.
ERRORS = [errno.ENODATA, errno.EILSEQ, errno.EIO]


@contextlib.contextmanager
def mount_fuse_file(path):
    """Mount a FUSE file on the file @path, and yield the channel on which the kernel sends its requests."""
    with open("/dev/fuse", "r+b", buffering=0) as channel:
        options = f"fd={channel.fileno()},rootmode={stat.S_IFREG:o},user_id=0,group_id=0,allow_other"
        if ctypes.CDLL(None, use_errno=True).mount(b"test_disk", bytes(path), b"fuse", 0, options.encode()) != 0:
            raise OSError(ctypes.get_errno(), "cannot mount a FUSE file")
        yield channel


class FailingDisk:
    """A file system of @size_bytes, mounted on the new @directory."""

    def __init__(self, directory, size_bytes):
        self.place, self.size_bytes = directory, size_bytes
        self.bad_sector = ctypes.c_int64.from_buffer(mmap.mmap(-1, 8))  # Its position, shared with the child.
        self.bad_sector.value = NO_SECTOR
        self.errors = itertools.cycle(ERRORS)
        image, device = directory.with_suffix(".image"), directory.with_suffix(".device")
        directory.mkdir()
        device.touch()
        with open(image, "wb") as file:
            file.truncate(size_bytes)
        subprocess.run(["mkfs.ext4", "-q", "-F", f"-b{BLOCK_BYTES}", image], check=True, capture_output=True)
        with contextlib.ExitStack() as stack:
            self.mount_device(image, device)
            stack.callback(subprocess.run, ["umount", "--lazy", device], check=False)
            # Without direct I/O, a loop device reports every error as EIO.
            loop = subprocess.check_output(["losetup", "--find", "--show", "--direct-io=on", device], text=True).strip()
            try:
                subprocess.run(["mount", loop, directory], check=True, capture_output=True)
            finally:
                subprocess.run(["losetup", "--detach", loop], check=False)  # This takes effect after the unmount.
            stack.callback(subprocess.run, ["umount", "--lazy", directory], check=False)
            self.close = stack.pop_all().close

    def mount_device(self, image, device):
        with open(image, "r+b", buffering=0) as file, mount_fuse_file(device) as channel:
            if os.fork() == 0:
                try:
                    self.serve(channel, file.fileno())
                finally:
                    os._exit(0)

    def serve(self, channel, image):
        """Respond to the kernel until the last use of the mount has ended, which makes the read fail."""
        while request := channel.read(2 * TRANSFER_BYTES):
            _, kind, unique = struct.unpack_from("IIQ", request)
            if kind != INTERRUPT:
                error, body = self.respond(image, kind, request[REQUEST_HEADER_BYTES:])
                channel.write(struct.pack("IiQ", 16 + len(body), -error, unique) + body)

    def respond(self, image, kind, body):
        """Return an errno value and the body of the response."""
        if kind == INIT:
            return 0, struct.pack("IIIIHHI", 7, 22, 0, FUSE_BIG_WRITES, 0, 0, TRANSFER_BYTES)
        if kind == GETATTR:
            return 0, struct.pack("16xQQ44xII20x", 1, self.size_bytes, stat.S_IFREG | 0o600, 1)
        if kind == OPEN:
            return 0, struct.pack("QI4x", 0, FOPEN_DIRECT_IO)
        if kind not in (READ, WRITE):
            return 0 if kind in (RELEASE, FSYNC, FLUSH) else errno.ENOSYS, b""
        position, count = struct.unpack_from("8xQI", body)
        is_bad = position <= self.bad_sector.value < position + count
        if kind == READ:
            return (next(self.errors), b"") if is_bad else (0, os.pread(image, count, position))
        if is_bad:
            self.bad_sector.value = NO_SECTOR
        return 0, struct.pack("I4x", os.pwrite(image, body[WRITE_HEADER_BYTES:], position))

    def break_sector(self, path, position):
        """Make the sector at byte @position of the file @path unreadable, and drop the file from the page cache."""
        with open(path, "rb") as file:
            os.fsync(file)
            (block,) = struct.unpack("i", fcntl.ioctl(file, FIBMAP, struct.pack("i", position // BLOCK_BYTES)))
            self.bad_sector.value = block * BLOCK_BYTES + position % BLOCK_BYTES // SECTOR_BYTES * SECTOR_BYTES
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def has_bad_sector(self):
        return self.bad_sector.value != NO_SECTOR
