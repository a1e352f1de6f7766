# SPDX-License-Identifier: Apache-2.0
"""Tests of the test runner: suite.py, scheduler.py, tap.py and build.py."""
import argparse
import contextlib
import io
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path
from unittest import mock

import build
import scheduler
import suite
import tap

TOOLS = Path(__file__).resolve().parent.parent


class TempDirCase(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory(prefix="a clone ")
        self.addCleanup(directory.cleanup)
        self.root = Path(directory.name)

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)


class CountTap(unittest.TestCase):
    def counts(self, output, status=0):
        tally = tap.count("p", output, status)
        return tally.passed, len(tally.failed), len(tally.skipped)

    def test_counts(self):
        """cases are counted, and a skip keeps its reason"""
        tally = tap.count("p", "1..3\nok 1 - a\nok 2 - b # SKIP no disk\n# why\nnot ok 3 - c\n", 1)
        self.assertEqual(tally.passed, 1)
        self.assertEqual(tally.skipped, [("p: b", "no disk")])
        self.assertEqual(tally.failed, [("p: c", "# why\n")])

    def test_early_exit(self):
        """a program that exits early fails, and the running case is named"""
        tally = tap.count("p", "1..3\nok 1 - a\n# run 2 - b\n", -11)
        self.assertEqual(tally.passed, 1)
        self.assertIn("in b", tally.failed[0][0])

    def test_bad_status(self):
        """a nonzero exit status is a failure even if every case passed"""
        self.assertEqual(self.counts("1..1\nok 1 - a\n", 1), (1, 1, 0))
        self.assertEqual(self.counts("1..1\nok 1 - a\n", scheduler.HUNG), (1, 1, 0))

    def test_no_plan(self):
        """results without a plan line are a failure, because the output may be cut off"""
        self.assertEqual(self.counts("ok 1 - a\n"), (1, 1, 0))

    def test_plain_program(self):
        """a program that prints no TAP counts as one case"""
        self.assertEqual(self.counts("hello\n"), (1, 0, 0))
        self.assertEqual(self.counts("hello\n", 3), (0, 1, 0))

    def test_bail_out(self):
        """a program that bails out fails"""
        self.assertGreater(self.counts("1..1\nBail out! no disk\n", 1)[1], 0)

    def test_empty_plan(self):
        """an empty plan counts no cases"""
        self.assertEqual(self.counts("1..0\n"), (0, 0, 0))


class Parts(unittest.TestCase):
    TABLE = "a fast,default 5 all - true\nb deep 5 all a true\n# note\nc deep 9 - b tests x y\nd long 1 one - true"

    def selected(self, mode, names=()):
        return "".join(part.name for part in suite.select_parts(suite.read_parts(self.TABLE), mode, names))

    def test_modes(self):
        """a mode selects its parts and their prerequisites, and --long selects all parts"""
        self.assertEqual([self.selected(mode) for mode in ("default", "deep", "ci", "long")], ["a", "abc", "abc", "abcd"])

    def test_names(self):
        """a part selected by name brings its prerequisites, and an unknown name is an error"""
        self.assertEqual(self.selected("default", ["c"]), "abc")
        self.assertRaisesRegex(ValueError, "unknown part 'z'", self.selected, "default", ["z"])

    def test_invalid_lines(self):
        """an invalid line in the table is an error"""
        for line in ("a sometimes 5 one - true", "a fast x one - true", "a fast 5 two - true",
                     "a fast 5 - - true", "a fast 5 one missing true", "a fast 5 one -"):
            self.assertRaises(ValueError, suite.read_parts, line)

    def test_time_budget(self):
        """even without overlap, the default run is planned at 10 minutes and CI at 27"""
        parts = suite.read_parts((TOOLS / "parts.txt").read_text())
        for modes, budget in ((["fast"], 180), (["default"], 600), (["default", "deep"], 27 * 60)):
            selected = {part for mode in modes for part in suite.select_parts(parts, mode)}
            self.assertLessEqual(sum(part.seconds for part in selected), budget, modes)

    def test_ci_covers_fast(self):
        """CI runs every part that --fast runs"""
        for part in suite.read_parts((TOOLS / "parts.txt").read_text()):
            self.assertNotEqual(part.modes, ["fast"], part.name)


class Targets(unittest.TestCase):
    def selected(self, **options):
        directory = build.ROOT / "build/release"
        targets = [{"id": name, "name": Path(name).name, "filename": [str(directory / name)],
                    "type": "executable", "build_by_default": True}
                   for name in ("src/server", "test/a", "test/b", "test/canary", "bench/speed")]
        tests = [{"name": "a", "suite": ["p:unit"], "cmd": [str(directory / "test/a")], "depends": []},
                 {"name": "b", "suite": ["p:cluster"], "cmd": ["sh"], "depends": ["src/server"]}]
        with mock.patch("build.introspect", lambda _, topic: tests if topic == "tests" else targets):
            return build.select_targets(argparse.Namespace(
                **{"kind": "release", "without": None, "suites": None, "test": None, "programs": None, **options}))

    def test_subsets(self):
        """a partial build compiles only what was asked for"""
        self.assertEqual(self.selected(), [])
        self.assertEqual(self.selected(without="bench"), ["src/server", "test/a", "test/b", "test/canary"])
        self.assertEqual(self.selected(suites="unit", programs="can.*"), ["test/a", "test/canary"])
        self.assertEqual(self.selected(test="test/a"), ["build.ninja", "test/a"])
        self.assertEqual(self.selected(test="b"), ["build.ninja", "src/server"])

    def test_unknown_test(self):
        """an unknown test name is an error that lists the known names"""
        self.assertRaisesRegex(SystemExit, "choose from: a b", self.selected, test="c")


class Configure(TempDirCase):
    def test_reuse(self):
        """the directory that run.sh has built is kept, until its machine file changes"""
        self.write("tools/meson/release.ini", "first")
        self.write("build/release/build.ninja", "")
        self.write("build/release/meson-info/intro-buildoptions.json", '[{"name": "tests", "value": "auto"}]')
        directory = self.root / "build/release"
        with mock.patch("build.ROOT", self.root), \
                mock.patch("subprocess.run", side_effect=lambda *_, **__: directory.mkdir(exist_ok=True)) as run:
            build.configure("release")
            self.assertIn("-Dtests=enabled", run.call_args_list[0].args[0])
            self.assertTrue((directory / "build.ninja").exists())
            self.write("tools/meson/release.ini", "second")
            build.configure("release")
            self.assertFalse((directory / "build.ninja").exists())


class Scheduling(TempDirCase):
    def job(self, cpu, command="true", limit=600, priority=0):
        return scheduler.Job(cpu, ["sh", "-c", command], cpu=cpu, limit=limit, priority=priority,
                             log=self.root / f"{cpu}.log", cwd=self.root, env=None)

    def test_pools(self):
        """waiting jobs overlap with computing jobs, and nothing overlaps with an exclusive job"""
        for running, allowed in (("", "one all waits timed alone"), ("one", "one all waits timed"), ("timed", "one all"),
                                 ("one one one", "all waits timed"), ("all waits", "one waits"), ("all one", "waits timed"),
                                 ("waits waits waits waits", "one all"), ("alone", "")):
            queue = scheduler.Scheduler(cores=2)
            queue.running = [self.job(cpu) for cpu in running.split()]
            self.assertEqual([cpu for cpu in scheduler.CPU_CLASSES if queue.can_start(self.job(cpu))],
                             allowed.split(), running)

    def test_order(self):
        """the longest job starts first, and exclusive jobs start last"""
        queue, order = scheduler.Scheduler(cores=1), []
        for cpu, priority in (("alone", 9), ("one", 1), ("one", 5)):
            queue.submit(self.job(cpu, priority=priority))
        queue.run(order.append)
        self.assertEqual([job.priority for job in sorted(order, key=lambda job: job.started)], [5, 1, 9])

    def test_niceness(self):
        """a computing job's session gets a lower priority, where the kernel schedules by session"""
        job = self.job("one", "while grep -q 'nice 0' /proc/self/autogroup; do sleep 0.05; done", limit=60)
        queue = scheduler.Scheduler()
        queue.submit(job)
        queue.run(lambda _: None)
        self.assertEqual(job.status, 0)

    def test_hang(self):
        """a job that hangs is killed, and the failure names the running case"""
        job = self.job("waits", "printf '1..1\\n# run 1 - stuck\\n'; sleep 1000")
        job.start()
        self.addCleanup(job.kill)
        while "stuck" not in job.log.read_text():
            self.assertFalse(job.poll(0))
            time.sleep(0.01)
        self.assertFalse(job.poll(599))
        self.assertTrue(job.poll(2))
        self.assertIn("in stuck, status killed as hung", job.tally().failed[0][0])

    def test_overload(self):
        """hang limits stretch when the machine is overloaded"""
        for load, rate in ((0, 1), (4, 1), (16, 0.25)):
            with mock.patch("os.getloadavg", return_value=(load, 0, 0)):
                self.assertEqual(scheduler.Scheduler(cores=2).clock_rate(), rate)

    def test_progress(self):
        """progress is one updating line on a terminal, and a periodic line otherwise"""
        for is_live, expected in ((True, "\r\033[K[0:01] x\r\033[K[0:40] x"), (False, "[0:40] x\n")):
            with contextlib.redirect_stdout(io.StringIO()) as output, \
                    mock.patch.dict(os.environ, TERM="xterm"), \
                    mock.patch("time.monotonic", return_value=0) as clock:
                output.isatty = lambda is_live=is_live: is_live
                console = scheduler.Console()
                for clock.return_value in (1, 40, 40.1):
                    console.progress(lambda: "x")
            self.assertEqual(output.getvalue(), expected)

    def test_build_progress(self):
        """the progress line shows how far a build is"""
        job = self.job("all")
        job.log.write_text("[1/9] Compiling a.c\n[2/9] Compiling b.c\n")
        self.assertEqual(job.describe(), "all 2/9")


class WholeRun(TempDirCase):
    """Runs the suite in a small fake project whose path contains a space."""

    TESTS = "t default 5 - - tests release unit"
    FAILS_ONCE = "[ -e {0} ] && exit 0; touch {0}; echo '{1}'; exit 1"

    def start(self, table, *arguments, tests=(), **env):
        """Start the suite. @tests are the shell scripts of the meson tests t0, t1 and so on."""
        self.write("tools/parts.txt", table)
        self.write("tools/setup.sh", 'echo "$1" >>"$0.levels"')
        for name in ("suite.py", "scheduler.py", "tap.py", "build.py"):
            shutil.copy(TOOLS / name, self.root / "tools")
        self.write("build/release/meson-info/intro-tests.json", json.dumps(
            [{"name": f"t{index}", "cmd": ["sh", "-c", script], "suite": ["p:unit"], "env": {},
              "timeout": 30, "priority": 0, "is_parallel": True, "workdir": None, "depends": []}
             for index, script in enumerate(tests)]))
        return subprocess.Popen(
            [sys.executable, "-B", self.root / "tools/suite.py", *arguments], text=True, cwd="/",
            env={**os.environ, "CI": "", **env}, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT)

    def check_end(self, process, passed, failed, skipped=0):
        """Check the last line, the exit status and the cleanup. Return the output."""
        output, _ = process.communicate()
        self.assertEqual(output.splitlines()[-1], f"{passed} passed, {failed} failed, {skipped} skipped", output)
        self.assertEqual(process.returncode, 1 if failed else 0)
        self.assertEqual(list((self.root / "build").glob("scratch-*")), [])
        return output

    def test_interrupt(self):
        """SIGINT and SIGTERM stop the run, kill its programs and remove its scratch directory"""
        for number in (signal.SIGINT, signal.SIGTERM):
            self.write("pid", "")
            process = self.start("a default 5 one - sh -c 'echo $$ >pid; exec sleep 1000'")
            while not (self.root / "pid").read_text() and process.poll() is None:
                time.sleep(0.01)
            process.send_signal(number)
            self.check_end(process, 0, 1)
            self.assertFalse(Path("/proc", (self.root / "pid").read_text().strip()).exists())

    def test_ci(self):
        """--ci runs the default and deep parts, installs only their packages, and records their times"""
        self.check_end(self.start("a default 1 one - true\nb deep 1 one a true\nc interop 1 one - false", "--ci"), 2, 0)
        self.assertEqual((self.root / "tools/setup.sh.levels").read_text(), "deep\ntest\n")
        self.assertEqual(len((self.root / "build/logs/times.txt").read_text().splitlines()), 3)

    def test_slow_part(self):
        """a part that is slower than planned passes"""
        self.check_end(self.start("a default 0 one - sleep 0.2"), 1, 0)

    def test_failure(self):
        """a failure is counted, blocks the parts that need it, and prints how to run it again"""
        output = self.check_end(self.start(
            "a default 5 one - true\nb default 5 one - false\nc default 5 one b true"), 1, 2)
        self.assertIn("c: not run, because b failed", output)
        self.assertIn("tools/test.sh --part b\n", output)

    def test_broken_setup(self):
        """an invalid table, a missing program and a part without cases each fail the run"""
        for table in ("a never 5 one - true", "a default 5 waits - no-such-program", self.TESTS):
            self.check_end(self.start(table), 0, 1)

    def test_uncovered(self):
        """a meson test that no part runs fails the run"""
        output = self.check_end(self.start("build-release default 5 all - true", tests=["true"]), 1, 1)
        self.assertIn("t0: no part", output)

    def test_skips(self):
        """a skip is printed with its reason, and fails in CI unless it is listed"""
        table = "a default 5 one - printf '1..1\\nok 1 - b # SKIP no disk\\n'"
        self.assertIn("skipped: a: b: no disk", self.check_end(self.start(table), 0, 0, 1))
        self.check_end(self.start(table, CI="true"), 0, 1)
        self.write("test/skips.txt", "a: b*  # a reason\n")
        self.check_end(self.start(table, CI="true"), 0, 0, 1)

    def test_no_retry(self):
        """a failed test stays failed, even if a second run would pass"""
        output = self.check_end(self.start(self.TESTS, tests=[self.FAILS_ONCE.format("a", "no response")]), 0, 1)
        self.assertIn("FAILED: t0: exit status 1\n        no response", output)
        self.assertIn("tools/test.sh --test t0\n", output)

    def test_one_program(self):
        """--test runs one program, and --case passes the filter to it"""
        self.write("tools/meson/release.ini", "")
        self.write("build/release/build.ninja", "")
        self.write("build/release/meson-info/intro-targets.json", "[]")
        self.write("build/release/meson-info/intro-buildoptions.json", "[]")
        for program in ("meson", "ninja"):
            self.write(f"bin/{program}", "#!/bin/sh\n")
        process = self.start(self.TESTS, "--test", "t1", "--case", "x",
                             tests=["false", '[ "$PYRALOG_TEST_CASE" = x ]'],
                             PATH=f"{self.root}/bin:{os.environ['PATH']}")
        self.check_end(process, 2, 0)
