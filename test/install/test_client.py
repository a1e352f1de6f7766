# SPDX-License-Identifier: Apache-2.0
"""Programs against a real cluster: the examples, those in the headers and in docs/guides/client.md; also while the leader
falls."""
import re
import subprocess
import sys

from shared import BUILD, C99, CXX, ROOT, SECONDS_MAX, Case, section_examples

sys.path.insert(0, str(ROOT / "test" / "harness"))
import harness  # noqa: E402

EXAMPLES = BUILD / "examples"
LIBRARY = BUILD / "src" / "lib"
ADDRESS = "127.0.0.1:9192"  # As pages and headers have it.
OPENED = f"""    struct pyr_error error;
    struct pyr_client *client = NULL;
    if (pyr_client_open("{ADDRESS}", NULL, &client, &error) != PYR_OK) {{
        return 1;
    }}
"""
# What the pieces of docs/guides/client.md print, in their order.
PRINTED = [
    "hello, with 2 copies\n",
    "",
    "PYR_OK\nPYR_ERR_CONDITION\n",
    "PYR_OK\nPYR_ERR_FENCED\ngreetings-0: the log has a higher fencing token: another writer took over\n",
    "PYR_OK\n",
    "0 members, from offset 0 on\n"]
# What those of the headers do.
SECTIONS = {"Client": "3 nodes, ", "Topics": "deleted\n", "Copies": "node 2 lacks ",
            "Producer": "2 copies on stable storage\n",
            "Consumer": ": begin\n", "Group": "PYR_OK\n",
            "Groups": " records left, read by nobody\n"}
LINES = 20000


class Client(Case):
    """Three nodes, and programs of all kinds."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = harness.Cluster(3, with_proxy=False)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()
        cls.address = ",".join(str(node.client) for node in cls.cluster.nodes.values())

    def example(self, name, *arguments, **options):
        return self.run_program([EXAMPLES / f"example_{name}", self.address, *arguments], **options)

    def build_and_run(self, text, compiler):
        """Run the whole program or the piece of one that @text is."""
        if "int main" not in text:
            text = ("#include <pyralog.h>\n#include <stdio.h>\n\nint main(void)\n{\n" +
                    (text if "pyr_client_open" in text else OPENED + text + "    pyr_client_close(client);\n") +
                    "    return 0;\n}\n")
        source = self.folder / "piece.c"
        source.write_text(text.replace(ADDRESS, self.address))
        program = self.folder / "piece"
        self.run_program([*compiler, f"-I{ROOT / 'include'}", source, "-o", program, f"-L{LIBRARY}", "-lpyralog",
                          f"-Wl,-rpath,{LIBRARY}"])
        # A third copy may be there already when the second is.
        return self.run_program([program]).replace("3 copies", "2 copies")

    def test_guide_shows_code_that_runs(self):
        """client: each piece of C in docs/guides/client.md compiles, runs and does what the page says"""
        pieces = re.findall(r"^```c\n(.*?)^```$", (ROOT / "docs" / "guides" / "client.md").read_text(), re.M | re.S)
        self.assertEqual(len(pieces), len(PRINTED))
        for piece, expected in zip(pieces, PRINTED):
            self.assertEqual(self.build_and_run(piece, C99), expected)

    def test_headers_show_code_that_runs(self):
        """client: the examples of the headers compile as C99 and as C++, and run"""
        self.example("produce", "orders", input="")
        for section, expected in SECTIONS.items():
            text = "\n".join(section_examples()[section]) + "\n"
            for compiler in (C99, CXX):
                self.assertIn(expected, self.build_and_run(text, compiler), section)

    def test_account_is_never_overdrawn(self):
        """client: of several programs that append on a condition, one at a time gets through"""
        self.assertEqual(self.example("account", "100"), "done: there are 100 now\n")
        programs = [subprocess.Popen([EXAMPLES / "example_account", self.address, "-30"], text=True,
                                     stdout=subprocess.PIPE) for _ in range(5)]
        printed = sorted(program.communicate(timeout=SECONDS_MAX)[0] for program in programs)
        self.assertEqual(printed, [f"done: there are {left} now\n" for left in (10, 40, 70)] +
                         2 * ["refused: there are only 10\n"])

    def leader(self):
        """Return who leads the topic of the test; 0: nobody, or it is not known yet."""
        with self.cluster.connect(1) as client:
            try:
                return client.partition("numbers", 0)["leader"]
            except harness.wire.WireError:
                return 0

    def test_leader_falls_under_a_producer(self):
        """client: the leader is killed with -9 under a producer: nothing is lost, nothing there twice"""
        self.example("produce", "numbers", input="")
        leader = harness.wait_for("a leader of the topic", self.leader)
        producer = subprocess.Popen([EXAMPLES / "example_produce", self.address, "numbers"], text=True,
                                    stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        for number in range(LINES):
            producer.stdin.write(f"{number}\n")
            if number == LINES // 2:
                producer.stdin.flush()
                self.cluster.kill(leader)
        said = producer.communicate(timeout=SECONDS_MAX)[0]
        self.assertEqual(producer.returncode, 0, said)
        self.cluster.launch(leader)
        values = self.example("consume", "numbers", str(LINES + 2)).split()
        self.assertEqual(values, ["begin", "begin", *map(str, range(LINES))])

    def test_group_goes_on_where_it_was(self):
        """client: a member of a group reads on behind what the one before it has printed"""
        self.example("produce", "jobs", input="1\n2\n")
        self.assertIn("begin\n1\n2\n", self.example("group", "jobs", "3"))
        self.example("produce", "jobs", input="3\n")
        shown = self.example("group", "jobs", "2")
        self.assertIn("begin\n3\n", shown)
        self.assertIn("mine: jobs-0, from offset ", shown)
        self.assertNotIn("1\n2\n", shown)
        self.assertIn("printers: 0 records left, members: 0\n", self.example("lag"))

    def test_what_is_wrong_is_said_in_a_sentence(self):
        """client: a missing topic and a wrong address give one clear line and exit status 1"""
        self.assertEqual(self.example("consume", "nothing", status=1), "there is no topic 'nothing'\n")
        shown = self.run_program([EXAMPLES / "example_consume", "no where", "numbers"], status=1)
        self.assertEqual(shown, "the host of 'no where:9192' is neither a name nor a number "
                                "such as 127.0.0.1 or [::1]\n")
