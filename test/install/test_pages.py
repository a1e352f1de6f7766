# SPDX-License-Identifier: Apache-2.0
"""Check the man pages, the README and the libraries' exports against the public header."""

import re
import subprocess

from shared import BUILD, HEADER, ROOT, Case, functions

MAN = BUILD / "docs" / "man"
# The other files in that directory are links to these pages.
PAGES = [page for page in sorted(MAN.glob("man?/*")) if not page.read_text().startswith(".so ")]
# The generated pages have no date, so that builds are reproducible.
ACCEPTED_WARNINGS = re.compile(r"missing date")


def dedented(text):
    return [line.strip() for line in text.splitlines() if line.strip()]


def contains(lines, part):
    return any(lines[at : at + len(part)] == part for at in range(len(lines)))


class Pages(Case):
    def test_manual_pages_pass_the_linter(self):
        """pages: the man pages pass mandoc's linter"""
        self.assertTrue(PAGES)
        done = subprocess.run(
            ["mandoc", "-T", "lint", "-W", "warning", *PAGES, ROOT / "docs/man/pyralog-protocol.7"],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        self.assertEqual([line for line in done.stdout.splitlines() if not ACCEPTED_WARNINGS.search(line)], [])

    def test_every_function_is_documented(self):
        """pages: each public function has a link to a man page with its prototype and a description"""
        for name in functions():
            page = MAN / (MAN / "man3" / f"{name}.3").read_text().split()[1]
            self.assertRegex(page.read_text(), rf"\b{name}\(.*\);\\fR\n\.RS 4\n\w")

    def test_every_error_and_field_is_documented(self):
        """pages: each error code and each field of a struct is listed in a man page"""
        terms = " ".join(re.findall(r"^\.TP\n\\fB(.*)", "".join(page.read_text() for page in PAGES if page.suffix == ".3"), re.M))
        code = re.sub(r"/\*.*?\*/", "", HEADER, flags=re.S)
        for name in re.findall(r"^    \w[^(\n]*?(\w+);", code, re.M) + re.findall(r"\bPYR_ERR_\w+ =", code):
            self.assertIn(name, terms)

    def test_every_option_is_documented(self):
        """pages: each option that the shell completes is in a man page"""
        pages = "".join(page.read_text() for page in PAGES if page.suffix == ".1").replace(r"\-", "-")
        for program, argument in (("pyralog", "completion"), ("pyralog-load", "--completion=bash"), ("pyralog-sim", "--completion=bash")):
            options = set(re.findall(r"--[a-z-]+", self.run_program([BUILD / "src/cli" / program, argument])))
            self.assertIn("--help", options)
            self.assertEqual([option for option in options if option not in pages], [])

    def test_readme_shows_code_that_runs(self):
        """pages: each C block in examples/README.md is an exact excerpt of an example"""
        examples = [dedented(path.read_text()) for path in (ROOT / "examples").glob("*.c")]
        pieces = re.findall(r"^```c\n(.*?)^```", (ROOT / "examples" / "README.md").read_text(), re.M | re.S)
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
        return sorted(
            line.split()[2].partition("@")[0] for line in lines if re.match(r"[0-9a-f]+ [B-TV-Z] ", line) and " A PYRALOG_" not in line
        )

    def test_shared_library_exports_the_header(self):
        """libraries: the shared library exports exactly the public functions"""
        path = BUILD / "src" / "lib" / "libpyralog.so"
        self.assertEqual(self.names_of(["-D", path]), functions())

    def test_static_library_exports_the_header(self):
        """libraries: the static library exports exactly the public functions"""
        path = BUILD / "src" / "lib" / "libpyralog.a"
        self.assertEqual(self.names_of(["-g", path]), functions())

    def test_soname_has_the_abi_version(self):
        """libraries: the soname is libpyralog.so.1, and unstable functions have their own symbol version"""
        path = BUILD / "src" / "lib" / "libpyralog.so"
        self.assertIn("[libpyralog.so.1]", self.run_program(["readelf", "-d", path]))
        symbols = self.run_program(["nm", "-D", path])
        self.assertIn("pyr_log_open@@PYRALOG_0.6", symbols)
        self.assertIn("pyr_sql_open@@PYRALOG_UNSTABLE_", symbols)
