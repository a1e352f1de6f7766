# SPDX-License-Identifier: Apache-2.0
"""Collects the cases of this directory that check a margin of time or memory, and need the machine for themselves."""

import importlib
from pathlib import Path


def load_tests(loader, suite, _):
    """Return the cases of each module that has such a case. run.py keeps only the marked ones."""
    for path in sorted(Path(__file__).parent.glob("test_*.py")):
        if path.stem != __name__ and "harness.margin" in path.read_text():
            suite.addTests(loader.loadTestsFromModule(importlib.import_module(path.stem)))
    return suite
