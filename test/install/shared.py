# SPDX-License-Identifier: Apache-2.0
"""Paths and helpers that the tests in this directory share."""

import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
BUILD = Path(os.environ["PYRALOG_BUILD"])
# The public header and the headers that it includes.
HEADERS = [ROOT / "include" / "pyralog.h", *sorted((ROOT / "include" / "pyralog").glob("*.h"))]
HEADER = "\n".join(path.read_text() for path in HEADERS)
SECONDS_MAX = 120
# The header and the examples must compile as both. Designated initializers require C++20.
C99 = ["cc", "-std=c99", "-pedantic", "-Wall", "-Wextra", "-Werror"]
CXX = ["g++", "-x", "c++", "-std=c++20", "-pedantic", "-Wall", "-Wextra", "-Werror", "-Wno-missing-field-initializers"]
# What readelf shows of a hardened file.
HARDENING = {
    "position independence": r"Type: +DYN",
    "RELRO": "GNU_RELRO",
    "immediate binding, for full RELRO": r"FLAGS.*NOW",
    "a stack that is not executable": r"GNU_STACK.* RW ",
    "the stack protector": "__stack_chk_fail",
}


class Case(unittest.TestCase):
    """A test with its own temporary directory."""

    maxDiff = None

    def setUp(self):
        temporary = tempfile.TemporaryDirectory(prefix="pyralog-install-")
        self.addCleanup(temporary.cleanup)
        self.directory = Path(temporary.name)

    def run_program(self, words, status=0, **options):
        """Run a program, check that it exits with @status, and return its output."""
        options.setdefault("stdin", subprocess.DEVNULL)
        options.setdefault("timeout", SECONDS_MAX)
        if "input" in options:
            del options["stdin"]
        done = subprocess.run(
            [str(word) for word in words],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            check=False,
            **options,
        )
        command = " ".join(str(word) for word in words)
        self.assertEqual(done.returncode, status, f"{command}\n{done.stdout}")
        return done.stdout

    def assert_hardened(self, tree):
        """Check each program and shared library below the directory @tree."""
        files = [path for path in tree.rglob("*") if path.is_file() and not path.is_symlink() and path.read_bytes()[:4] == b"\x7fELF"]
        self.assertTrue(files)
        missing = []
        for path in files:
            text = self.run_program(["readelf", "--wide", "--file-header", "--segments", "--dynamic", "--symbols", path])
            missing += [f"{path.name} lacks {name}" for name, pattern in HARDENING.items() if not re.search(pattern, text)]
        self.assertEqual(missing, [])


def functions():
    """Return the names of the functions that the public header declares."""
    return sorted(set(re.findall(r"^PYR_API[^;(]*?\b(pyr_\w+)\(", HEADER, re.M)))


def section_examples():
    """Return {section: [line, ...]} of the examples in the header's section comments."""
    found = {}
    for match in re.finditer(r"^[/ ]\* -- ([^\n]+?) --$(.*?)\*/", HEADER, re.M | re.S):
        lines = re.findall(r"^ \*     (.*)$", match[2], re.M)
        found[match[1]] = lines
    return found
