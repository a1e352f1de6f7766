# SPDX-License-Identifier: Apache-2.0
"""Install the wheel on a machine without a compiler, and run the wheel for ARM64 under QEMU."""

import os
import shutil
import sys
import unittest
import zipfile

from chroot import Chroot, Network, Server, interop, released, run
from build import IS_PYTHON_TOO_OLD, PYTHON_TOO_OLD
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
# Debian's Python is too old, so this one is conda-forge's.
ARM64_PYTHON = "linux-aarch64/python-3.15.1-h0c7c799_100_cp315"
ARM64_PYTHON_SHA256 = "06d875253aa1e46a5ba23c62ff4426ac2b45f7c1bdcc9637528f398241a59fe3"


def unpack_arm64_python(path):
    """Fill @path/root with the C library, Python and cffi for ARM64."""
    root = path / "root"
    sysroot.unpack(sysroot.configure_apt("arm64", path / "apt"), ["libc6"], path / "apt", root)
    shutil.rmtree(path / "apt")
    interop.unpack_conda(ARM64_PYTHON, ARM64_PYTHON_SHA256, root / "usr")
    (packages,) = root.glob("usr/lib/python3.??/site-packages")
    options = ["--only-binary=:all:", "--platform=manylinux2014_aarch64", f"--target={packages}"]
    run(sys.executable, "-m", "pip", "install", *options, interop.CFFI)


@unittest.skipIf(IS_PYTHON_TOO_OLD, PYTHON_TOO_OLD)
class Wheel(Case):
    def test_install(self):
        """wheel: after pip install on a machine without a compiler, pyralog dev and the pytest fixture work"""
        wheel, chroot = released("wheel", f"pyralog-*_{os.uname().machine}.whl"), Chroot(self.addCleanup)
        run(sys.executable, "-m", "venv", self.directory / "venv")
        run(self.directory / "venv/bin/pip", "download", f"--dest={chroot.root}/tmp/wheels", wheel, "pytest")
        # Debian's Python is too old, so the chroot gets a copy of ours. Debian's package brings the libraries that Python needs.
        chroot.shell("apt-get install -y --no-install-recommends python3; ! command -v cc")
        shutil.copytree(sys.base_prefix, chroot.root / "opt" / "python", symlinks=True)
        (chroot.root / "tmp" / "test_user.py").write_text(USER_TEST)
        user = {"user": "1234:1234", "directory": "/tmp", "network": Network(self.addCleanup)}
        chroot.shell("/opt/python/bin/python3 -m venv venv", **user)
        chroot.shell(f"venv/bin/pip install --no-index --find-links=wheels wheels/{wheel.name} pytest", **user)

        self.assertIn("1 passed", chroot.shell("venv/bin/pytest test_user.py", **user))
        self.assertIn("hello", chroot.shell(f'venv/bin/python -c "{USER_PROGRAM}"', **user))
        server = Server(self.addCleanup, chroot.command(["venv/bin/pyralog", "dev"], **user))
        server.wait_for("the cluster", lambda: "9194" in server.output())
        chroot.shell("venv/bin/pyralog topic create orders", **user)
        server.stop()

    def test_hardening(self):
        """wheel: the program and the extension module are hardened"""
        run(sys.executable, "-m", "zipfile", "--extract", released("wheel", f"pyralog-*_{os.uname().machine}.whl"), self.directory)
        self.assert_hardened(self.directory)

    def test_arm64(self):
        """wheel: under QEMU, Python for ARM64 writes a log with the wheel for that architecture"""
        root = interop.cached(f"{ARM64_PYTHON}-{interop.CFFI}".replace("/", "-"), unpack_arm64_python) / "root"
        with zipfile.ZipFile(released("wheel", "pyralog-*_aarch64.whl", "arm64")) as wheel:
            wheel.extractall(self.directory)
        self.assertIn("hello", run("qemu-aarch64-static", "-L", root, root / "usr/bin/python3", "-c", USER_PROGRAM, cwd=self.directory))
