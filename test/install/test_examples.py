# SPDX-License-Identifier: Apache-2.0
"""Build and run the embedded examples and the code in the public headers."""

import shutil
import signal
import subprocess

from shared import BUILD, C99, CXX, ROOT, Case, section_examples

EXAMPLES = BUILD / "examples"
LIBRARY = BUILD / "src" / "lib"
CLUSTER_SECTIONS = [
    "Client",
    "Topics",
    "Administration",
    "Polled tables",
    "Replicas",
    "Producer",
    "Consumer",
    "Group",
    "Groups",
    "SQL",
    "Arrow",
]  # See test_client.py.


class Examples(Case):
    def example(self, name, *arguments, **options):
        return self.run_program([EXAMPLES / f"example_{name}", self.directory / "data", *arguments], **options)

    def test_append_reads_the_previous_run(self):
        """examples: append reads the record that the previous run wrote"""
        self.assertEqual(self.example("append"), "offset 0, copies on stable storage: 1\n0: hello\n")
        self.assertEqual(self.example("append"), "offset 1, copies on stable storage: 1\n0: hello\n1: hello\n")

    def test_tail_sees_every_record_in_order(self):
        """examples: tail prints each record once, in order"""
        expected = "".join(f"{number - 1}: record {number}\n" for number in range(1, 11))
        self.assertEqual(self.example("tail"), expected)

    def test_batch_is_durable_at_the_end(self):
        """examples: batch waits until all its appends are durable"""
        self.assertIn("durable up to offset 20000\n", self.example("batch", "20000"))

    def test_kv_keeps_a_table(self):
        """examples: kv keeps its table across runs"""
        self.example("kv", "put", "apricot", "orange")
        self.example("kv", "put", "apple", "red")
        self.example("kv", "put", "apple", "green")
        self.example("kv", "put", "banana", "yellow")
        self.assertEqual(self.example("kv", "list", "ap"), "apple green\napricot orange\n")
        self.example("kv", "rename", "apple", "apricot")
        self.example("kv", "rename", "apple", "pear")
        self.assertEqual(self.example("kv", "list", ""), "apricot orange\nbanana yellow\npear green\n")
        self.example("kv", "delete", "pear")
        self.assertEqual(self.example("kv", "get", "pear"), "")
        self.assertEqual(self.example("kv", "changes", "4"), "4 delete apple\n5 put pear\n6 delete pear\n")
        self.assertEqual([self.example("kv", "count", "visits") for _ in range(2)], ["1\n", "2\n"])

    def test_kv_runs_under_valgrind(self):
        """examples: kv runs under Valgrind without options, and without findings"""
        if not shutil.which("valgrind"):
            self.skipTest("Valgrind is not installed")
        command = ["valgrind", "-q", "--leak-check=full", EXAMPLES / "example_kv", self.directory / "data"]
        self.assertEqual(self.run_program([*command, "put", "apple", "red"]), "")
        self.assertEqual(self.run_program([*command, "list", ""]), "apple red\n")

    def test_people_are_found_by_secondary_index(self):
        """examples: people lists by city and by age"""
        ann, bob, eve = 'ann {"age": 41, "address": {"city": "Rome"}}', 'bob {"age": 9, "address": {"city": "Riga"}}', 'eve {"age": 18}'
        for person in (ann, bob, eve):
            self.example("people", "put", *person.split(" ", 1))
        self.assertEqual(self.example("people", "city", "R"), f"{bob}\n{ann}\n")
        self.assertEqual(self.example("people", "age", "18"), f"{eve}\n{ann}\n")

    def test_errors_are_one_line(self):
        """examples: a directory that cannot be created gives one clear line and exit status 1"""
        for name in ("append", "kv", "people", "tail", "batch", "wal"):
            output = self.run_program([EXAMPLES / f"example_{name}", "/dev/null/data"], status=1)
            self.assertIn("/dev/null/data", output)
            self.assertEqual(output.count("\n"), 1)


class Wal(Case):
    """The example that uses Pyralog as an application's write-ahead log."""

    def start(self):
        return subprocess.Popen(
            [EXAMPLES / "example_wal", self.directory / "data"],
            text=True,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )

    def totals(self):
        output = self.run_program([EXAMPLES / "example_wal", self.directory / "data"], input="?\n")
        return {name: int(total) for name, total in (line.split() for line in output.splitlines())}

    def test_counters_survive_a_restart(self):
        """wal: counters survive a restart"""
        output = self.run_program([EXAMPLES / "example_wal", self.directory / "data"], input="apples 3\npears\napples 2\n")
        self.assertEqual(output, "apples 3\npears 1\napples 5\n")
        self.assertEqual(self.totals(), {"apples": 5, "pears": 1})

    def test_counters_survive_kill_9(self):
        """wal: acknowledged updates survive ten rounds of kill -9"""
        acknowledged = {}
        for restart in range(10):
            child = self.start()
            for number in range(20 + restart):
                name = f"counter{number % 3}"
                child.stdin.write(f"{name} 1\n")
                child.stdin.flush()
                acknowledged[name] = int(child.stdout.readline().split()[1])
                if number == 10 and restart % 3 == 0:
                    child.stdin.write("!\n")
                    child.stdin.flush()
                    self.assertIn("the log begins at", child.stdout.readline())
            child.stdin.write("counter0 1\n")
            child.stdin.flush()
            child.send_signal(signal.SIGKILL)
            child.wait()
            child.stdin.close()
            child.stdout.close()
            totals = self.totals()
            # The update in flight may or may not have survived. All others must match.
            self.assertIn(totals["counter0"] - acknowledged["counter0"], (0, 1))
            acknowledged["counter0"] = totals["counter0"]
            self.assertEqual(totals, acknowledged)


class Header(Case):
    def build_and_run(self, section, lines, compiler):
        body = "\n".join("    " + line for line in lines)
        ending = "" if "return 0" in body else "\n    return 0;"
        source = self.directory / "example.c"
        source.write_text(f"#include <pyralog.h>\n#include <stdio.h>\n\nint main(void)\n{{\n{body}{ending}\n}}\n")
        program = self.directory / "example"
        self.run_program([*compiler, f"-I{ROOT / 'include'}", source, "-o", program, f"-L{LIBRARY}", "-lpyralog", f"-Wl,-rpath,{LIBRARY}"])
        return self.run_program([program], cwd=self.directory)

    def test_every_section_has_an_example_that_runs(self):
        """header: the example of each section compiles as C99 and as C++, and runs"""
        expected = {
            "Errors": "PYR_ERR_",
            "Version": "0.",
            "Records": "ann: 5 apples\n",
            "Embedded log": "on stable storage: 1\n",
            "Tables": "1815\n",
            "Transactions": "there are apples\n",
            "Watching": "ada was updated\n",
            "CPU profiles": "<svg",
        }
        examples = section_examples()
        self.assertEqual(sorted(examples), sorted([*expected, *CLUSTER_SECTIONS]))
        for section, lines in examples.items():
            self.assertTrue(lines, f"section {section} has no example")
            self.assertLessEqual(len(lines), 20, section)
        for section in expected:
            lines = examples[section]
            for compiler in (C99, CXX):
                self.assertIn(expected[section], self.build_and_run(section, lines, compiler))
