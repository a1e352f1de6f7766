# SPDX-License-Identifier: Apache-2.0
"""Install the wheel on a machine without a compiler, and run the wheel for ARM64 under QEMU."""

import os
import shutil
import sys
import zipfile

from chroot import Chroot, Network, Server, interop, released, run
from shared import ROOT, Case

sys.path.insert(0, str(ROOT / "tools"))
import sysroot

USER_TEST = """
import pyralog

def test_node(pyralog_node):
    with pyralog.Client(pyralog_node.client_address) as client:
        client.create_topic("orders")
"""
USER_PROGRAM = "import pyralog; log = pyralog.Store('data').log('events'); log.append(b'hello'); print(next(iter(log)).value)"


class Wheel(Case):
    def test_install(self):
        """wheel: after pip install on a machine without a compiler, pyralog dev and the pytest fixture work"""
        wheel, chroot = released("wheel", f"pyralog-*_{os.uname().machine}.whl"), Chroot(self.addCleanup)
        run("/usr/bin/python3", "-m", "venv", self.directory / "venv")
        run(self.directory / "venv/bin/pip", "download", f"--dest={chroot.root}/tmp/wheels", wheel, "pytest")
        chroot.shell("apt-get install -y --no-install-recommends python3-venv; ! command -v cc")
        (chroot.root / "tmp" / "test_user.py").write_text(USER_TEST)
        user = {"user": "1234:1234", "directory": "/tmp", "network": Network(self.addCleanup)}
        chroot.shell(f"python3 -m venv venv; venv/bin/pip install --no-index --find-links=wheels wheels/{wheel.name} pytest", **user)

        self.assertIn("1 passed", chroot.shell("venv/bin/pytest test_user.py", **user))
        self.assertIn("hello", chroot.shell(f'venv/bin/python -c "{USER_PROGRAM}"', **user))
        server = Server(self.addCleanup, chroot.command(["venv/bin/pyralog", "dev"], **user))
        server.wait_for("the cluster", lambda: "9194" in server.output())
        chroot.shell("venv/bin/pyralog topic create orders", **user)
        server.stop()

    def test_hardening(self):
        """wheel: the program and the extension module are hardened"""
        run("/usr/bin/python3", "-m", "zipfile", "--extract", released("wheel", f"pyralog-*_{os.uname().machine}.whl"), self.directory)
        self.assert_hardened(self.directory)

    def test_arm64(self):
        """wheel: under QEMU, Debian's Python for ARM64 writes a log with the wheel for that architecture"""

        def unpack_python(path):
            sysroot.unpack(sysroot.configure_apt("arm64", path / "apt"), ["python3", "python3-cffi-backend"], path / "apt", path / "root")
            shutil.rmtree(path / "apt")

        root = interop.cached("python-arm64", unpack_python) / "root"
        with zipfile.ZipFile(released("wheel", "pyralog-*_aarch64.whl", "arm64")) as wheel:
            wheel.extractall(self.directory)
        self.assertIn("hello", run("qemu-aarch64-static", "-L", root, root / "usr/bin/python3", "-c", USER_PROGRAM, cwd=self.directory))
