# SPDX-License-Identifier: Apache-2.0
"""Tests of tools/run.sh and tools/link.sh in a fresh clone, with a fake build."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

TOOLS = Path(__file__).resolve().parent.parent
PROGRAMS = ["pyralog", "pyralog-load"]
# build.py KIND TARGET... Each target prints its name and exits, so the demonstration fails.
FAKE_BUILD = """#!/bin/sh
cd "${2%/tools/build.py}/build" && mkdir -p src/cli && shift 3
for target; do printf '#!/bin/sh\\necho %s\\n' "$target" >"$target"; chmod +x "$target"; done
"""


class Run(unittest.TestCase):
    def setUp(self):
        temporary = tempfile.TemporaryDirectory(prefix="run ")
        self.addCleanup(temporary.cleanup)
        self.home = Path(temporary.name)
        self.root, self.fakes, self.user_bin = (self.home / name for name in ("a tree", "fakes", ".local/bin"))
        for directory in (self.root / "tools", self.fakes, self.user_bin):
            directory.mkdir(parents=True)
        for name in ("run.sh", "link.sh"):
            shutil.copy(TOOLS / name, self.root / "tools")
        (self.root / "tools/setup.sh").write_text("exit 0\n")
        (self.root / "tools/python.sh").write_text("echo python3\n")
        (self.fakes / "python3").write_text(FAKE_BUILD)
        (self.fakes / "python3").chmod(0o755)
        # Leave out the directories of a real Pyralog installation, and /usr/local/bin in particular.
        system = self.home / "system"
        system.mkdir()
        for name in "bash dirname mkdir flock readlink ln touch chmod mktemp seq grep sleep rm".split():
            (system / name).symlink_to(shutil.which(name))
        self.env = {"HOME": str(self.home), "PATH": f"{self.user_bin}:{self.fakes}:{system}"}

    def shell(self, command, cwd="/", **env):
        return subprocess.run(
            ["bash", "-c", command, self.root],
            env={**self.env, **env},
            cwd=cwd,
            text=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            check=False,
        ).stdout

    def run_script(self, **options):
        """Run tools/run.sh. Return the instructions that it would print after the demonstration."""
        self.assertIn("cluster did not start", self.shell('"$0/tools/run.sh"', **options))
        self.assertTrue((self.root / "build/bin/pyralog").exists())
        return self.shell('"$0/tools/link.sh"', **options)

    def test_any_directory(self):
        """the first build works from any directory, and with a space in the path"""
        for directory in ("/", self.root, self.root / "tools"):
            shutil.rmtree(self.root / "build", ignore_errors=True)
            self.run_script(cwd=directory)

    def test_programs_and_libraries(self):
        """afterward two programs are on the PATH, and the simulator and the libraries appear once they are built"""
        self.assertIn("are now on your PATH", self.run_script())
        self.assertIn("are now on your PATH", self.run_script())
        self.assertEqual(self.shell(";".join(PROGRAMS)).split(), [f"src/cli/{name}" for name in PROGRAMS])
        self.shell(
            'python3 -B "$0/tools/build.py" release src/cli/pyralog-sim; mkdir "$0/build/src/lib"; touch "$0/build/src/lib/libpyralog.so"'
        )
        self.assertEqual(self.shell("pyralog-sim"), "src/cli/pyralog-sim\n")
        self.assertTrue((self.root / "build/lib/libpyralog.so").exists())

    def check_export_line(self, output):
        line = next(line for line in output.splitlines() if "export PATH" in line)
        self.assertEqual(self.shell(f"{line}; pyralog-load"), "src/cli/pyralog-load\n")

    def test_existing_program(self):
        """an existing pyralog is neither replaced nor shadowed, and the printed export line works"""
        for directory in (self.user_bin, self.fakes):
            (directory / "pyralog").write_text("#!/bin/sh\necho mine\n")
            (directory / "pyralog").chmod(0o755)
            self.check_export_line(self.run_script())
            self.assertEqual(self.shell("pyralog"), "mine\n")
            (directory / "pyralog").unlink()
            self.assertEqual(os.listdir(self.user_bin), [])

    def test_no_links_outside(self):
        """nothing is created outside build/ if the user opts out"""
        self.check_export_line(self.run_script(PYRALOG_LINK_DIRS=""))
        self.assertEqual(os.listdir(self.user_bin), [])
