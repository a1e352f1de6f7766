# SPDX-License-Identifier: Apache-2.0
"""Tests that SQL, `consume` and the HTTP API return whole results of any size, or say what they have left out."""

import json
import random
import re
import subprocess
from pathlib import Path

import harness
from test_schemas import WithRegistry, record

RECORDS = 1000
START_MS = 1_700_000_000_000  # 2023-11-14 22:13:20 UTC


class WholeResults(WithRegistry):
    def fill(self, topic, lines, *options):
        self.run_ok("topic", "create", "--partitions=1", topic)
        self.addCleanup(self.run_ok, "topic", "delete", topic)
        self.run_ok("produce", *options, topic, lines="".join(f"{line}\n" for line in lines))

    def fill_large(self, topic):
        """Create @topic with 10 MB, which is much more than a reader prefetches."""
        rng = random.Random(0)
        self.fill(topic, (json.dumps({"n": number, "text": rng.randbytes(5000).hex()}) for number in range(RECORDS)))

    def sqlite3(self, *statements):
        """Return the command that runs @statements with the SQLite extension."""
        extension = harness.program().parent.parent / "lib" / "libpyralog_sql.so"
        if re.search(rb"lib[at]san|__[atm]san_|__ubsan_", extension.read_bytes()):
            self.skipTest("a program without sanitizers cannot load this build of the extension")
        connect = f"SELECT pyralog_connect('{self.cluster.nodes[1].client}')"
        return ["sqlite3", "-csv", "-header", ":memory:", f".load {extension}", ".output /dev/null", connect, ".output", *statements]

    def overtake(self, topic, command, before=900, partitions=(0,), fails=True):
        """Trim @topic while @command waits for its first rows to be read. Return its lines and its errors."""
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as reader:
            lines = [reader.stdout.readline()]
            for partition in partitions:
                self.run_ok("topic", "trim", f"--before={before}", f"{topic}-{partition}")
            lines += reader.stdout.readlines()
            errors = reader.stderr.read()
        self.assertEqual(reader.returncode != 0, fails, errors)
        return lines, errors

    def test_sql_overtaken(self):
        """sql: a query fails if records are deleted ahead of its scan, and the next one starts after them"""
        self.fill_large("queried")
        lines, errors = self.overtake("queried", self.cluster.command("sql", "--json", "--max-result=1KiB", "SELECT n, text FROM queried"))
        self.assertRegex(errors, f"stopped after {len(lines)} rows: .*offsets {len(lines)} to 899 of partition 0 were deleted")
        for level in "leader", "local":
            self.assertEqual(self.run_ok("sql", "-fcsv", f"--level={level}", "SELECT count(*) n FROM queried"), "n\n100\n")

    def test_extension_overtaken(self):
        """sql: a query of the SQLite extension fails if records are deleted ahead of its scan"""
        self.fill_large("loaded")
        lines, errors = self.overtake("loaded", self.sqlite3("SELECT n, text FROM loaded"))
        self.assertIn(f"offsets {len(lines) - 1} to 899 of partition 0 were deleted", errors)

    def test_consume_overtaken(self):
        """consume: it names the records that were deleted ahead of it, also with --json, and its status is not 0"""
        self.fill_large("consumed")
        lines, errors = self.overtake("consumed", self.cluster.command("consume", "--json", "--until=950", "consumed"))
        first = len(lines) - 51
        self.assertEqual([json.loads(line).get("offset") for line in lines], [*range(first), None, *range(900, 950)])
        self.assertIn(f"offsets {first} to 899 were deleted", errors)
        self.assertIn("offsets 5 to 9 were deleted", self.run_failing("consume", "--from=5", "--until=10", "consumed"))

    def test_later_partitions_overtaken(self):
        """sql, consume: records that are deleted from partitions which the reader has not reached are reported"""
        self.run_ok("topic", "create", "--partitions=3", "later")
        self.addCleanup(self.run_ok, "topic", "delete", "later")
        self.run_ok("produce", "-p0", "later", lines=f"{'x' * 5000}\n" * 100)  # More than a pipe holds.
        for partition in 1, 2:
            self.run_ok("produce", f"-p{partition}", "later", lines="a\nb\nc\n")
        query = self.cluster.command("sql", "--json", "--max-result=1KiB", "SELECT value FROM later")
        self.assertIn("offsets 0 to 0 of partition 1 were deleted", self.overtake("later", query, 1, [1])[1])
        lines, errors = self.overtake("later", self.cluster.command("consume", "later"), 2, [1, 2])
        self.assertEqual(lines[100:], ["c\n", "c\n"])
        self.assertRegex(errors, "later-1: offsets 1 to 1 were deleted.*\n.*later-2: offsets 0 to 1 were deleted")

    def test_later_scans_overtaken(self):
        """sql: a statement fails if records are deleted before one of its scans begins, unless the scan leaves them out"""
        self.fill("first", ["x" * 5000] * 100)  # More than a pipe holds.
        self.run_ok("topic", "create", "--partitions=2", "second")
        self.addCleanup(self.run_ok, "topic", "delete", "second")
        records = [{"value": "y", "timestamp_ms": START_MS + index} for index in range(10)]
        self.ok("POST", "/api/v1/topics/second/records", {"partition": 1, "records": records})
        union = "SELECT value FROM first UNION ALL SELECT value FROM second"
        sql = self.cluster.command("sql", "--json", "--max-result=1KiB")
        commands = (
            [*sql, union],
            [*sql, "--level=local", union],
            [*sql, f"{union} WHERE timestamp >= {START_MS}"],
            [*sql, "SELECT value, (SELECT count(*) FROM second WHERE second.offset < first.offset - 90) FROM first"],
        )
        for start, command in enumerate(commands):
            self.assertIn(f"offsets {start} to {start} of partition 1 were deleted", self.overtake("second", command, start + 1, [1])[1])
        lines, _ = self.overtake("second", [*sql, f"{union} WHERE timestamp >= {START_MS + 6}"], 5, [1], fails=False)
        self.assertEqual(len(lines), 104)
        self.assertIn("offsets 5 to 5 of partition 1 were deleted", self.overtake("second", self.sqlite3(union), 6, [1])[1])

    def test_page_gaps(self):
        """http: a page lists the offsets that it has skipped"""
        self.fill("paged", range(10))
        self.run_ok("topic", "trim", "--before=7", "paged-0")
        for query, offsets, gaps in (
            ("", [7, 8, 9], []),
            ("?offset=7", [7, 8, 9], []),
            ("?offset=3", [7, 8, 9], [{"partition": 0, "offset": 3, "offset_next": 7, "reason": "deleted"}]),
            ("?offset=99", [], [{"partition": 0, "offset": 10, "offset_next": 10, "reason": "lost"}]),
        ):
            page = self.ok("GET", f"/api/v1/topics/paged/partitions/0/records{query}")
            self.assertEqual(([one["offset"] for one in page["records"]], page["gaps"]), (offsets, gaps), query)

    def test_time_among_deleted_records(self):
        """consume, group reset, sql, http: a reader that starts at a time is told of deleted records, unless an older one remains"""
        self.fill("aged", [])
        records = [{"value": str(index), "timestamp_ms": START_MS + 1000 * index} for index in range(5)]
        self.ok("POST", "/api/v1/topics/aged/records", {"partition": 0, "records": records})

        def reports(second):
            time, time_ms = f"2023-11-14T22:13:{20 + second}Z", START_MS + 1000 * second
            runs = (
                self.cluster.type("consume", f"--from={time}", "aged"),
                self.cluster.type("group", "reset", "--dry-run", f"--to={time}", "replay", "aged"),
                self.cluster.type("sql", f"SELECT value FROM aged WHERE timestamp >= {time_ms}"),
            )
            self.assertEqual([run.returncode for run in runs], [0] * len(runs))
            page = self.ok("GET", f"/api/v1/topics/aged/partitions/0/records?time={time_ms}")
            self.assertEqual([one["value"] for one in page["records"]], runs[0].stdout.split())
            return [*("were deleted" in run.stderr for run in runs), page["gaps"] != []]

        self.assertEqual(reports(-1), [False] * 4)
        self.run_ok("topic", "trim", "--before=2", "aged-0")
        self.assertEqual(reports(1), [True] * 4)
        self.assertEqual(reports(3), [False] * 4)
        self.assertEqual(self.cluster.type("topic", "trim", "--before=2023-01-01", "aged").stderr, "")
        self.run_ok("topic", "trim", "--before=end", "aged")
        self.assertEqual(reports(3), [True] * 4)

    def test_until(self):
        """consume: --until stops before an offset or a time in each partition, and a group resumes there"""
        self.run_ok("topic", "create", "--partitions=2", "ranged")
        for partition, names in enumerate(("abcd", "xy")):
            records = [{"value": name, "timestamp_ms": START_MS + 1000 * index} for index, name in enumerate(names)]
            self.ok("POST", "/api/v1/topics/ranged/records", {"partition": partition, "records": records})
        for options, expected in (
            ("--until=3", "abcxy"),
            ("--until=0", ""),
            ("--from=1 --until=2", "by"),
            ("--from=1 --until=1", ""),
            ("--last=1 --until=3", "cy"),
            ("--until=2023-11-14T22:13:21Z", "ax"),
            ("--from=2023-11-14T22:13:21Z --until=2023-11-14T22:13:23Z", "bcy"),
            ("--until=1h", "abcdxy"),
            ("--group=g --until=1", "ax"),
            ("--group=g", "bcdy"),
        ):
            self.assertEqual("".join(sorted(self.run_ok("consume", "-f%s", *options.split(), "ranged"))), expected, options)
        for options in ("--from=2", "--until=1"), ("--from=1h", "--until=2023-11-14"):
            self.assertIn("is after --until", self.run_failing("consume", *options, "ranged"))
        self.assertIn("--until: invalid position", self.run_failing("consume", "--until=soon", "ranged"))
        self.assertIn("cannot be combined", self.run_failing("consume", "--until=1", "--follow", "ranged"))

    def test_parts(self):
        """sql: a result in parts is printed like a whole one, is not cached, and stops when its output fails"""
        self.fill("parts", (json.dumps({"n": number, "text": 'a,"b"'}) for number in range(100, 200)))
        script = "SELECT text, n, n FROM parts; SELECT text, n, n FROM parts; SELECT n FROM parts ORDER BY n DESC"
        for option in "-ftable", "-fcsv", "-fjson":
            self.assertEqual(self.run_ok("sql", option, "--max-result=1KiB", script), self.run_ok("sql", option, script))
        endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT i FROM n"
        with open("/dev/full", "w") as full:
            done = subprocess.run(self.cluster.command("sql", endless), stdout=full, stderr=subprocess.PIPE, text=True, check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("cannot write to standard output", done.stderr)

    def star(self, topic, *options):
        """Return the lines of `SELECT *` in CSV, without the four built-in columns."""
        return [line.split(",", 4)[4] for line in self.run_ok("sql", "-fcsv", *options, f"SELECT * FROM {topic}").splitlines()]

    def test_star_of_schemas(self):
        """sql: SELECT * has the fields of all versions of the topic's schema, whether or not rows have them"""
        protobuf = 'syntax = "proto3"; message Other {{ int32 other = 1; }} message Order {{ {} }}'
        for topic, versions in (
            ("avro", [record(*((name, "int") for name in names)) for names in ("n", "na", "nb", "n")]),
            ("proto", [protobuf.format(f"int32 n = 1; {more}") for more in ("", "int32 a = 2;", "int32 b = 3;", "")]),
        ):
            self.ok("PUT", f"/config/{topic}-value", {"compatibility": "NONE"})
            kind, message = ("PROTOBUF", ["--value-message=Order"]) if topic == "proto" else ("AVRO", [])
            ids = [self.register(f"{topic}-value", version, schemaType=kind) for version in versions]
            self.fill(topic, ['{"n":1}'] * 200, f"--value-schema={ids[0]}", *message)
            self.run_ok("produce", f"--value-schema={ids[1]}", *message, topic, lines='{"n":2,"a":3}')
            self.assertEqual(self.star(topic, "--max-result=1KiB"), ["n,a,b", *["1,,"] * 200, "2,3,"])
            result = self.ok("POST", "/api/v1/sql", {"statement": f"SELECT * FROM {topic} LIMIT 1"})
            self.assertEqual(result["columns"][4:], ["n", "a", "b"])

        # Rows with known schemas are printed without a dry run, so a later row without one is an error.
        self.run_ok("produce", "avro", lines='{"late":1}')
        self.assertRegex(self.run_failing("sql", "--max-result=1KiB", "SELECT * FROM avro"), "no column for the field late .* offset 201")
        self.assertEqual(self.star("avro")[-1], ",,,1")

    def test_star_of_json(self):
        """sql: SELECT * has the fields that only late rows of plain JSON have, also in parts and over HTTP"""
        self.fill("plain", ['{"n":1}'] * 200 + ['{"a":2}', '{"b":3}'])
        for options in [], ["--max-result=1KiB"]:
            self.assertEqual(self.star("plain", *options), ["n,a,b", *["1,,"] * 200, ",2,", ",,3"])
        self.assertEqual(self.ok("POST", "/api/v1/sql", {"statement": "SELECT * FROM plain"})["rows"][-1][4:], [None, None, 3])

    def test_nul(self):
        """sql: the text of a field goes on after a NUL"""
        texts = ["a\0b\n", "a\0c", "a", "a\\u0000"]
        self.fill("nul", (json.dumps({"s": text}) for text in texts))
        rows = self.ok("POST", "/api/v1/sql", {"statement": "SELECT a.s FROM nul a JOIN nul b USING (s) ORDER BY a.offset"})["rows"]
        self.assertEqual(rows, [[text] for text in texts])

    def test_star_of_unreachable_names(self):
        """sql: SELECT * includes the value if the name of a field would find another field"""
        for topic, value in ("dotted", '{"a.b":1,"a":{"b":2}}'), ("cut", '{"a\\u0000b":1}'):
            self.fill(topic, ['{"a.b":0}'] * 100 + [value])
            self.assertEqual(self.star(topic)[0].split(",")[:2], ["value", "a.b"])

    def test_rounded_numbers(self):
        """sql: a number that loses digits causes a note, and makes SELECT * include the value"""
        exact = ["9223372036854775807", "-9223372036854775808", "0.30000000000000004", "80071992547409.94", "-1e+300"]
        rounded = ["1234567890123456.78", "9223372036854775808", "90071992547409.93", "1e400", "-1e-400"]
        self.fill("digits", (f'{{"n":{number}}}' for number in exact * 20 + rounded))
        self.assertEqual(self.run_ok("sql", "-fcsv", "SELECT n FROM digits LIMIT 5").split()[1:], exact)
        for where in "< 100", *(f"= {100 + index}" for index in range(len(rounded))):
            command = self.cluster.command("sql", "-fcsv", f"SELECT * FROM digits WHERE offset {where}")
            done = subprocess.run(command, capture_output=True, text=True, check=True)
            self.assertEqual(
                ("value" in done.stdout, "field n has a number that SQL has rounded" in done.stderr), (where != "< 100",) * 2, where
            )

    def test_star_in_extension(self):
        """sql: in the SQLite extension, SELECT * fails at a new field, and has it after pyralog_connect"""
        self.fill("grown", ['{"n":1}'])
        produce = " ".join(map(str, self.cluster.command("produce", "grown")))
        late = self.cluster.directory / "late.json"
        late.write_text('{"late":2}')
        query = "SELECT * FROM grown WHERE offset = 1"
        shell = self.sqlite3()
        script = [f"{query};", f".system {produce} <{late} >/dev/null", "SELECT n FROM grown WHERE offset = 1;"]
        start = [f"{line};" if line.startswith("SELECT") else line for line in shell[4:]]
        lines = [*start, *script, f"{query};", *start[1:], f"{query};"]
        done = subprocess.run(shell[:4], input="\n".join(lines), capture_output=True, text=True, check=False)
        self.assertEqual(done.stderr.count("no column for the field late of the row at partition 0, offset 1"), 1, done.stderr)
        self.assertRegex(done.stdout, r"key,n,late\n0,1,\d+,,,2\n$")

    @harness.margin
    def test_export_memory(self):
        """sql: exporting 1 GB takes less than 100 MB of memory"""
        self.fill_large("exported")
        query = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 100) SELECT n, text FROM c CROSS JOIN exported"
        command = self.cluster.command("sql", "-fcsv", "--max-result=8MiB", query)
        with subprocess.Popen(command, stdout=subprocess.PIPE) as export:
            peak_kib = 0
            for count, _ in enumerate(export.stdout):
                if count == 90 * RECORDS:
                    peak_kib = int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{export.pid}/status").read_text())[1])
        self.assertEqual((export.returncode, count), (0, 100 * RECORDS))
        self.assertLess(peak_kib, 100_000)
