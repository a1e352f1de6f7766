# SPDX-License-Identifier: Apache-2.0
"""Tests of tools/run.sh and tools/link.sh in a fresh clone, with fake meson and ninja programs."""
import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

TOOLS = Path(__file__).resolve().parent.parent
PROGRAMS = ["pyralog", "pyralog-load", "pyralog-sim"]
FAKES = {
    # meson setup --native-file FILE BUILD SOURCE. The real one also creates these links.
    "meson": """[ -e "$5/meson.build" ] || exit 9
mkdir -p "$4/src/cli" "$4/src/lib" && cd "$4/src/lib" && touch ../../build.ninja
ln -s libpyralog.so.0 libpyralog.so; ln -s libpyralog.so.0.1.0 libpyralog.so.0""",
    # ninja -C BUILD TARGET... Each target prints its name and exits, so the demonstration fails.
    "ninja": """cd "$2"; shift 2
for target; do printf '#!/bin/sh\\necho %s\\n' "$target" >"$target"; chmod +x "$target"; done""",
}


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
        (self.root / "meson.build").write_text("")
        for name, text in FAKES.items():
            (self.fakes / name).write_text(f"#!/bin/sh\n{text}\n")
            (self.fakes / name).chmod(0o755)
        # Leave out the directories of a real Pyralog installation, and /usr/local/bin in particular.
        system = self.home / "system"
        system.mkdir()
        for name in "bash dirname mkdir flock readlink ln touch chmod mktemp seq grep sleep rm".split():
            (system / name).symlink_to(shutil.which(name))
        self.env = {"HOME": str(self.home), "PATH": f"{self.user_bin}:{self.fakes}:{system}"}

    def shell(self, command, cwd="/", **env):
        return subprocess.run(["bash", "-c", command, self.root], env={**self.env, **env}, cwd=cwd,
                              text=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, check=False).stdout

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
        """afterward all programs are on the PATH, and the libraries are in build/lib"""
        self.assertIn("are now on your PATH", self.run_script())
        self.assertEqual(self.shell(";".join(PROGRAMS)).split(), [f"src/cli/{name}" for name in PROGRAMS])
        for name in ("libpyralog.so", "libpyralog.so.0", "libpyralog.a"):
            self.assertTrue((self.root / "build/lib" / name).exists(), name)

    def check_export_line(self, output):
        line = next(line for line in output.splitlines() if "export PATH" in line)
        self.assertEqual(self.shell(f"{line}; pyralog-sim"), "src/cli/pyralog-sim\n")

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
        """nothing is created outside build/ during a test run, or if the user opts out"""
        for env in ({"PYRALOG_ROOT": str(self.root)}, {"PYRALOG_LINK_DIRS": ""}):
            self.check_export_line(self.run_script(**env))
            self.assertEqual(os.listdir(self.user_bin), [])
