# SPDX-License-Identifier: Apache-2.0
"""Tests of tools/test.sh, with the real meson: suite.py, meson_test.py, build.py and test/harness/wrapper.py."""

import os
import signal
from pathlib import Path
from unittest import mock

import build
import harness
import meson_test
import suite
from project import ProjectCase

PASS = "echo 1..1; echo ok 1"


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().split()[2] != "Z"
    except OSError:
        return False


class Suite(ProjectCase):
    def check(self, last_line, *options, **env):
        return self.finish(self.start("tools/test.sh", *options, **env), last_line)

    def test_outcomes(self):
        """the cases of a C test program are counted, and a crash names the case that was running"""
        self.define(good=PASS, bad=f"exec '{build.directory_under_test()}/test/lib/fail_always'")
        output = self.check("2 passed, 1 failed, 1 skipped")
        self.assertRegex(output, r"skipped: bad: \w+: for a reason")
        self.assertRegex(output, r"(?s)FAILED: bad: fail_always_.*# run 4 - fail_always_crashes")
        self.assertIn("./tools/test.sh --test bad --setup default", output)
        self.assertRegex(output, r"\d\.\d good")

    def test_incomplete_programs(self):
        """an early exit, a bad exit status and a program without cases each fail"""
        self.define(
            early="echo 1..2; echo ok 1",
            status=f"{PASS}; printf '# \\033[1m\\n'; exit 3",
            empty="true",
            crash="kill -SEGV $$",
            unplanned="echo ok 1",
        )
        output = self.check("3 passed, 5 failed, 0 skipped")
        self.assertIn("killed by SIGSEGV", output)
        self.assertIn("empty: ran no test cases", output)

    def test_broken_build(self):
        """a build that cannot be configured fails the run"""
        self.write("meson.build", "error")
        self.check("0 passed, 1 failed, 0 skipped")

    def test_fixed_seeds(self):
        """seeds are fixed unless an option asks for others, and --case passes its filter to one program"""
        self.define(one='echo 1..1; echo "ok 1 # SKIP seed=$PYRALOG_SEED, $PYRALOG_TEST_LENGTH, case=$1."', two=PASS)
        self.assertIn("seed=, short, case=.", self.check("1 passed, 0 failed, 1 skipped", PYRALOG_SEED="5"))
        self.assertIn("seed=7, full, case=x.", self.check("0 passed, 0 failed, 1 skipped", "--test=one", "--case=x", "--seed=7"))
        self.assertIn("choose from: one two", self.check("0 passed, 1 failed, 0 skipped", "--test=three"))

    def test_optional_suite(self):
        """a test of an optional suite runs only on request, which installs its packages"""
        self.define("lint", one=PASS)
        self.check("0 passed, 1 failed, 0 skipped")
        self.check("1 passed, 0 failed, 0 skipped", "--test=one")
        self.assertEqual((self.root / "tools/levels").read_text().split(), ["test", "test", "ci", "test"])

    def test_skip_in_ci(self):
        """in CI, a skip fails unless it is listed"""
        self.define(one="echo 1..2; echo 'ok 1 - a # SKIP why'; echo 'ok 2 - b # SKIP why'")
        self.write("test/skips.txt", "one: a  # a reason\n")
        self.assertIn("does not allow this skip", self.check("0 passed, 1 failed, 1 skipped", CI="true"))

    def test_skipped_soak(self):
        """CI may skip the soak test only on a machine that cannot mount disks"""
        for can_mount in (True, False):
            tally = meson_test.Tally(skipped=[("ordinary_life: ordinary life", "cannot mount a small disk")])
            with mock.patch.object(suite, "can_mount_disks", return_value=can_mount):
                suite.fail_unlisted_skips(tally)
            self.assertEqual(len(tally.failed), can_mount)

    def test_interrupt(self):
        """Ctrl-C stops the run, kills the children of its tests and removes their files"""
        self.define(one='sleep 1000 & touch "$TMPDIR/file"; echo $! >pid.new; mv pid.new pid; wait')
        process, pid = self.start("tools/test.sh"), self.root / "build/pid"
        harness.wait_for("the test", pid.exists)
        os.killpg(process.pid, signal.SIGINT)
        self.finish(process, "0 passed, 1 failed, 0 skipped")
        harness.wait_for("the child has ended", lambda: not is_running(pid.read_text().strip()))

    def test_parts(self):
        """parts of --nightly run alone, and a part that fails does not stop the next one"""
        self.define("soak", one=PASS)
        self.check("1 passed, 0 failed, 0 skipped", "--nightly=soak")
        output = self.check("1 passed, 1 failed, 0 skipped", "--nightly=margins,soak")
        self.assertRegex(output, r"margins +\d+:\d\d  0 passed, 1 failed.*\nsoak +\d+:\d\d  1 passed")
        self.assertIn("unknown part 'sok'; choose from: full ", self.start("tools/test.sh", "--nightly=sok").communicate()[0])

    def test_every_test_runs(self):
        """some part runs all cases of each meson test"""
        parts = [part for parts in suite.MODES.values() for part in parts.values() if part.setup != "default"]
        suites = {name for part in parts if part.kind == "release" for name in part.suites.split()}
        for test in build.introspect(build.directory_under_test(), "tests"):
            self.assertTrue(build.suites_of(test) & suites, test["name"])

    def test_every_part_is_scheduled(self):
        """the scheduled workflow has a job for each part of --nightly"""
        workflow = (build.ROOT / ".github/workflows/nightly.yml").read_text()
        self.assertIn(f"part: [{', '.join(suite.MODES['nightly'])}]", workflow)
