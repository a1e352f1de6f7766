# SPDX-License-Identifier: Apache-2.0
"""Tests of tools/setup.sh, with fake dpkg-query, apt, sudo, id and compiler programs."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

SETUP = Path(__file__).resolve().parent.parent / "setup.sh"
COMPILERS = ["cc", "gcc-16", "clang", "clang-19", "clang-20", "clang-21", "clang-22"]
FAKES = {
    # Every package in the file `known` is installed, except those in `missing`. `extra` has further lines of output.
    "dpkg-query": """[ "$3" != libc-bin ] || exec cat "$STATE/libc"
grep -vxFf "$STATE/missing" "$STATE/known" | sed 's/.*/ii  &, /'; cat "$STATE/extra" """,
    "apt-get": """echo "$*" >>"$STATE/apt"
"$PYRALOG_SETUP_ROOT/usr/sbin/policy-rc.d"; echo $? >"$STATE/policy"
case "$*" in *update*) exec rm -f "$STATE/stale" ;; esac
[ ! -e "$STATE/stale" ] || exit 100
for word; do ! grep -qxFe "$word" "$STATE/unavailable" || exit 100; done
for word; do sed -i "/^$word$/d" "$STATE/missing"; done""",
    "apt-cache": 'cat "$STATE/clangs"',
    "id": 'cat "$STATE/id"',
    # Of all compilers, only those in the file `c23` know C23.
    **dict.fromkeys(COMPILERS, 'grep -qxF "${0##*/}" "$STATE/c23"'),
    "sudo": """[ -e "$STATE/sudo" ] || exit 1
echo 0 >"$STATE/id"; shift; exec "$@" """,
}


class Setup(unittest.TestCase):
    def setUp(self):
        temporary = tempfile.TemporaryDirectory(prefix="set up ")
        self.addCleanup(temporary.cleanup)
        self.state = Path(temporary.name)
        directory = self.state / "bin"
        directory.mkdir()
        for name, text in FAKES.items():
            path = directory / name
            path.write_text("#!/bin/sh\n" + text + "\n")
            path.chmod(0o755)
        (self.state / "usr/sbin").mkdir(parents=True)
        (self.state / "run").mkdir()
        for name in ("missing", "unavailable", "extra", "clangs"):
            self.put(name, "")
        self.put("libc", "2.36-9+deb12u10")
        self.put("id", "0\n")
        self.put("c23", "cc\n")
        self.path = f"{directory}:{os.environ['PATH']}"
        self.put("known", self.run_setup("--list", "peers")[1])

    def put(self, name, text):
        (self.state / name).write_text(text)

    def run_setup(self, *arguments):
        env = dict(os.environ, STATE=str(self.state), PYRALOG_SETUP_ROOT=str(self.state), PATH=str(self.path), CC="")
        done = subprocess.run(
            ["bash", str(SETUP), *arguments],
            env=env,
            text=True,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            check=False,
            cwd="/",
        )
        return done.returncode, done.stdout + done.stderr

    def apt(self):
        path = self.state / "apt"
        return path.read_text().splitlines() if path.exists() else []

    def test_nothing_missing(self):
        """if no package is missing, nothing is installed or printed"""
        self.assertEqual(self.run_setup("peers"), (0, ""))
        self.assertEqual(self.apt(), [])

    def test_installs(self):
        """as root, only the missing packages are installed"""
        self.put("missing", "meson\n")
        self.assertEqual(self.run_setup("run")[0], 0)
        self.assertEqual(len(self.apt()), 1)
        self.assertIn("--no-install-recommends meson", self.apt()[0])
        self.assertIn("DPkg::Lock::Timeout", self.apt()[0])

    def test_compiler(self):
        """without a C23 compiler, the newest clang that apt knows is installed, or else version 22"""
        self.put("c23", "")
        self.put("known", self.run_setup("--list", "run")[1] + "clang-20\nclang-22\n")
        for known, expected in (("clang-20\nclang-9\nclang-19\nclang-tidy-21\n", "clang-20"), ("clang-14\n", "clang-22"), ("", "clang-22")):
            self.put("clangs", known)
            self.put("missing", "clang-20\nclang-22\n")
            self.assertEqual(self.run_setup("run")[0], 0)
            self.assertIn(f"--no-install-recommends {expected}", self.apt()[-1])
        self.put("c23", "clang-19\n")
        self.put("missing", "clang-20\nclang-22\n")
        self.assertEqual(self.run_setup("run"), (0, ""))

    def test_compiler_without_lists(self):
        """the package lists are fetched before the version of clang is chosen"""
        self.put("c23", "")
        self.put("known", self.run_setup("--list", "run")[1] + "clang-19\n")
        self.put("missing", "clang-19\n")
        self.put("stale", "")
        self.put("bin/apt-cache", '#!/bin/sh\n[ -e "$STATE/stale" ] || echo clang-19\n')
        self.assertEqual(self.run_setup("run")[0], 0)
        self.assertIn("--no-install-recommends clang-19", self.apt()[-1])

    def test_no_service(self):
        """services cannot start during the installation, and policy-rc.d is removed afterward"""
        self.put("missing", "meson\n")
        self.assertEqual(self.run_setup("run")[0], 0)
        self.assertEqual((self.state / "policy").read_text(), "101\n")
        self.assertFalse((self.state / "usr/sbin/policy-rc.d").exists())

    def test_still_missing(self):
        """a package that is still missing after the installation is a failure"""
        self.put("missing", "meson\n")
        (self.state / "bin/apt-get").write_text("#!/bin/sh\nexit 0\n")
        self.assertEqual(self.run_setup("run")[0], 1)

    def test_provided_name(self):
        """a name counts as installed if an installed package provides it"""
        self.put("missing", "meson\nkcat\n")
        self.put("extra", "ii  meson2, other, meson (= 2.0)\nrc  removed, kcat\nii  kcat-doc, \n")
        self.assertEqual(self.run_setup("test"), (0, "setup: installing kcat\n"))

    def test_unavailable_optional_package(self):
        """an optional package that apt lacks is reported, and all others are installed"""
        self.put("missing", "meson\nmold\nvalgrind\n")
        self.put("unavailable", "mold\n")
        for user_id in ("0", "1000"):
            self.put("id", user_id)
            status, output = self.run_setup("test")
            self.assertEqual(status, 0, output)
            self.assertIn("optional package mold is not installed", output)
            self.assertEqual((self.state / "missing").read_text(), "mold\n")

    def test_old_system(self):
        """a system that is too old is told so before anything is installed"""
        self.put("missing", "meson\n")
        self.put("libc", "2.35-0ubuntu3.8")
        status, output = self.run_setup("run")
        self.assertEqual(status, 2)
        self.assertIn("too old to build Pyralog: it has glibc 2.35,", output)
        self.assertEqual(self.apt(), [])

    def test_stale_lists(self):
        """stale package lists are refreshed once"""
        self.put("missing", "meson\n")
        self.put("stale", "")
        self.assertEqual(self.run_setup("run")[0], 0)
        self.assertEqual([" update" in line for line in self.apt()], [False, True, False])

    def test_levels(self):
        """each level extends the one below, and running needs no test or benchmark packages"""
        _, run = self.run_setup("--list", "run")
        _, test = self.run_setup("--list", "test")
        _, peers = self.run_setup("--list", "peers")
        _, platforms = self.run_setup("--list", "platforms")
        for word in ("clang", "cmocka", "rocksdb", "spin"):
            self.assertNotIn(word, run)
        for word in ("clang", "spin", "chromium", "prometheus", "rocksdb"):
            self.assertNotIn(word, test)
        self.assertLess(set(run.split()), set(test.split()))
        self.assertLess(set(test.split()), set(peers.split()))
        self.assertLess(set(test.split()), set(platforms.split()))
        self.assertIn("qemu-user-static", platforms)
        self.assertNotIn("qemu", test + peers)

    def test_plain_user(self):
        """without privileges, the script prints the command and exits with status 2"""
        self.put("missing", "meson\nkcat\n")
        self.put("id", "1000\n")
        status, output = self.run_setup("test")
        self.assertEqual(status, 2)
        self.assertIn("sudo apt-get install -y --no-install-recommends meson kcat", output)
        self.assertEqual(self.apt(), [])

    def test_sudo(self):
        """a user with sudo needs no password prompt"""
        self.put("missing", "meson\n")
        self.put("id", "1000\n")
        self.put("sudo", "")
        self.assertEqual(self.run_setup("run")[0], 0)
        self.assertEqual(len(self.apt()), 1)

    def test_without_dpkg(self):
        """without dpkg, the script lists only what is missing, and succeeds once that is installed"""
        self.path = directory = self.state / "other"
        directory.mkdir()
        for name in ("bash", "dirname"):
            (directory / name).symlink_to(shutil.which(name))
        for name in ("meson", "pkg-config", "python3", "openssl", "cc"):
            (directory / name).write_text("#!/bin/sh\n")
            (directory / name).chmod(0o755)
        self.put("other/cc", '#!/bin/sh\nread line; [ "$line" != "#include <lz4.h>" ]\n')
        status, output = self.run_setup("run")
        self.assertEqual(
            (status, [line.strip() for line in output.splitlines()[1:]]),
            (2, ["the program ninja (Debian's ninja-build)", "the library with the header lz4.h (Debian's liblz4-dev)"]),
        )
        for name in ("cc", "ninja"):
            shutil.copy(directory / "meson", directory / name)
        self.assertEqual(self.run_setup("run"), (0, ""))

    def test_usage(self):
        """an unknown level is a usage error"""
        self.assertEqual(self.run_setup("everything")[0], 2)
        self.assertEqual(self.apt(), [])
