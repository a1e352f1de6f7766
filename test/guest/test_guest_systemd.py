# SPDX-License-Identifier: Apache-2.0
"""Run the Debian package under systemd, on the Debian release that has built it."""

import json
import platform
import shutil
import unittest

from chroot import package, run
import sysroot
from guest import Guest
from guest_case import GuestCase, guide_commands
from images import KERNELS
from shared import ROOT

FORWARD_CONFIG = ROOT / "configs" / "forward" / "forward.json"
# Occupies the node's port for Kafka clients.
LISTENER = """perl -MIO::Socket::INET -e '
    $socket = IO::Socket::INET->new(LocalAddr => "127.0.0.1:9092", Listen => 1, ReuseAddr => 1) or die; sleep'"""

# A second node, with other ports.
CENTER = {
    "node": {"data_dir": "/tmp/center"},
    "network": {
        f"{name}_address": f"127.0.0.1:2{port}" for name, port in (("kafka", 9092), ("client", 9192), ("peer", 9193), ("http", 9194))
    },
}


def install_dependencies(guest, deb):
    """Install only the packages that @deb depends on. The host downloads them, because @guest has no network."""
    directory = guest.share / "apt"
    apt = sysroot.configure_apt("amd64", directory)
    shutil.copy(guest.image / "status", directory / "status")
    run(*apt, "install", "--yes", "--download-only", "--no-install-recommends", deb)
    guest.run("dpkg --install /share/apt/cache/archives/*.deb")


class Systemd(GuestCase):
    """The cases share a guest. Each starts with a new installation of the package."""

    @classmethod
    def setUpClass(cls):
        release = platform.freedesktop_os_release().get("VERSION_CODENAME")
        if release not in KERNELS:
            raise unittest.SkipTest("this test needs a package that was built on Debian")
        cls.guest = Guest(cls.addClassCleanup, release, "systemd")
        deb = package("pyralog")
        cls.guest.boot()
        install_dependencies(cls.guest, deb)
        cls.guest.run(f"install -D -t /build/dist {cls.guest.copy(deb)}")

    def setUp(self):
        self.guest.run(guide_commands("install.md", "install ./build/dist/pyralog_"))
        self.addCleanup(self.guest.run, "dpkg --purge pyralog; rm -rf /{etc,var/lib}/pyralog; systemctl reset-failed")

    def show(self, name):
        return self.unit_property("pyralog", name)

    def log(self):
        """Return the log of the running node."""
        return self.guest.run(f"journalctl --sync; journalctl _SYSTEMD_INVOCATION_ID={self.show('InvocationID')}")

    def start_with_records(self):
        self.guest.run("systemctl enable --now pyralog; sync")
        self.guest.run("pyralog topic create events -p 3", "user")
        self.produce(1000)

    def test_life_cycle(self):
        """systemd: the node works in the unit's sandbox, and returns after a crash and after a power cut"""
        self.assertEqual(self.show("ActiveState"), "inactive")
        self.start_with_records()
        pid, watchdog_time = self.show("MainPID"), self.show("WatchdogTimestampMonotonic")
        self.assertEqual(self.guest.run(f"ps -o user= {pid}"), "pyralog\n")
        self.assertRegex(self.log(), "backend=uring")
        self.assertIn("worker_sandbox landlock=on seccomp=on", self.log())
        self.check_schemas()
        self.guest.wait_until(f"[ $(systemctl show -P WatchdogTimestampMonotonic pyralog) -gt {watchdog_time} ]")
        self.guest.run("systemctl reload pyralog; dpkg --install /build/dist/*.deb; sync")
        self.guest.wait_until(f"journalctl _PID={pid} --grep=reloaded")
        self.assertEqual(self.show("MainPID"), pid)

        self.guest.run(f"kill -KILL {pid}")
        self.guest.wait_until("curl -fsS http://localhost:9194/ready")
        self.produce(1000)
        self.guest.cut_power()
        self.guest.boot()
        self.guest.wait_until("curl -fsS http://localhost:9194/ready")
        self.check_records()

        self.guest.run("systemctl stop pyralog")
        self.assertEqual(self.show("Result"), "success")
        self.guest.run("systemctl start pyralog; dpkg --remove pyralog; ! pgrep -x pyralog")

    def test_failing_start(self):
        """systemd: a node whose start fails for a minute starts by itself once the cause is gone"""
        self.guest.run(f"cat >/tmp/listener <<'END'\n{LISTENER}\nEND\nsystemd-run --unit=listener sh /tmp/listener")
        try:
            self.guest.wait_until("ss -ltn | grep :9092")
            self.guest.run("! systemctl start pyralog")
            self.guest.run("sleep 60")
            self.assertEqual(self.show("ActiveState"), "activating")
        finally:
            self.guest.run("systemctl stop listener")
        self.guest.wait_until("curl -fsS http://localhost:9194/ready")

    def test_killed_worker(self):
        """systemd: the node keeps running when a signal or the kernel's OOM killer ends a worker"""
        self.start_with_records()
        pid = self.show("MainPID")
        request, worker = self.start_worker()
        self.guest.run(f"kill -KILL {worker}")
        self.assertIn("error", json.loads(request.result()))

        request, worker = self.start_worker()
        self.guest.run("echo f >/proc/sysrq-trigger")  # Runs the OOM killer, which chooses its own victim.
        self.guest.wait_until("journalctl --unit=pyralog --grep='killed by the OOM killer'")
        self.assertIn(f"Killed process {worker} ", self.guest.run("dmesg"))
        self.assertEqual((self.show("ActiveState"), self.show("MainPID")), ("active", pid))
        self.assertIn("error", json.loads(request.result()))
        self.check_sql("SELECT count(*) FROM events", [[1000]])

    def test_forwarder(self):
        """systemd: the forwarder works in its unit's sandbox, and is restarted after a crash but not after a mistake"""
        unit, config = "pyralog-forward", "/etc/pyralog/forward.json"
        self.start_with_records()
        self.guest.run(f"echo '{json.dumps(CENTER)}' >/tmp/center.json; systemd-run --unit=center pyralog serve --config=/tmp/center.json")
        self.addCleanup(self.guest.run, "systemctl stop center")
        self.guest.run(f"sed 's/kafka1.*9092/localhost:29092/; s/alarms/events/' {self.guest.copy(FORWARD_CONFIG)} >{config}")
        self.guest.run(guide_commands("forward.md", unit))
        self.check_forwarded("127.0.0.1:29092")
        pid = self.unit_property(unit, "MainPID")
        self.assertEqual(self.guest.run(f"ps -o user= {pid}"), "pyralog\n")

        self.guest.run(f"kill -KILL {pid}")
        self.produce(1000)
        self.check_forwarded("127.0.0.1:29092")
        self.guest.run(f"systemctl stop {unit}")
        self.assertEqual(self.unit_property(unit, "Result"), "success")

        self.guest.run(f"sed -i s/bandwidth/misspelled/ {config}; systemctl start {unit}")
        self.guest.wait_until(f"systemctl is-failed {unit}")
        self.assertEqual(self.unit_property(unit, "ExecMainStatus"), "2")

    def test_secure_node(self):
        """systemd: the files of `cluster init`, installed as the guide says, give a node with TLS and logins"""
        self.guest.run("""
            ip address add 192.0.2.1 dev lo
            echo 192.0.2.1 a.example >>/etc/hosts
            pyralog cluster init a.example""")
        self.guest.run("cd pyralog-cluster\n" + guide_commands("install.md", "install -g pyralog"))
        self.guest.run("pyralog topic create events --profile=pyralog-cluster/profile.json")
        self.kcat = "kcat -F pyralog-cluster/kcat.conf -m 120"
        self.produce(1000)
        self.check_records()
