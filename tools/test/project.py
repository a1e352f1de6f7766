# SPDX-License-Identifier: Apache-2.0
"""A small meson project with Pyralog's scripts and test setups, whose tests are shell commands. Its path contains a space."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent


class ProjectCase(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="a clone ")))
        shutil.copytree(ROOT / "tools", self.root / "tools")
        shutil.copy(ROOT / ".python-version", self.root)
        self.write("tools/setup.sh", 'echo "$1" >>"${0%/*}/levels"')
        self.write("test/harness/wrapper.py", (ROOT / "test/harness/wrapper.py").read_text())
        self.write("test/skips.txt", "")
        self.write("meson_options.txt", "option('tests', type: 'feature')")

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def define(self, suite="unit", **scripts):
        """Make each of the shell @scripts a meson test that prints TAP."""
        lines = (ROOT / "test/meson.build").read_text().splitlines()
        lines = [line for line in lines if not line.startswith("subdir(")]
        for name, script in scripts.items():
            self.write(f"test/{name}.sh", f"#!/bin/sh\n{script}\n")
            lines.append(f"test('{name}', find_program('{name}.sh'), protocol: 'tap', suite: ['{suite}', 'shell'])")
        self.write("test/meson.build", "\n".join(lines))
        self.write("meson.build", "project('pyralog')\npython = import('python').find_installation()\nsubdir('test')")

    def start(self, *command, **env):
        inherited = {name: value for name, value in os.environ.items() if name != "CI" and not name.startswith("PYRALOG_")}
        return self.enterContext(
            subprocess.Popen(
                command,
                cwd=self.root,
                env=inherited | env,
                text=True,
                start_new_session=True,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
            )
        )

    def finish(self, process, last_line):
        """Check the last line, the exit status and the cleanup of tools/test.sh. Return its output."""
        output = process.communicate()[0]
        self.assertEqual(output.splitlines()[-1], last_line, output)
        self.assertEqual(process.returncode, 0 if " 0 failed" in last_line else 1, output)
        self.assertEqual(list(self.root.glob("build/scratch-*")), [])
        return output
