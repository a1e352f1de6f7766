# SPDX-License-Identifier: Apache-2.0
"""A Debian virtual machine under QEMU's software emulation.

    guest = Guest(self.addCleanup, "trixie", "example")
    guest.boot(cores=2, memory_mib=1024)
    guest.run("uname -r")                  a bash script, which must succeed
    guest.cut_power()                      the disk keeps its contents for the next boot

The guest has no network card unless the test provides a private network. The host's directory `guest.share` is the
guest's /share. Emulation is many times slower than the host, so the time limit only catches hangs.

Prefer one core. The clock of such a guest advances by a nanosecond per instruction, and follows the host's only while
the guest is idle. A busy host then does not make timeouts expire in the guest. QEMU cannot do this for parallel cores.
"""

import os
import re
import shlex
import shutil
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from chroot import NATIVE_ARCH, interop, run, wait_for
import images

SECONDS_MAX = 1800  # Only for hangs. The longest scripts are those of the weak user.
POLL_SECONDS = 2
# These save CPU time, and keep the kernel from treating a busy host as faulty hardware. Without random addresses,
# the emulator can reuse the code that it has translated for an earlier process.
KERNEL_OPTIONS = (
    "root=/dev/vda rw console=ttyS0 quiet panic=-1 net.ifnames=0 "
    "mitigations=off norandmaps cryptomgr.notests nowatchdog no_timer_check tsc=reliable"
)
# Temporary files go to the guest's own disk.
MOUNT_HOST = """
mount -t 9p -o ro,trans=virtio,msize=512000,cache=loose,X-mount.mkdir host /host
for directory in dev proc sys var/tmp; do mount --rbind /$directory /host/$directory; done
printf '#!/bin/sh\\nTMPDIR=/var/tmp exec chroot /host "$@"\\n' >/usr/local/bin/on-host-files
chmod +x /usr/local/bin/on-host-files
"""


class Job:
    """A script that has been started in a guest."""

    def __init__(self, guest, path):
        self.guest = guest
        self.path = path

    def read(self, suffix):
        path = self.path.with_suffix(suffix)
        return path.read_text(errors="replace") if path.exists() else ""

    def output(self):
        """Return the standard output and standard error so far."""
        return self.read(".output")

    def has_ended(self):
        self.guest.check_running()
        return self.read(".status").endswith("\n")

    def wait(self):
        """Return the exit status."""
        wait_for(f"the end of: {self.path.read_text()}", self.has_ended, SECONDS_MAX)
        return int(self.read(".status"))

    def result(self):
        """Return the output of the script, which must succeed."""
        status = self.wait()
        assert status == 0, f"{self.path.read_text()}\nexited with status {status}:\n{self.output()[-4000:]}"
        return self.output()


class Guest:
    """A new installation of the Debian @release. It exists until the test's @cleanup.

    Its logs and all scripts with their output are then saved in build/interop/logs/guest-@name.log.
    """

    def __init__(self, cleanup, release, name):
        if os.geteuid() != 0 or NATIVE_ARCH != "amd64":
            raise unittest.SkipTest("installing a guest needs root on x86-64")
        self.name = name
        self.image = images.provide(release)
        self.directory = Path(tempfile.mkdtemp(prefix="pyralog-guest-"))
        self.share = self.directory / "share"
        self.emulator = None
        self.jobs = []
        (self.share / "jobs").mkdir(parents=True)
        (self.directory / "console.log").touch()
        cleanup(self.close)
        run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", self.image / "disk.img", self.directory / "disk")

    def boot(self, cores=1, memory_mib=1024, network=None, shares_host=False):
        """Start the guest. With a chroot.Network, the guest's eth0 is connected to that network's tap0.

        If it @shares_host, `on-host-files COMMAND` runs a command of the host, with the host's files read-only.
        """
        ready = self.share / "jobs" / "ready"
        ready.unlink(missing_ok=True)
        prefix, card = [], "none"
        if network:
            prefix, card = network.enter, "tap,ifname=tap0,script=no,downscript=no,model=virtio-net-pci"
        command = [
            "setpriv",
            "--pdeathsig=KILL",
            *prefix,
            "qemu-system-x86_64",
            "-accel",
            "tcg",
            "-cpu",
            "Westmere,+rdrand",
            "-smp",
            str(cores),
            "-m",
            str(memory_mib),
            "-nodefaults",
            "-display",
            "none",
            "-no-reboot",
            "-nic",
            card,
            "-kernel",
            self.image / "vmlinuz",
            "-initrd",
            self.image / "initrd.img",
            "-append",
            KERNEL_OPTIONS,
            "-drive",
            "file=disk,format=qcow2,if=virtio,cache=unsafe",
            "-virtfs",
            "local,path=share,mount_tag=share,security_model=none",
            "-chardev",
            "file,id=console,path=console.log,append=on",
            "-serial",
            "chardev:console",
            "-serial",
            "stdio",
        ]
        if shares_host:
            command += ["-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap"]
        if cores == 1:
            command += ["-icount", "shift=0"]
        self.emulator = subprocess.Popen(command, cwd=self.directory, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)

        def is_ready():
            self.check_running()
            return ready.exists()

        wait_for("the guest to boot", is_ready, SECONDS_MAX)
        if shares_host:
            self.run(MOUNT_HOST)

    def console(self):
        return (self.directory / "console.log").read_text(errors="replace")

    def check_running(self):
        status = self.emulator.poll()
        assert status is None, f"QEMU exited with status {status}:\n{self.console()[-4000:]}"

    def cut_power(self):
        """Stop the guest at once. It loses its page cache, and keeps at least what it has flushed to the disk."""
        self.emulator.kill()
        self.emulator.communicate()
        self.emulator = None

    def copy(self, path):
        """Copy the host's file @path to the shared directory, and return its path in the guest."""
        shutil.copy(path, self.share)
        return f"/share/{path.name}"

    def install_program(self, path):
        """Make the host's program @path a command in the guest, with the host's shared libraries."""
        name = path.name
        (self.share / name).mkdir()
        for file in [path, *re.findall(r"(/.*) \(0x", run("ldd", path))]:
            shutil.copy(file, self.share / name)
        command = f'exec /opt/{name}/ld-linux-x86-64.so.2 --library-path /opt/{name} /opt/{name}/{name} "$@"'
        self.run(f"""
            cp -r /share/{name} /opt
            printf '#!/bin/sh\\n%s\\n' {shlex.quote(command)} >/usr/local/bin/{name}
            chmod +x /usr/local/bin/{name}""")

    def start(self, script, user=None):
        """Start the bash @script as root, or as @user. The script ends at the first command that fails."""
        if user:
            script = f"cd ~{user}; runuser -u {user} -- bash -eo pipefail -c {shlex.quote(script)}"
        job = Job(self, self.share / "jobs" / str(len(self.jobs)))
        self.jobs.append(job)
        job.path.write_text(script)
        self.emulator.stdin.write(f"{job.path.name}\n".encode())
        return job

    def run(self, script, user=None):
        """Return the output of @script, which must succeed."""
        return self.start(script, user).result()

    def wait_until(self, script, user=None):
        """Repeat @script until it succeeds, and return its output."""
        deadline = time.monotonic() + SECONDS_MAX
        while True:
            job = self.start(script, user)
            if job.wait() == 0 or time.monotonic() > deadline:
                return job.result()
            time.sleep(POLL_SECONDS)

    def close(self):
        try:
            if self.emulator and self.jobs:
                self.start("journalctl --merge --no-pager").wait()
        finally:
            if self.emulator:
                self.cut_power()
            scripts = [f"$ {job.path.read_text()}\n{job.output()}" for job in self.jobs]
            interop.save_log(f"guest-{self.name}", "\n".join([self.console(), *scripts]))
            shutil.rmtree(self.directory)
