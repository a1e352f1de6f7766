# SPDX-License-Identifier: Apache-2.0
"""The architectures of a release, and the directories in which it is built."""

import functools
import os
import re
import shlex
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
OUTPUT = ROOT / "build" / "dist"
WORK = ROOT / "build" / "static"
VERSION = re.search(r"\bversion: '(.*?)'", (ROOT / "meson.build").read_text())[1]


@dataclass(frozen=True)
class Target:
    arch: str  # As Debian and container registries name it.
    cpu: str  # As `uname -m` names it.

    @property
    def triplet(self):
        return f"{self.cpu}-linux-gnu"

    @property
    def directory(self):
        return WORK / self.arch

    @property
    def sysroot(self):
        return self.directory / "sysroot"

    @property
    def libdir(self):
        return self.sysroot / "usr" / "lib" / self.triplet

    @property
    def build(self):
        """Meson's build directory for the library."""
        return self.directory / "pyralog"

    @property
    def tree(self):
        """The files of the archive."""
        return self.directory / "tree"

    @property
    def flags(self):
        """The options with which clang uses only the headers, libraries and runtime of the sysroot."""
        return [f"--target={self.triplet}", f"--sysroot={self.sysroot}"]

    @property
    def compiler(self):
        return ["clang-22", *self.flags]

    @property
    def cpp_compiler(self):
        return ["clang++-22", *self.flags]


TARGETS = {"amd64": Target("amd64", "x86_64"), "arm64": Target("arm64", "aarch64")}


def run(*command, env=None, **options):
    """Return the output of @command. If it fails, exit with the end of that output."""
    words = [str(word) for word in command]
    done = subprocess.run(
        words,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        env={**os.environ, **{name: str(value) for name, value in (env or {}).items()}},
        check=False,
        **options,
    )
    if done.returncode != 0:
        sys.exit(
            "\n".join(done.stdout.splitlines()[-40:]) + f"\npackage: this command failed with status {done.returncode}: {shlex.join(words)}"
        )
    return done.stdout


@functools.cache
def source_time():
    """Return the time that all packed files get, so that the same commit and profile give the same packages."""
    if "SOURCE_DATE_EPOCH" in os.environ:
        return int(os.environ["SOURCE_DATE_EPOCH"])
    if (ROOT / ".git").exists():
        return int(run("git", "-C", ROOT, "log", "-1", "--format=%ct"))
    return int((ROOT / "CHANGELOG.md").stat().st_mtime)
