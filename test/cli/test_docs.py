# SPDX-License-Identifier: Apache-2.0
"""Runs the commands in the documentation and checks their output, as test/harness/manual_page.py describes.

For the guides in OPERATIONS, every command mentioned is run once, in page order.
"""

import contextlib
import re
import tempfile
import unittest
from pathlib import Path

import harness
from manual_page import FIRST_PORT, Page, pattern

NAMED = re.compile(r"`(pyralog [^`]+)`|^    (pyralog [^#\n]+)|until (pyralog [^;]+);", re.M)
JSON = re.compile(r"^```json\n(.*?)^```$", re.S | re.M)
OPERATIONS = ("operations.md", "resources.md", "recovery.md")
HAS_FINDINGS = 4  # The exit status of `pyralog why`.
# What other programs on the machine can make `pyralog why --deep` recommend for a healthy, idle cluster.
BUSY_MACHINE = {
    "cpu_contended",
    "cpu_overheated",
    "cpu_quota",
    "cpu_stolen",
    "disk_space",
    "io_wait",
    "network_saturated",
    "out_of_memory",
    "packet_loss",
    "swapping",
}


class Docs(unittest.TestCase):
    """One test per page."""

    def follow(self, name, json_file=None):
        """Run the commands of the page @name and check their output. @json_file gets the page's first JSON block."""
        text = (harness.ROOT / name).read_text()
        with tempfile.TemporaryDirectory() as directory, contextlib.closing(Page(Path(directory))) as page:
            if json_file:
                Path(directory, json_file).write_text(JSON.search(text).group(1))
            page.follow(text)

    def test_getting_started(self):
        """docs: the getting started guide matches the actual output"""
        self.follow("docs/guides/getting-started.md")

    def test_concepts(self):
        """docs: the concepts guide matches the actual output"""
        self.follow("docs/guides/concepts.md")

    def test_coming_from_kafka(self):
        """docs: the guide for Kafka users matches the actual output"""
        self.follow("docs/guides/coming-from-kafka.md")

    def test_groups(self):
        """docs: the guide to consumer groups matches the actual output"""
        self.follow("docs/guides/groups.md")

    def test_queues(self):
        """docs: the guide to queues matches the actual output"""
        self.follow("docs/guides/queues.md")

    def test_transactions(self):
        """docs: the guide to transactions matches the actual output"""
        self.follow("docs/guides/transactions.md")

    def test_schemas(self):
        """docs: the guide to schemas matches the actual output"""
        self.follow("docs/guides/schemas.md", json_file="payment.avsc")

    def test_http_api(self):
        """docs: the guide to the HTTP API matches the actual output"""
        self.follow("docs/guides/http-api.md")

    def test_served_tables(self):
        """docs: the guide to served tables matches the actual output"""
        self.follow("docs/guides/served-tables.md")

    def test_backup(self):
        """docs: the commands of the backup guide print what it shows"""
        self.follow("docs/guides/backup.md")

    def test_tiered_storage(self):
        """docs: the commands of the guide to tiered storage print what it shows"""
        self.follow("docs/guides/tiered-storage.md")

    def test_durability(self):
        """docs: the durability guide matches the actual output"""
        self.follow("docs/guides/durability.md")

    def test_sql(self):
        """docs: the SQL guide matches the actual output"""
        if not harness.has_sqlite():
            self.skipTest("this build has no SQLite")
        self.follow("docs/guides/sql.md")

    def test_operations(self):
        """docs: every command in the guides for operators succeeds, and their configuration is valid"""
        text = "".join((harness.ROOT / "docs" / "guides" / name).read_text() for name in OPERATIONS)
        named = ["".join(found).strip().replace("TOPIC", "orders").replace("FILE", "node.json") for found in NAMED.findall(text)]
        named = [command for command in dict.fromkeys(named) if not re.search("dev|DIR", command)]
        self.assertGreater(len(named), 12)
        self.assertIn("pyralog why --deep", named)
        with tempfile.TemporaryDirectory() as directory, contextlib.closing(Page(Path(directory))) as page:
            Path(directory, "node.json").write_text(JSON.search(text).group(1))
            for command in (
                "pyralog dev --nodes=4",
                "pyralog topic create --partitions=4 orders",
                "pyralog topic create states",
                "until pyralog why; do sleep 0.2; done",
                *named,
            ):
                status, output = page.type(command)
                if command == "pyralog why --deep" and status == HAS_FINDINGS:
                    kinds = set(re.findall(r"^Advice: .* \[(\w+)\]$", output, re.M))
                    self.assertTrue(kinds and kinds <= BUSY_MACHINE and "The cluster is healthy" in output, output)
                else:
                    self.assertEqual(status, 0, f"$ {command}\n{output}")

    def test_first_steps(self):
        """docs: the commands in the README and the tables guide succeed"""
        text = (harness.ROOT / "README.md").read_text() + (harness.ROOT / "docs" / "guides" / "tables.md").read_text()
        named = re.findall(r"^    ((?:echo .*)?(?:pyralog|kcat).*)$", text, re.M) + re.findall(r"`(pyralog-sim -[^`]*)`", text)
        self.assertGreater(len(named), 5)
        with tempfile.TemporaryDirectory() as directory, contextlib.closing(Page(Path(directory))) as page:
            for command in ("pyralog dev", *named):
                status, output = page.type(command)
                self.assertEqual(status, 0, f"$ {command}\n{output}")

    def test_readme_blocks(self):
        """docs: the README's C code appends a record, and its configuration is valid"""
        text = (harness.ROOT / "README.md").read_text()
        code = re.search(r"^```c\n(.*?)^```$", text, re.S | re.M).group(1)
        library = harness.program().parent.parent / "lib"
        with tempfile.TemporaryDirectory() as directory, contextlib.closing(Page(Path(directory))) as page:
            code = code.replace(str(FIRST_PORT), str(page.port))
            Path(directory, "readme.c").write_text(f"#include <pyralog.h>\n#include <stdio.h>\nint main(void) {{\n{code}}}\n")
            Path(directory, "node.json").write_text(JSON.search(text).group(1))
            for command in (
                "pyralog config check node.json",
                "pyralog dev",
                "pyralog topic create orders",
                f"cc -Wall -Werror readme.c -I{harness.ROOT}/include -L{library} -Wl,-rpath,{library} -lpyralog",
                "./a.out",
            ):
                status, output = page.type(command)
                self.assertEqual(status, 0, f"$ {command}\n{output}")
            self.assertRegex(output, r"^on the disks of [23] nodes\n$")

    def test_a_wrong_page(self):
        """docs: mismatched output is detected"""
        lines = ["topic orders", "…", "  copies …"]
        self.assertTrue(pattern(lines).fullmatch("topic orders\n a\n b\n copies 3; x\n"))
        self.assertFalse(pattern(lines).fullmatch("topic orders\n a\n"))
        self.assertFalse(pattern(["a", "b"]).fullmatch("a\n"))
        with tempfile.TemporaryDirectory() as directory, contextlib.closing(Page(Path(directory))) as page:
            for block, failing in ("$ echo a\nb", []), ("$ false", []), ("$ true", ["true"]):
                self.assertRaises(AssertionError, page.follow, f"```console\n{block}\n```", failing)
