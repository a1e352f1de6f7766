# SPDX-License-Identifier: Apache-2.0
"""Check the man pages, the README and the libraries' exports against the public header."""
import re
import subprocess
from pathlib import Path

from shared import BUILD, HEADER, ROOT, Case, functions

PAGES = sorted((ROOT / "docs" / "man").glob("*.[1-8]"))
CALLS = sorted((ROOT / "docs" / "man").glob("*.3"))
# mandoc warnings that concern the host system and not the page.
HOST_WARNINGS = re.compile(r"mandoc\.db|referenced manual not found")


def dedented(text):
    return [line.strip() for line in text.splitlines() if line.strip()]


def contains(lines, part):
    return any(lines[at:at + len(part)] == part for at in range(len(lines)))


class Pages(Case):
    def test_manual_pages_pass_the_linter(self):
        """pages: the man pages pass mandoc's linter"""
        self.assertTrue(PAGES)
        for page in PAGES:
            done = subprocess.run(["mandoc", "-T", "lint", str(page)], stdout=subprocess.PIPE,
                                  stderr=subprocess.STDOUT, text=True, check=False)
            found = [line for line in done.stdout.splitlines() if not HOST_WARNINGS.search(line)]
            self.assertEqual(found, [])

    def test_every_function_is_documented(self):
        """pages: each public function has a prototype and a description in a man page"""
        found = set()
        for page in map(Path.read_text, CALLS):
            synopsis, _, rest = page.partition(".Sh DESCRIPTION")
            for name in set(re.findall(r"\.F[no] (pyr_\w+)", synopsis)):
                self.assertRegex(rest, rf"\.Fn {name}\b")
                found.add(name)
            for name in set(re.findall(r"\.F[no] (pyr_\w+)", rest)):
                self.assertIn(name, functions())
        self.assertEqual(sorted(found), functions())

    def test_every_error_and_option_is_documented(self):
        """pages: each error code and each option is listed in a man page"""
        pages = "\n".join(map(Path.read_text, CALLS))
        for struct in re.findall(r"^struct pyr_\w+_options \{(.*?)\n\};", HEADER, re.S | re.M):
            code = re.sub(r"/\*.*?\*/", "", struct, flags=re.S)
            for name in re.findall(r"(\w+);", code):
                self.assertRegex(pages, rf"\.It Va .*\b{name}\b")
        for name in set(re.findall(r"\b(PYR_ERR_[A-Z_]+) = ", HEADER)):
            self.assertIn(f".It Dv {name}\n", pages)

    def test_every_call_can_be_found_by_man(self):
        """pages: each function has a link, so that man finds it by its name"""
        build = (ROOT / "docs" / "man" / "meson.build").read_text()
        for name in functions():
            self.assertIn(f"'{name}'", build)

    def test_readme_shows_code_that_runs(self):
        """pages: each C block in README.md is an exact excerpt of an example"""
        examples = [dedented(path.read_text()) for path in (ROOT / "examples").glob("*.c")]
        pieces = re.findall(r"^```c\n(.*?)^```", (ROOT / "README.md").read_text(), re.M | re.S)
        self.assertTrue(pieces)
        for piece in pieces:
            self.assertTrue(any(contains(lines, dedented(piece)) for lines in examples), piece)

    def test_durability_page_names_every_policy(self):
        """pages: docs/guides/durability.md has a row for each policy of the header"""
        page = (ROOT / "docs" / "guides" / "durability.md").read_text()
        for name in re.findall(r"\b(PYR_SYNC_\w+) =", HEADER):
            self.assertRegex(page, rf"(?m)^\| `{name}`")


class Libraries(Case):
    def names_of(self, words):
        lines = self.run_program(["nm", "--defined-only", *words]).splitlines()
        return sorted(line.split()[2].partition("@")[0] for line in lines
                      if re.match(r"[0-9a-f]+ [B-TV-Z] ", line) and " A PYRALOG_" not in line)

    def test_shared_library_exports_the_header(self):
        """libraries: the shared library exports exactly the public functions"""
        path = BUILD / "src" / "lib" / "libpyralog.so"
        self.assertEqual(self.names_of(["-D", path]), functions())

    def test_static_library_exports_the_header(self):
        """libraries: the static library exports exactly the public functions"""
        path = BUILD / "src" / "lib" / "libpyralog.a"
        self.assertEqual(self.names_of(["-g", path]), functions())

    def test_soname_has_the_abi_version(self):
        """libraries: the soname is libpyralog.so.0 and the symbol version is PYRALOG_0"""
        path = BUILD / "src" / "lib" / "libpyralog.so"
        self.assertIn("[libpyralog.so.0]", self.run_program(["readelf", "-d", path]))
        self.assertIn("pyr_log_open@@PYRALOG_0", self.run_program(["nm", "-D", path]))
