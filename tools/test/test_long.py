# SPDX-License-Identifier: Apache-2.0
"""Tests of sysroot.py, foreign.py and coverage.py."""

import os
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import build
import coverage
import foreign
import sysroot


class TempDirCase(unittest.TestCase):
    def setUp(self):
        temporary = tempfile.TemporaryDirectory(prefix="a long run ")
        self.addCleanup(temporary.cleanup)
        self.directory = Path(temporary.name)


class Sysroot(TempDirCase):
    def test_sources(self):
        """only Debian's apt sources are copied, also for source packages, and for any architecture"""
        etc = self.directory / "apt"
        (etc / "sources.list.d").mkdir(parents=True)
        (etc / "sources.list").write_text("deb [arch=amd64] http://a.example/debian x main\n")
        (etc / "sources.list.d/b.sources").write_text("Types: deb\nURIs: http://b.example/debian-security\nArchitectures: amd64\n")
        (etc / "sources.list.d/c.list").write_text("deb http://c.example/node x main\n")
        sysroot.write_sources(self.directory / "out", etc)
        self.assertEqual(
            {path.name: path.read_text() for path in (self.directory / "out").iterdir()},
            {
                "sources.list": "deb [] http://a.example/debian x main\ndeb-src [] http://a.example/debian x main\n",
                "b.sources": "Types: deb deb-src\nURIs: http://b.example/debian-security\n",
            },
        )

    def test_no_sources(self):
        """a system without Debian sources gets a default one"""
        sysroot.write_sources(self.directory / "out", self.directory / "none")
        self.assertEqual([path.name for path in (self.directory / "out").iterdir()], ["debian.list"])

    def test_release_sources(self):
        """the sources of a named release include its security fixes, and all must be signed with Debian's keys"""
        sysroot.write_release_sources(self.directory / "out", "x")
        rows = [line.split() for line in (self.directory / "out/debian.list").read_text().splitlines()]
        self.assertEqual({row[1] for row in rows}, {"[signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]"})
        for kind in "deb", "deb-src":
            self.assertEqual([row[3] for row in rows if row[0] == kind], ["x", "x-updates", "x-security"])

    def test_links(self):
        """an absolute link points into the sysroot, not into the host system"""
        for name in ("lib", "usr/lib"):
            (self.directory / name).mkdir(parents=True)
        (self.directory / "lib/z.so.1").write_text("z")
        (self.directory / "usr/lib/z.so").symlink_to("/lib/z.so.1")
        (self.directory / "usr/lib/y.so").symlink_to("y.so.1")
        sysroot.make_relative(self.directory)
        self.assertEqual((self.directory / "usr/lib/z.so").read_text(), "z")
        self.assertEqual(os.readlink(self.directory / "usr/lib/y.so"), "y.so.1")


class Foreign(TempDirCase):
    def test_no_emulator(self):
        """without its emulator an architecture is skipped, and the reason says what to install"""
        with mock.patch("shutil.which", return_value=None):
            self.assertRaisesRegex(build.Unavailable, "setup.sh platforms", foreign.prepare, "s390x")

    def test_space(self):
        """if the path contains a space, an architecture is skipped before any download"""
        with (
            mock.patch("shutil.which", return_value="/bin/true"),
            mock.patch.object(foreign, "ROOT", Path("/a b")),
            mock.patch.object(foreign.sysroot, "make") as make,
        ):
            self.assertRaisesRegex(build.Unavailable, "space", foreign.prepare, "arm64")
            make.assert_not_called()

    def test_early_end(self):
        """a writer that exits early or gets no acknowledgments is a failure"""
        acks = self.directory / "acks"
        # Instead of sleeping, wait until the writer has exited, or do not wait at all.
        for command, wait, text in (
            (["false"], lambda _: os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT), "exited early"),
            (["sh", "-c", "exec sleep 1000", "writer"], lambda _: None, "only 0 appends"),
        ):
            with mock.patch.object(foreign, "program", return_value=command), mock.patch("time.sleep", wait):
                self.assertIn(text, foreign.write_and_kill("s390x", self.directory / "store", acks))

    def test_programs(self):
        """a cross-compiled program runs under the emulator, and a native one does not"""
        self.assertIn("qemu-s390x-static", foreign.program("s390x", "pyralog")[0])
        self.assertEqual(len(foreign.program("release", "pyralog")), 1)


class Coverage(TempDirCase):
    def test_not_counted(self):
        """branches on all lines of an assertion are ignored, and no others"""
        path = self.directory / "a.c"
        path.write_text("    ASSERT(a &&\n           b); /* X-1 */\n    if (c) {\n    if (MUTANT(d)) {\n        e();\n")
        self.assertEqual(coverage.uncounted_lines(path), {1, 2, 4})

    def test_minimums(self):
        """each core module must reach the minimum of branches by itself"""
        rows = {name: (100, 100, 85, 100) for name in [*coverage.CORE_MODULES, "all"]} | {"cli": (0, 100, 0, 100)}
        self.assertEqual(coverage.shortfalls(rows), [])
        (message,) = coverage.shortfalls(rows | {"wal": (100, 100, 849, 1000)})
        self.assertIn("branch coverage of wal is 84.9%", message)

    def test_totals(self):
        """a header's counters are summed over all object files"""
        path = self.directory / "a.h"
        path.write_text("one\nASSERT(x);\n")
        file = coverage.File(path)
        for counts in ((0, 3), (0, 0)):
            file.add({"line_number": 1, "count": sum(counts), "branches": [{"count": count} for count in counts]})
            file.add({"line_number": 2, "count": 0, "branches": [{"count": 0}, {"count": 0}]})
        self.assertEqual(file.totals(), (1, 2, 1, 2))
