# SPDX-License-Identifier: Apache-2.0
"""Test the packages of tools/package.sh in a clean Debian 12 chroot.

systemd does not run in a chroot. The test checks the unit with systemd-analyze, and then runs its
command as its user, with a read-only root and without capabilities.
"""

import contextlib
import re
import select
import shutil
import socket

from chroot import Chroot, Network, Server, package, run
from shared import ROOT, Case

NAMES = ["pyralog", "libpyralog1", "libpyralog-dev"]
UNIT = "lib/systemd/system/pyralog.service"


class Packages(Case):
    def test_lintian(self):
        """packages: lintian reports no error and no warning"""
        self.run_program(["lintian", "--fail-on=error,warning", *map(package, NAMES)], timeout=900)

    def test_hardening(self):
        """packages: every program and library is hardened"""
        for name in NAMES:
            self.run_program(["dpkg-deb", "--extract", package(name), self.directory])
        self.assert_hardened(self.directory)

    def start_unit(self, chroot, network):
        unit = dict(re.findall(r"^(\w+)=(.*)$", (chroot.root / UNIT).read_text(), re.M))
        self.assertNotIn("DynamicUser", unit)
        self.assertTrue((chroot.root / unit["ConditionPathExists"][1:]).exists())
        user = chroot.shell(f"echo $(id -u {unit['User']}):$(id -g {unit['User']})").strip()
        self.assertIn(int(user.split(":")[0]), range(100, 1000))
        state, notify_path = f"/var/lib/{unit['StateDirectory']}", chroot.root / "run" / "notify"
        notify_path.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify:
            # The whole path may be too long for a socket address.
            with contextlib.chdir(notify_path.parent):
                notify.bind(notify_path.name)
            notify_path.chmod(0o666)
            server = Server(
                self.addCleanup,
                chroot.command(
                    unit["ExecStart"].split(),
                    network,
                    user,
                    {"NOTIFY_SOCKET": "/run/notify"},
                    unit["WorkingDirectory"],
                    {state: f"{chroot.root}{state}"},
                ),
            )
            server.wait_for("READY=1", lambda: select.select([notify], [], [], 0)[0] and b"READY=1" in notify.recv(999))
        return server

    def test_life_cycle(self):
        """packages: install, start, reinstall, build against the library, and purge in a clean Debian 12"""
        chroot, network = Chroot(self.addCleanup), Network(self.addCleanup)
        for path in (*map(package, NAMES), ROOT / "examples" / "append.c"):
            shutil.copy(path, chroot.root / "tmp")
        install = "apt-get install -y --no-install-recommends"
        # Record what the package's scripts would ask of a running systemd.
        (chroot.root / "run/systemd/system").mkdir(parents=True)
        (chroot.root / "usr/bin/systemctl").write_text('#!/bin/sh\necho "$*" >>/tmp/systemctl.log\n')
        (chroot.root / "usr/bin/systemctl").chmod(0o755)
        chroot.shell(f"apt-get update; {install} /tmp/pyralog_*.deb")
        self.assertEqual(list(chroot.root.glob("etc/systemd/system/*/pyralog.service")), [])
        self.assertEqual(chroot.shell("stat -c '%U %a' /var/lib/pyralog"), "pyralog 700\n")
        self.assertEqual(
            run("systemd-analyze", "verify", "--man=no", "--recursive-errors=no", f"--root={chroot.root}", chroot.root / UNIT), ""
        )
        run("systemd-analyze", "security", "--offline=yes", "--threshold=50", chroot.root / UNIT)

        server = self.start_unit(chroot, network)
        chroot.shell("pyralog topic create orders; echo hello | pyralog produce orders", network=network)
        chroot.shell(
            "echo 'syntax = \"proto3\"; message Order {}' >/tmp/order.proto; pyralog schema register order /tmp/order.proto",
            network=network,
        )
        server.stop()
        chroot.shell("echo '// edited' >>/etc/pyralog/node.json; dpkg -i /tmp/pyralog_*.deb; grep edited /etc/pyralog/*")
        server = self.start_unit(chroot, network)
        self.assertIn("hello\n", chroot.shell("pyralog consume orders", network=network))
        server.stop()

        chroot.shell(f"{install} /tmp/libpyralog*.deb gcc libc6-dev pkg-config")
        output = chroot.shell("cd /tmp; cc append.c -o append $(pkg-config --cflags --libs pyralog); ./append data")
        self.assertIn("0: hello\n", output)

        self.assertNotRegex(chroot.shell("cat /tmp/systemctl.log"), "(start|stop) .*pyralog")
        chroot.shell(f"apt-get purge -y {' '.join(NAMES)}")
        self.assertIn("stop pyralog.service", chroot.shell("cat /tmp/systemctl.log"))
        self.assertEqual(chroot.shell("find /etc /usr /var/lib/systemd -iname '*pyralog*' -o -name 'pyr_*'"), "")
        self.assertTrue(any((chroot.root / "var/lib/pyralog/data").iterdir()), "purging must keep the data")
