# SPDX-License-Identifier: Apache-2.0
"""Build bindings/python and run its tests. The first run downloads cffi, setuptools and pytest."""

import os
import sys
import unittest

from build import IS_PYTHON_TOO_OLD, PYTHON_TOO_OLD
from shared import BUILD, ROOT, Case

sys.path.append(str(ROOT / "test" / "interop"))
import interop

PACKAGE = ROOT / "bindings" / "python"


@unittest.skipIf(IS_PYTHON_TOO_OLD, PYTHON_TOO_OLD)
class Python(Case):
    def test_pytest(self):
        """python: the package builds from the current headers and passes its tests"""
        python = interop.virtualenv(*interop.BUILD_PACKAGES, "pytest==9.2.0") / "bin" / "python"
        library = self.directory / "library"
        env = dict(
            os.environ,
            PYTHONPATH=str(library),
            PYTEST_DISABLE_PLUGIN_AUTOLOAD="1",
            PYTHONPYCACHEPREFIX=str(BUILD / "cache" / "python"),
            CFLAGS="-O0 -g0",
        )  # The C part only forwards calls, and optimizing it takes seconds.
        self.run_program(
            [python, "setup.py", "build", f"--build-lib={library}", f"--build-temp={self.directory}"], cwd=PACKAGE, env=env, timeout=600
        )
        self.run_program(
            [python, "-m", "pytest", "-q", f"--basetemp={self.directory / 'tests'}", PACKAGE], cwd=self.directory, env=env, timeout=600
        )
