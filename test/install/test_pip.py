# SPDX-License-Identifier: Apache-2.0
"""Install bindings/python with pip, as its README says. pip downloads setuptools and cffi."""

import os
import shutil
import sys
import unittest

from build import IS_PYTHON_TOO_OLD, PYTHON_TOO_OLD
from shared import ROOT, Case

sys.path.append(str(ROOT / "test" / "interop"))
import interop

PACKAGE = ROOT / "bindings" / "python"
USER_PROGRAM = """import pyralog
with pyralog.Store("data") as store:
    table = store.table("users")
    table["ada"] = "1815"
    year: bytes = table["ada"]
    print(year.decode())
"""


@unittest.skipIf(IS_PYTHON_TOO_OLD, PYTHON_TOO_OLD)
class Pip(Case):
    def pip_install(self, source, status=0):
        self.python = self.directory / "venv" / "bin" / "python"
        self.run_program([sys.executable, "-m", "venv", self.directory / "venv"])
        env = {name: value for name, value in os.environ.items() if name != "PYRALOG_BUILD"}
        return self.run_program([self.python, "-m", "pip", "install", source], status, cwd=ROOT, env=env, timeout=1800)

    def mypy(self, *words, status=0):
        mypy = interop.virtualenv("mypy==2.5.0", "pytest==9.2.0") / "bin" / "mypy"
        return self.run_program([mypy, "--strict", "--cache-dir", self.directory / "cache", *words], status, cwd=self.directory)

    def test_install(self):
        """pip: the install builds the library, leaves the source clean, and gives a working, typed package"""
        files = sorted(PACKAGE.rglob("*"))
        self.pip_install("./bindings/python")
        self.assertEqual(sorted(PACKAGE.rglob("*")), files)
        program = self.directory / "program.py"
        program.write_text(USER_PROGRAM)
        self.assertEqual(self.run_program([self.python, program], cwd=self.directory), "1815\n")
        (extension,) = self.directory.glob("venv/lib/*/site-packages/pyralog/_native*.so")
        self.assertNotIn("libpyralog", self.run_program(["readelf", "-d", extension]))
        program.write_text(USER_PROGRAM + "    table.put('ada', 1815)\n")
        output = self.mypy("--python-executable", self.python, program, status=1)
        self.assertRegex(output, r'^program.py:7: error: Argument 2 to "put".*\nFound 1 error')

    def test_types(self):
        """pip: the package passes mypy --strict"""
        self.mypy(PACKAGE / "pyralog")

    def test_outside_a_clone(self):
        """pip: outside a clone, the error says what to do"""
        copy = shutil.copytree(PACKAGE, self.directory / "bindings" / "python")
        self.assertIn("must be built inside a clone", self.pip_install(copy, status=1))
