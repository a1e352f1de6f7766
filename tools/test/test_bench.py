# SPDX-License-Identifier: Apache-2.0
"""Tests of the arithmetic in bench/run, so that a wrong ratio cannot make a target look met."""

import importlib.machinery
import importlib.util
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
LOADER = importlib.machinery.SourceFileLoader("bench_run", str(ROOT / "bench" / "run"))
SPEC = importlib.util.spec_from_loader("bench_run", LOADER)
bench = importlib.util.module_from_spec(SPEC)
LOADER.exec_module(bench)

# A numeric target: a rate, a duration or a ratio.
FIGURE = re.compile(r"\d (us|ms|s)\b|\d[^|]*/s\b|\dx of")
ENTRY = {"row": "N2", "case": "c", "program": "p", "aim": "<=1.25"}


def figure(value, unit="records/s", **more):
    return {"case": "c", "value": value, "unit": unit, "sync": "always", **more}


def source_of(program):
    """Return the source of @program, including the cases that it shares with other programs."""
    peers = (ROOT / "bench" / "peers").glob(f"{program.removeprefix('peer_')}.c")
    source = [*(ROOT / "bench").rglob(f"{program}.c"), *peers][0].read_text(encoding="utf-8")
    shared = (ROOT / "bench" / "tables").glob("contender*.c") if "contender_main" in source else ()
    return source + "".join(path.read_text(encoding="utf-8") for path in shared)


class TestBench(unittest.TestCase):
    def test_median(self):
        """a result is the median of its runs, reported with their minimum and maximum"""
        line = bench.median_line(ENTRY, [(figure(value), None) for value in (9, 1, 5, 2, 7)])
        self.assertEqual((line["value"], line["min"], line["max"], line["runs"]), (5, 1, 9, 5))

    def test_table(self):
        """saved results are shown as a table, with missed targets in bold"""
        line = bench.median_line({**ENTRY, "aim": "value>=2000000"}, [(figure(1234567, p50=0.123, against="raw", against_value=2e6), None)])
        row = bench.table([line])[2]
        self.assertEqual(row, "| N2 | c | 1,230,000 records/s | 0.62x raw, 2,000,000 records/s | 0.123 |  | value>=2000000 | **missed** |")
        self.assertEqual(bench.figure_text(1234567890, "bytes/s"), "1.23 GB/s")
        slow = bench.median_line(ENTRY, [(figure(1, against="raw", against_value=9), None)])
        self.assertIn(r"| \<=1.25 | **missed** |", bench.table([slow])[2])

    def test_slower(self):
        """an upper bound limits how many times slower Pyralog is, for rates and durations"""
        rate = bench.median_line(ENTRY, [(figure(80, against="raw", against_value=100), None)])
        late = figure(125, "us", against="raw", against_value=100)
        time = bench.median_line(ENTRY, [(late, None)])
        self.assertEqual((rate["ratio"], rate["met"], rate["against"]), (1.25, True, "raw"))
        self.assertEqual((time["ratio"], time["met"]), (1.25, True))
        worse = bench.median_line(ENTRY, [(figure(79, against="raw", against_value=100), None)])
        self.assertFalse(worse["met"])

    def test_faster(self):
        """a lower bound says how many times faster Pyralog must be"""
        entry = {**ENTRY, "aim": "value>120000 and ratio>=2", "against": "RocksDB"}
        line = bench.median_line(entry, [(figure(130000), figure(60000))])
        self.assertEqual((line["ratio"], line["met"], line["against"]), (2.167, True, "RocksDB"))
        self.assertFalse(bench.median_line(entry, [(figure(130000), figure(66000))])["met"])
        self.assertFalse(bench.median_line(entry, [(figure(119000), figure(1))])["met"])

    def test_ratio_of_runs(self):
        """the ratio is the median of the per-run ratios, because both sides of a run share its noise"""
        runs = [(figure(7), figure(1)), (figure(10), figure(5)), (figure(100), figure(50))]
        line = bench.median_line({**ENTRY, "aim": "ratio>=2"}, runs)
        self.assertEqual((line["ratio"], line["against_value"]), (2.0, 5))

    def test_no_comparison(self):
        """without the system to compare against, a target is neither met nor missed"""
        line = bench.median_line({**ENTRY, "aim": "value>1 and ratio>=2"}, [(figure(5), None)])
        self.assertIsNone(line["met"])
        self.assertIsNone(bench.median_line({**ENTRY, "aim": ""}, [(figure(5), None)])["met"])

    def test_latency(self):
        """a target can limit latency percentiles, in microseconds"""
        entry = {**ENTRY, "aim": "p50<1 and p99<10"}
        good = bench.median_line(entry, [(figure(1, p50=0.9, p99=9.9), None)])
        bad = bench.median_line(entry, [(figure(1, p50=0.9, p99=10), None)])
        self.assertEqual((good["met"], bad["met"]), (True, False))

    def test_bad_aim(self):
        """a malformed target is an error and does not count as met"""
        for aim in ("fast", "<=1.25x", "value>1 or ratio>2", "p98<1"):
            with self.assertRaises(bench.Failure):
                bench.is_met(aim, {"value": 1})

    def test_figure_missing(self):
        """a benchmark that does not print the expected result is an error"""
        with self.assertRaises(bench.Failure):
            bench.pick_figure([figure(1)], "another")

    def test_rows(self):
        """every entry has a valid target, and names a case that exists in its program"""
        for entry in bench.ROWS:
            bench.read_aim(entry["aim"])
            if "on_disk" in entry:
                cell, load, *_ = entry["on_disk"]
                self.assertIn(cell.model, bench.disks.MODELS, entry)
                self.assertTrue(hasattr(bench.disks.Nodes, load) and entry["side"] in bench.disks.SIDES, entry)
                continue
            if "experiment" in entry:
                name, *arguments = entry["experiment"]
                self.assertTrue(name in bench.kafka.ORDER and hasattr(bench.kafka.Experiments, name), entry)
                self.assertTrue(name != "produce" or f'"{arguments[0]}"' in source_of("peers/kafka"), entry)
                self.assertTrue(name != "pipeline" or arguments[0] in bench.kafka.PIPELINES, entry)
                if entry.get("writes"):
                    self.check_case("bench_device", entry["writes"][1])
                continue
            case = entry.get("program_case", entry["case"])
            self.check_case(entry["program"], case, entry.get("figure"))
            if entry.get("peer"):
                self.check_case(*entry["peer"])

    def check_case(self, program, case, figure_name=None):
        """Check that @program has @case, each option or setting in it, and the result @figure_name."""
        if program in (bench.programs.LOAD, bench.programs.TCP):
            self.assertIn(figure_name or case, ("rate", "bandwidth", "p50"))
            for option in re.findall(r"--[a-z-]+", case):
                self.assertIn(f"  {option}=", (ROOT / "test/cli/golden/pyralog-load.txt").read_text(encoding="utf-8"))
            return
        if program == bench.programs.SQL:
            self.assertIn(figure_name, bench.programs.sql.QUERIES)
            return
        if program == bench.programs.PYTHON:
            self.assertIn(figure_name, bench.programs.from_python.FIGURES)
            return
        if program == bench.programs.ARROW:
            self.assertEqual(figure_name, bench.programs.to_arrow.FIGURE)
            return
        if program == bench.programs.TAIL:
            self.assertIn(figure_name, bench.programs.tail.PERCENTILES)
            return
        if program == bench.programs.LINKS:
            self.assertIn(figure_name, ("traffic", "bulk", *bench.programs.links.LATENCY_LOADS))
            return
        if program == bench.programs.FORWARD:
            forward = bench.programs.forward
            self.assertIn(figure_name, ("rate", "memory", *forward.MODES, *forward.MEMORY_PARTITIONS))
            return
        if program == bench.programs.instructions.PROGRAM:
            self.assertTrue(case.isdigit())
            return
        if case == bench.programs.system_calls.CASE:
            self.assertIn(figure_name.rpartition(", ")[2], bench.programs.system_calls.AGES)
            return
        name, _, settings = case.partition(":")
        for word in (name, figure_name or name, *re.findall(r"(\w+)=", settings)):
            self.assertIn(f'"{word}"', source_of(program))

    def test_targets(self):
        """every documented numeric target is measured, against the documented number"""
        targets = {}
        for text in (ROOT / "docs" / "benchmarks.md").read_text(encoding="utf-8").splitlines():
            cells = [cell.strip() for cell in text.strip("|").split("|")]
            if match := re.fullmatch(r"([A-Z]\d+)(: .*)?", cells[0]):  # A headline row has a description, and ends with its target.
                targets[match[1]] = f"{targets.get(match[1], '')} {cells[-1 if match[2] else 2]}"
        measured = {entry["row"] for entry in bench.ROWS}
        self.assertEqual(measured - set(targets), {"machine", "peers", "validate"})
        wanted = {row for row, text in targets.items() if FIGURE.search(text)}
        self.assertEqual(wanted - measured, set())
        for entry in bench.ROWS:
            for name, _, number in bench.read_aim(entry["aim"]):
                if name != "ratio" and entry["row"] in targets:
                    forms = (f"{number:,.0f}", f"{number:g}", f"{number / 1e9:g} GB/s", f"{number / 1000:g} ms")
                    self.assertTrue(any(form in targets[entry["row"]] for form in forms), entry)

    def test_group(self):
        """all results of one case come from the same runs"""
        rows = [{**ENTRY, "figure": "a"}, {**ENTRY, "figure": "b"}, {**ENTRY, "peer": ("q", "c")}, {**ENTRY, "nodes": 3}]
        self.assertEqual([len(group) for group in bench.group_entries(rows)], [3, 1])

    def test_merged(self):
        """a new result replaces the saved one, and results of removed cases are dropped"""
        first, second = bench.ROWS[:2]
        lines = bench.merged([{**second, "value": 1}, {**first, "value": 2}, {**ENTRY, "value": 3}], [{**second, "value": 4}])
        self.assertEqual([line["value"] for line in lines], [2, 4])
        self.assertEqual(len({(entry["row"], entry["case"]) for entry in bench.ROWS}), len(bench.ROWS))

    def test_ratios(self):
        """comparisons of one result with several systems share a table row"""
        lines = [
            bench.median_line({**ENTRY, "aim": "", "case": f"get: beside {name}"}, [(figure(6), figure(theirs))])
            for name, theirs in (("A", 3), ("B", 12))
        ]
        self.assertEqual(bench.ratios(lines)[3:], ["| N2 | get | 6 records/s | **2** (3) | **0.5** (12) | 1 |"])

    def test_allowance(self):
        """an allowance for durable writes can meet a target, but does not hide that Kafka is ahead"""
        entry = {**ENTRY, "aim": "ratio<=1", "against": "Kafka"}
        line = bench.median_line(entry, [(figure(150, "us", allowance=100), figure(100, "us"))])
        self.assertEqual((line["ratio"], line["met"], line["against_value"], bench.headline.is_lost(line)), (0.75, True, 100, True))

    def test_headline(self):
        """the README and the report show the same results, and the report lists each case in which Kafka is ahead"""

        def result(value):
            return figure(value, **dict.fromkeys(bench.PERCENTILES, value))

        lines = [
            bench.median_line(entry, [(result(ours), result(900 if entry["row"] == "K2" else 100)) for ours in (300, 500, 400)])
            | {"machine": "m", "commit": "c"}
            for entry in bench.headline.entries()
        ]
        with tempfile.TemporaryDirectory() as directory:
            bench.headline.write(lines, Path(directory))
            readme, report = (Path(directory, name).read_text(encoding="utf-8") for name in ("README.md", "docs/benchmarks.md"))
        self.assertEqual(len(re.findall(r"(?m)^\| ", readme)), 2 + 5)
        self.assertIn("| Bulk writes of 1 KB | 400 records/s | 900 records/s | **900 records/s** |", readme)
        self.assertEqual(report.count("400 records/s (300 to 500)"), sum(line["against"] != bench.kafka.POSIX for line in lines))
        self.assertEqual(re.findall(r"(?m)^- (K\d+)", report), ["K2", "K2"])
        self.assertRegex(bench.headline.page("README.md", ["new"], ROOT), r"(?s)^# Pyralog.*-->\nnew\n<!--.*## Learn more")

    def test_usage(self):
        """an unknown row is a usage error that lists the known rows"""
        words = [str(ROOT / "bench" / "run"), "--row=Z9"]
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 2)
        self.assertIn("'Z9' is not one of", done.stderr)
        self.assertEqual(done.stdout, "")
