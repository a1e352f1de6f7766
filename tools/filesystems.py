#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run the default unit and cluster tests on several file systems. Prints one TAP case per file system.

    tools/filesystems.py [NAME]...      default: ext4 xfs btrfs tmpfs

Each file system is created in an image file, mounted through a loop device as the tests' TMPDIR,
and always removed afterward. Needs root and the release build. A file system that cannot be
created on this machine is skipped.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import build
import meson_test

ROOT = Path(__file__).resolve().parent.parent
IMAGE_BYTES = 16 << 30  # Sparse. Each store and node preallocates its WAL.
MKFS_COMMANDS = {
    "ext4": ["mkfs.ext4", "-q", "-F"],
    "xfs": ["mkfs.xfs", "-q", "-f"],
    "btrfs": ["mkfs.btrfs", "-q", "-f"],
    "tmpfs": None,
}


def mount(name, scratch):
    """Create the file system @name under @scratch and return its mount point."""
    if os.geteuid() != 0:
        raise build.Unavailable("needs root")
    mount_point = scratch / "mounted here"
    mount_point.mkdir()
    if MKFS_COMMANDS[name] is None:
        build.prepare("mount", "-t", "tmpfs", "-o", f"size={IMAGE_BYTES}", "tmpfs", mount_point)
        return mount_point
    if not shutil.which(MKFS_COMMANDS[name][0]):
        raise build.Unavailable(f"{MKFS_COMMANDS[name][0]} is not installed")
    image = scratch / "image"
    with open(image, "wb") as file:
        file.truncate(IMAGE_BYTES)
    build.prepare(*MKFS_COMMANDS[name], image)
    build.prepare("mount", "-o", "loop", image, mount_point)
    return mount_point


def run(name):
    """Return the Tally of the tests on the file system @name."""
    with tempfile.TemporaryDirectory(prefix="filesystem-", dir=ROOT / "build") as scratch:
        mount_point = mount(name, Path(scratch))
        try:
            return meson_test.run(
                "release",
                "default",
                meson_test.select_suites("default", ["unit", "cluster"]),
                log=name,
                env={"PYRALOG_SCRATCH_DIR": str(mount_point)},
            )
        finally:
            subprocess.run(["umount", "--lazy", str(mount_point)], check=False)


if __name__ == "__main__":
    sys.dont_write_bytecode = not sys.pycache_prefix
    sys.exit(meson_test.report(sys.argv[1:] or list(MKFS_COMMANDS), run))
