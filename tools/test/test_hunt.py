# SPDX-License-Identifier: Apache-2.0
"""Tests of tools/hunt.py, with shell scripts in place of the simulator, a randomized test and a fuzzer."""

import re
import sys

from project import ProjectCase

# The case `fixed` has no seed. The case `drawn` fails with every new seed, as long as the file `bug` exists.
RANDOMIZED = """echo "$1" >>filters; echo 1..2
[ -n "$1" ] || printf '# run 1 - fixed\\nok 1 - fixed\\n'
printf '# run 2 - drawn\\n# PYRALOG_SEED=%s\\n' "$PYRALOG_SEED"
[ ! -e ../bug ] || [ "${PYRALOG_SEED:-0}" = 0 ] || { echo 'not ok 2 - drawn'; exit 1; }
echo 'ok 2 - drawn'"""
SIMULATOR = """#!/bin/sh
case "$2" in --seed=*) exec test ! -e ../bug;; esac
sleep 1
[ ! -e ../bug ] || { printf 'seed 12345: a record was lost\\n1 of 3 seeds violated: 12345\\n'; exit 1; }
echo '3 seeds, 3 counted, no violation'"""
# Its options are those of fuzz.py: $6 is the prefix for failing inputs, and $7 the corpus.
FUZZER = """#!/bin/sh
sleep 1; echo new >"$7/learned"; echo 'stat::number_of_executed_units: 500'
[ -e "${0%/*}/../bug" ] || exit 0
echo boom >"${6#*=}crash-0123456789"; echo "Test unit written to ${6#*=}crash-0123456789"; exit 1"""
HUNT = """import sys; sys.path.insert(0, "tools")
import build, hunt
build.configure("release")
hunt.build_trials = lambda: {"simulators": [hunt.SimulatorTrial("replica")], "fuzzers": [hunt.FuzzTrial(hunt.ROOT / "build/fuzz_x")],
                             "randomized tests": list(map(hunt.TestTrial, build.introspect(hunt.ROOT / "build", "tests")))}
print(hunt.hunt(6).summary())"""


class Hunt(ProjectCase):
    def setUp(self):
        super().setUp()
        self.define(one=RANDOMIZED)
        self.write("build/src/cli/pyralog-sim", SIMULATOR)
        self.write("build/fuzz_x", FUZZER)
        self.write("test/fuzz/corpus/x/first", "")
        self.write("test/regressions.txt", "")

    def python(self, *arguments):
        return self.start(sys.executable, *arguments).communicate()[0]

    def test_no_bug(self):
        """a hunt repeats only the randomized cases, and keeps the corpus outside the source tree"""
        self.assertRegex(self.python("-c", HUNT), r"[1-9]\d* simulator seeds, [1-9][\d,]* runs .* [1-9][\d,]* fuzzer inputs, 0 found")
        first, *others = (self.root / "build/filters").read_text().splitlines()
        self.assertEqual((first, set(others)), ("", {"drawn"}))
        self.assertTrue((self.root / "build/corpus/x/learned").exists())
        self.assertEqual([path.name for path in self.root.glob("test/fuzz/corpus/x/*")], ["first"])
        self.assertEqual((self.root / "test/regressions.txt").read_text(), "")

    def test_findings(self):
        """each finding has a command that replays it, and is a regression case that fails until the bug is fixed"""
        self.write("bug", "")
        output = self.python("-c", HUNT)
        self.assertIn("replay it: build/src/cli/pyralog-sim --simulator=replica --seed=12345", output)
        self.assertIn("replay it: build/fuzz_x test/fuzz/corpus/x/found-23456789", output)
        self.assertEqual((self.root / "test/fuzz/corpus/x/found-23456789").read_text(), "boom\n")
        replay = re.search(r"replay it: (\./tools/test.sh --test one --case drawn --seed \d+)", output)[1]
        self.assertIn("FAILED: one: drawn", self.start(*replay.split()).communicate()[0])

        results = re.findall(r"(?m)^(not ok|ok) \d+ - (\S+)", self.python("tools/hunt.py", "--regressions"))
        self.assertEqual(set(results), {("not ok", "one"), ("not ok", "pyralog-sim")})
        (self.root / "bug").unlink()
        results = re.findall(r"(?m)^(not ok|ok) \d+ - (\S+)", self.python("tools/hunt.py", "--regressions"))
        self.assertEqual(set(results), {("ok", "one"), ("ok", "pyralog-sim")})
