# SPDX-License-Identifier: Apache-2.0
"""The built packages, a clean Debian in a directory, and network namespaces.

Every mount is made in a private mount namespace of one command, so none outlives that command or
is visible when the directory is deleted.
"""

import functools
import hashlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from shared import ROOT

sys.path[:0] = [str(ROOT / "test" / "interop"), str(ROOT / "test" / "harness")]
import interop  # noqa: E402
from harness import wait_for  # noqa: E402

PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
SECONDS_MAX = 1800
NATIVE_ARCH = "arm64" if os.uname().machine == "aarch64" else "amd64"


def run(*words, **options):
    """Return the output of a command, which must succeed."""
    done = subprocess.run(
        [str(word) for word in words],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        text=True,
        stderr=subprocess.STDOUT,
        errors="replace",
        timeout=SECONDS_MAX,
        check=False,
        **options,
    )
    assert done.returncode == 0, f"{shlex.join(map(str, words))}: status {done.returncode}\n{done.stdout[-4000:]}"
    return done.stdout


@functools.cache
def build_packages(*arguments):
    subprocess.run([ROOT / "tools" / "package.sh", *arguments], stdin=subprocess.DEVNULL, stdout=sys.stderr, check=True)


def package(name):
    """Return the path of a Debian package, built from the current sources."""
    build_packages("deb")
    (path,) = (ROOT / "build" / "deb").glob(f"{name}_*.deb")
    return path


def released(kind, pattern, arch=NATIVE_ARCH):
    """Return the one file in build/dist that matches @pattern, after building the @kind for @arch and checking its checksum."""
    build_packages(kind, f"--arch={arch}")
    (path,) = (ROOT / "build" / "dist").glob(pattern)
    assert f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" in path.with_name("SHA256SUMS").read_text()
    return path


class Network:
    """A network namespace with a loopback interface. It exists until the test's @cleanup."""

    def __init__(self, cleanup):
        self.holder = subprocess.Popen(
            ["unshare", "--net", "sh", "-c", "ip link set lo up && echo && exec cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        cleanup(self.holder.communicate)
        assert self.holder.stdout.readline(), "cannot create a network namespace"
        self.enter = ["nsenter", f"--net=/proc/{self.holder.pid}/ns/net"]

    def ip(self, *commands):
        for command in commands:
            run(*self.enter, "ip", *command.split())


class Chroot:
    """A copy of a minimal Debian, by default Debian 12. It exists until the test's @cleanup."""

    def __init__(self, cleanup, release="bookworm"):
        if os.geteuid() != 0:
            raise unittest.SkipTest("a chroot needs root")
        base = interop.cached(f"debian-{release}", lambda path: run("debootstrap", "--variant=minbase", release, path))
        self.directory = Path(tempfile.mkdtemp(prefix="pyralog-chroot-"))
        cleanup(shutil.rmtree, self.directory)
        self.root = self.directory / "root"
        run("cp", "-a", base, self.root)
        shutil.copy("/etc/resolv.conf", self.root / "etc")
        (self.root / "etc" / "hosts").write_text("127.0.0.1 localhost\n")

    def command(self, words, network=None, user="0:0", environment=None, directory="/", mounts=None):
        """Return a command line that runs @words as process 1 in the chroot.

        With @mounts, which is {path in the chroot: path outside}, the rest of the chroot is read-only.
        """
        steps = [["mount", "--bind", self.root, self.root]]
        if mounts is not None:
            steps += [["mount", "--bind", source, f"{self.root}{target}"] for target, source in mounts.items()]
            steps.append(["mount", "-o", "remount,bind,ro", self.root])
        steps.append(["mount", "-t", "proc", "proc", self.root / "proc"])
        uid, gid = user.split(":")
        drop = (
            ["setpriv", f"--reuid={uid}", f"--regid={gid}", "--clear-groups", "--no-new-privs", "--bounding-set=-all", "--pdeathsig=KILL"]
            if uid != "0"
            else []
        )
        variables = {"PATH": PATH, "DEBIAN_FRONTEND": "noninteractive", **(environment or {})}
        steps.append(
            [
                "exec",
                "chroot",
                self.root,
                "env",
                "-i",
                "-C",
                directory,
                *(f"{name}={value}" for name, value in variables.items()),
                *drop,
                *words,
            ]
        )
        script = " && ".join(shlex.join(map(str, step)) for step in steps)
        return [
            "setpriv",
            "--pdeathsig=KILL",
            *(network.enter if network else []),
            "unshare",
            "--mount",
            "--pid",
            "--kill-child",
            "sh",
            "-c",
            script,
        ]

    def shell(self, script, **options):
        return run(*self.command(["sh", "-ec", script], **options))


class Server:
    """A running Chroot.command. It is killed at the test's @cleanup."""

    def __init__(self, cleanup, command):
        self.log = tempfile.TemporaryFile("a+")
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log)
        cleanup(self.log.close)
        cleanup(self.process.wait)
        cleanup(self.process.kill)

    def output(self):
        self.log.seek(0)
        return self.log.read()[-4000:]

    def wait_for(self, what, condition):
        def check():
            assert self.process.poll() is None, f"the node exited with status {self.process.returncode}"
            return condition()

        try:
            wait_for(what, check)
        except Exception as error:
            raise AssertionError(f"{error}\n{self.output()}") from None

    def stop(self):
        """Send SIGTERM to process 1, as systemd and container engines do, and expect a clean exit."""
        pid = self.process.pid
        os.kill(int(run("pgrep", "--parent", pid)), signal.SIGTERM)
        assert self.process.wait(SECONDS_MAX) == 0, self.output()
