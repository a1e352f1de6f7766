# SPDX-License-Identifier: Apache-2.0
"""Run the client examples, and the code in the headers and the client guide, against a real cluster."""

import json
import re
import subprocess
import sys
import threading
import urllib.request

from shared import BUILD, C99, CXX, ROOT, SECONDS_MAX, Case, section_examples

sys.path.insert(0, str(ROOT / "test" / "harness"))
import harness

EXAMPLES = BUILD / "examples"
LIBRARY = BUILD / "src" / "lib"
ADDRESS = "127.0.0.1:9192"  # The address used in the documentation and the headers.
CLOSED = "    if (pyr_client_close(client, NULL) != PYR_OK) {\n        return 1;\n    }\n"
OPENED = f"""    struct pyr_error error;
    struct pyr_client *client = NULL;
    if (pyr_client_open("{ADDRESS}", NULL, &client, &error) != PYR_OK) {{
        return 1;
    }}
"""
# The expected output of each code block in docs/guides/client.md, in order.
PRINTED = ["hello, with 2 copies\n", "", "PYR_OK\n", "PYR_OK\nPYR_ERR_CONDITION\n", "greetings-0 lags by 0\n"]
# Text that the example of each header section must print.
SECTIONS = {
    "Client": "",
    "Topics": "",
    "Administration": "3 nodes, ",
    "Polled tables": "\nPYR_OK\n",
    "Replicas": "node 2 lags by ",
    "Producer": "2 copies on stable storage\n",
    "Consumer": ": begin\n",
    "Group": "PYR_OK\n",
    "Groups": " records left, read by none\n",
    "Arrow": "the columns are known\n",
    "SQL": " orders\n" if harness.has_sqlite() else "install libsqlite3-dev",
}
LINES = 20000


class Client(Case):
    """All tests share one three-node cluster."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = harness.Cluster(3, with_proxy=False)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()
        cls.address = ",".join(str(node.client) for node in cls.cluster.nodes.values())

    def example(self, name, *arguments, **options):
        return self.run_program([EXAMPLES / f"example_{name}", self.address, *arguments], **options)

    def build_and_run(self, text, compiler):
        """Compile and run @text, which is a whole program or a snippet. Return its output."""
        if "int main" not in text:
            text = (
                "#include <poll.h>\n#include <pyralog.h>\n#include <stdio.h>\n\nint main(void)\n{\n"
                + (text if "pyr_client_open" in text else OPENED + text + CLOSED)
                + "    return 0;\n}\n"
            )
        source = self.directory / "piece.c"
        source.write_text(text.replace(ADDRESS, self.address))
        program = self.directory / "piece"
        self.run_program([*compiler, f"-I{ROOT / 'include'}", source, "-o", program, f"-L{LIBRARY}", "-lpyralog", f"-Wl,-rpath,{LIBRARY}"])
        # The third replica may already have the record when the second acknowledges it.
        return self.run_program([program]).replace("3 copies", "2 copies")

    def test_guide_shows_code_that_runs(self):
        """client: each C block in docs/guides/client.md compiles and prints the expected output"""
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
        """client: concurrent conditional appends never overdraw the example account"""
        self.assertEqual(self.example("account", "100"), "done: there are 100 now\n")
        programs = [
            subprocess.Popen([EXAMPLES / "example_account", self.address, "-30"], text=True, stdout=subprocess.PIPE) for _ in range(5)
        ]
        printed = sorted(program.communicate(timeout=SECONDS_MAX)[0] for program in programs)
        self.assertEqual(printed, [f"done: there are {left} now\n" for left in (10, 40, 70)] + 2 * ["refused: there are only 10\n"])

    def leader(self, topic="numbers"):
        """Return the node ID of the leader of @topic, or 0 if there is none yet."""
        with self.cluster.connect(1) as client:
            try:
                return client.partition(topic, 0)["leader"]
            except harness.wire.WireError:
                return 0

    def test_leader_is_killed_during_produce(self):
        """client: killing the leader during a produce neither loses nor duplicates records"""
        self.example("produce", "numbers", input="")
        leader = harness.wait_for("a leader of the topic", self.leader)
        producer = subprocess.Popen(
            [EXAMPLES / "example_produce", self.address, "numbers"],
            text=True,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        for number in range(LINES):
            producer.stdin.write(f"{number}\n")
            if number == LINES // 2:
                producer.stdin.flush()
                self.cluster.kill(leader)
        output = producer.communicate(timeout=SECONDS_MAX)[0]
        self.assertEqual(producer.returncode, 0, output)
        self.cluster.launch(leader)
        values = self.example("consume", "numbers", str(LINES + 2)).split()
        self.assertEqual(values, ["begin", "begin", *map(str, range(LINES))])

    def test_group_resumes_at_committed_offset(self):
        """client: a new group member resumes at the committed offset"""
        self.example("produce", "jobs", input="1\n2\n")
        self.assertIn("begin\n1\n2\n", self.example("group", "jobs", "3"))
        self.example("produce", "jobs", input="3\n")
        output = self.example("group", "jobs", "2")
        self.assertIn("begin\n3\n", output)
        self.assertIn("assigned jobs-0 at offset ", output)
        self.assertNotIn("1\n2\n", output)
        self.assertIn("printers: 0 records left, members: 0\n", self.example("lag"))

    def start(self, name, *arguments):
        """Start an example. It is killed after the test, or earlier if it hangs."""
        process = self.enterContext(
            subprocess.Popen(
                [EXAMPLES / f"example_{name}", self.address, *arguments],
                text=True,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
            )
        )
        timer = threading.Timer(SECONDS_MAX, process.kill)
        timer.start()
        self.addCleanup(timer.cancel)
        self.addCleanup(process.kill)
        return process

    def change_setting(self, key, value=None):
        request = urllib.request.Request(
            f"http://{self.cluster.nodes[1].http}/api/v1/tables/settings/keys/{key}",
            value and json.dumps({"value": value}).encode(),
            {"Content-Type": "application/json"},
            method="PUT" if value else "DELETE",
        )
        urllib.request.urlopen(request, timeout=SECONDS_MAX).close()

    def test_counter_exits_at_once(self):
        """client: SIGTERM ends a write to a table while the cluster is frozen"""
        with harness.Cluster(1, with_proxy=False) as cluster:
            cluster.start()
            arguments = [EXAMPLES / "example_counter", str(cluster.nodes[1].client), "1000000000"]
            with subprocess.Popen(arguments, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as program:
                self.assertEqual(program.stdout.readline(), "1\n")
                cluster.pause(1)
                program.terminate()
                message = program.communicate(timeout=SECONDS_MAX)[1]
                cluster.resume(1)
        self.assertIn("canceled", message)

    def test_counter_through_failover(self):
        """client: concurrent increments each get their own number, although the leader is killed"""
        self.assertEqual(self.example("counter"), "1\n")
        leader = harness.wait_for("a leader of the table", lambda: self.leader("counters"))
        programs = [self.start("counter", "200") for _ in range(3)]
        numbers = [program.stdout.readline() for program in programs]
        self.cluster.kill(leader)
        numbers += [line for program in programs for line in program.stdout]
        self.cluster.launch(leader)
        self.cluster.wait_ready(leader)
        self.assertEqual(sorted(map(int, numbers)), list(range(2, 602)))

    def test_lock_fences_a_slow_holder(self):
        """client: a lock expires, and its former holder can then no longer write"""
        slow = self.start("lock", "1500")
        self.assertEqual(slow.stdout.readline(), "locked with token 1\n")
        self.assertRegex(self.example("lock", "3600000", input="second\n"), r"\Alocked with token (?!1\n)\d+\n\Z")
        self.assertIn("higher fencing token", slow.communicate("late\n")[0])
        self.example("lock", input="third\n")  # The second holder has released the lock.
        self.assertEqual(self.example("consume", "report", "2"), "second\nthird\n")

    def test_config_follows_changes(self):
        """client: the configuration example loads the settings with its prefix, and then follows them"""
        first = self.start("config", "web/")
        self.assertEqual([first.stdout.readline() for _ in range(2)], ["loading\n", "watching\n"])
        for key, value, line in (
            ("web/threads", "8", "= 8"),
            ("web/port", "80", "= 80"),
            ("web/tls", "on", "= on"),
            ("web/tls", None, "is unset"),
        ):
            self.change_setting("mail/port", "25")
            self.change_setting(key, value)
            self.assertEqual(first.stdout.readline(), f"{key} {line}\n")
        second = self.start("config", "web/")
        self.assertEqual([second.stdout.readline() for _ in range(4)], ["loading\n", "web/port = 80\n", "web/threads = 8\n", "watching\n"])

    def test_outbox_announces_each_order(self):
        """client: the outbox example sends one message for each order that it stored"""
        for number, text in (("1", "apples"), ("2", "pears"), ("1", "repeated"), ("3", "plums")):
            self.example("outbox", number, text)
        self.assertEqual(self.example("outbox"), "".join(f"sent outbox/{{{number}}}\n" for number in "123"))
        self.assertEqual(self.example("outbox"), "")
        self.assertEqual(self.example("consume", "shipping", "3").split(), ["apples", "pears", "plums"])

    def test_errors_are_one_line(self):
        """client: a missing topic and a wrong address give one clear line and exit status 1"""
        self.assertEqual(self.example("consume", "nothing", status=1), "there is no topic 'nothing'\n")
        output = self.run_program([EXAMPLES / "example_consume", "no where", "numbers"], status=1)
        self.assertEqual(output, "the host of 'no where:9192' is neither a name nor a number such as 127.0.0.1 or [::1]\n")
