# SPDX-License-Identifier: Apache-2.0
"""Build bindings/python with Debian's Python packages, without a network, and run its tests."""

import os

from shared import BUILD, ROOT, Case

PACKAGE = ROOT / "bindings" / "python"
PYTHON = "/usr/bin/python3"  # Another python3 on the PATH would not find Debian's packages.


class Python(Case):
    def test_pytest(self):
        """python: the package builds from the current headers and passes its tests"""
        library = self.directory / "library"
        env = dict(
            os.environ,
            PYTHONPATH=str(library),
            PYTEST_DISABLE_PLUGIN_AUTOLOAD="1",
            PYTHONPYCACHEPREFIX=str(BUILD / "cache" / "python"),
            CFLAGS="-O0 -g0",
        )  # The C part only forwards calls, and optimizing it takes seconds.
        self.run_program(
            [PYTHON, "setup.py", "build", f"--build-lib={library}", f"--build-temp={self.directory}"], cwd=PACKAGE, env=env, timeout=600
        )
        self.run_program(
            [PYTHON, "-m", "pytest", "-q", f"--basetemp={self.directory / 'tests'}", PACKAGE], cwd=self.directory, env=env, timeout=600
        )
