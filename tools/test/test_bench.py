# SPDX-License-Identifier: Apache-2.0
"""Tests of bench/run: a wrong ratio must not make a target look met, and no published figure may differ from the saved results."""

import importlib.machinery
import importlib.util
import re
import subprocess
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
LOADER = importlib.machinery.SourceFileLoader("bench_run", str(ROOT / "bench" / "run"))
SPEC = importlib.util.spec_from_loader("bench_run", LOADER)
bench = importlib.util.module_from_spec(SPEC)
LOADER.exec_module(bench)

report = bench.report
ENTRY = {"row": "N2", "case": "c", "program": "p", "aim": "ratio<=1.25", "seconds": 2}


def figure(value, unit="records/s", **more):
    return {"case": "c", "value": value, "unit": unit, "sync": "always", **more}


def result(row, case, ours, theirs, unit="records/s"):
    """Return a result of the published entry with @row and @case."""
    entry = next(entry for entry in report.PUBLISHED if (entry["row"], entry["case"]) == (row, case))
    return bench.median_line(entry, [(figure(ours, unit), figure(theirs, unit))]) | {"machine": "m", "version": "v", "commit": "c"}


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

    def test_bounds(self):
        """a target limits the ratio or the value from either side, and includes its bound"""
        for aim, good, bad in (("ratio<=1.25", 125, 126), ("ratio>=2", 200, 199), ("value<=5", 5, 6)):
            verdicts = [bench.median_line(ENTRY | {"aim": aim}, [(figure(value), figure(100))])["met"] for value in (good, bad)]
            self.assertEqual(verdicts, [True, False], aim)

    def test_ratio_of_runs(self):
        """the ratio is the median of the per-run ratios, because both sides of a run share its noise"""
        runs = [(figure(7), figure(1)), (figure(10), figure(5)), (figure(100), figure(50))]
        line = bench.median_line({**ENTRY, "aim": "ratio>=2"}, runs)
        self.assertEqual((line["ratio"], line["against_value"]), (2.0, 5))

    def test_no_comparison(self):
        """without the system to compare against, a target is neither met nor missed"""
        line = bench.median_line({**ENTRY, "aim": "ratio>=2"}, [(figure(5), None)])
        self.assertIsNone(line["met"])
        self.assertIsNone(bench.median_line({**ENTRY, "aim": ""}, [(figure(5), None)])["met"])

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
            bench.is_met(entry["aim"], {})
            self.assertIn(entry["part"], (*bench.PARTS, None))
            if "on_disk" in entry:
                cell, side, _, (load, *_) = entry["on_disk"]
                self.assertIn(cell.model, bench.disks.MODELS, entry)
                self.assertTrue(hasattr(bench.disks.Nodes, load) and side in bench.disks.SIDES, entry)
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
        self.assertEqual(len({(entry["row"], entry["case"]) for entry in bench.ROWS}), len(bench.ROWS))
        self.assertEqual({entry["row"] for entry in report.PUBLISHED if entry["aim"]}, set(bench.TITLES))

    def check_case(self, program, case, figure_name=None):
        """Check that @program has @case, each option in it, and the result @figure_name."""
        if program == bench.programs.LOAD:
            self.assertIn(figure_name, ("rate", "bandwidth", "p50"))
            for option in re.findall(r"--[a-z-]+", case):
                self.assertIn(f"  {option}=", (ROOT / "test/cli/golden/pyralog-load.txt").read_text(encoding="utf-8"))
        elif program not in bench.programs.SCRIPTS and case != bench.programs.system_calls.CASE:
            for word in (case, figure_name or case):
                self.assertIn(f'"{word}"', source_of(program))

    def test_group(self):
        """all results of one case come from the same runs"""
        rows = [{**ENTRY, "figure": "a"}, {**ENTRY, "figure": "b"}, {**ENTRY, "peer": ("q", "c")}, {**ENTRY, "nodes": 3}]
        self.assertEqual([len(group) for group in bench.group_entries(rows)], [3, 1])

    def test_pages(self):
        """the pages are those that the saved results generate; `bench/run --save` updates them"""
        for name, text in report.generate(report.load()).items():
            self.assertEqual((ROOT / name).read_text(encoding="utf-8"), text, name)

    def test_merged(self):
        """a new result replaces the saved one, and a result is dropped once its case or its target has changed"""
        old, new = (result("N2", "64 appenders", value, 100) for value in (150, 300))
        files = report.generate([old, new, old | {"case": "removed"}, result("N2", "1 appender", 1, 1) | {"aim": "ratio>=0.1"}])
        self.assertEqual(files[report.RESULTS].count("\n"), 1)
        self.assertIn("|64 appenders|300 records/s|RocksDB: 100|3×|≥2× met|1×2s|", files[report.PAGE])
        self.assertIn("|1 appender|Not measured|raw writes||≥0.8×||", files[report.PAGE])

    def test_losses(self):
        """the page and the README show where a peer is ahead, for rates and for durations, with or without a target"""
        files = report.generate(
            [
                result("K2", "one node, 1 KB, 16 partitions, against Kafka", 400, 800),
                result("K2", "one node, 1 KB, 16 partitions, against POSIX backend", 400, 900),
                result("K2", "three nodes, 1 KB, 16 partitions, against Kafka", 400, 300),
                result("K3", "one node, p99, against Kafka", 300, 100, "us"),
                result("K6", "three nodes, kill -9 of the leader to the next write, against Kafka", 1, 20, "s"),
            ]
        )
        self.assertEqual(
            re.findall(r"(?m)^\|\[(\w+):.*\)\|(.*)\|(.*)\|$", files[report.PAGE]),
            [("K2", "Kafka in 1 of 2, by up to 2×", "1 of 2"), ("K3", "Kafka in 1 of 1, by up to 3×", "")],
        )
        self.assertIn("|Kafka: 800<br>POSIX backend: 900|0.5×|**≥1× missed**|", files[report.PAGE])
        self.assertIn("|Bulk writes of 1 KB|400 records/s|900 records/s|**800 records/s**|", files["README.md"])

    def test_allowance(self):
        """an allowance for durable writes can meet a target, but does not hide that Kafka is ahead"""
        entry = {**ENTRY, "aim": "ratio<=1", "against": "Kafka"}
        line = bench.median_line(entry, [(figure(150, "us", allowance=100), figure(100, "us"))])
        self.assertEqual((line["ratio"], line["met"], line["against_value"], report.is_lost(line)), (0.75, True, 100, True))

    def test_usage(self):
        """an unknown row is a usage error that lists the known rows"""
        words = [str(ROOT / "bench" / "run"), "--row=Z9"]
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 2)
        self.assertIn("K13", done.stderr)
        self.assertEqual(done.stdout, "")
