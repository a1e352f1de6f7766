# SPDX-License-Identifier: Apache-2.0
"""Tests that checker.py accepts valid histories and rejects each kind of invalid one."""

import contextlib
import io
import struct
import tempfile
import unittest
from pathlib import Path

import checker
import history
import segments

LOG = "orders-0"
PRODUCER = 7
EPOCH = 1025


class HistoryCase(unittest.TestCase):
    """Helpers that build a history. Each step happens after the previous one."""

    def setUp(self):
        holder = tempfile.TemporaryDirectory(prefix="pyralog-checker-")
        self.addCleanup(holder.cleanup)
        self.directory = Path(holder.name)
        self.now = 0
        self.recorder = history.Recorder(self.directory / "history", "c", self.clock)
        self.addCleanup(self.recorder.close)

    def clock(self):
        self.now += 10
        return self.now

    def begin(self, values, sequence=None, **fields):
        """Start producing one record per character of @values. @sequence implies a producer id."""
        if sequence is not None:
            fields.update(producer=PRODUCER, producer_epoch=0, sequence=sequence)
        records = [history.hash_of(value.encode()) for value in values]
        return self.recorder.begin("produce", LOG, records=records, quorum=2, **fields)

    def append(self, values, offset, sequence=None, **fields):
        """Produce @values and record an acknowledgement at @offset."""
        number = self.begin(values, sequence, acks=fields.pop("acks", "all"))
        self.recorder.end(number, "ok", offset=offset, **{"epoch": EPOCH, "copies": 2, "durable": 2, **fields})

    def read(self, values, first=0, by="c", visible=None, number=None, **fields):
        """Read one record per character of @values. A space is an offset without a record."""
        self.recorder.by = by
        number = number or self.ask(first, **fields)
        rows = [[first + at, history.hash_of(value.encode())] for at, value in enumerate(values) if value != " "]
        end = first + len(values)
        self.recorder.end(number, "ok", records=rows, next=end, visible=end if visible is None else visible)

    def ask(self, first=0, level="leader", **fields):
        return self.recorder.begin("read", LOG, level=level, **{"from": first}, **fields)

    def write(self, name, key, offset):
        """Write the value @name for @key. A space writes a tombstone."""
        found = history.name_of(key.encode(), None if name == " " else name.encode())
        number = self.recorder.begin("produce", LOG, records=[found], keys=[key], quorum=2)
        self.recorder.end(number, "ok", offset=offset, epoch=EPOCH, copies=2, durable=2)

    def gone(self, start, visible, **fields):
        """Read from offset 0 and get the response that the log starts at @start."""
        self.recorder.by = "final"
        number = self.ask(0, **fields)
        self.recorder.end(number, "gone", start=start, visible=visible)

    def wait_ms(self, count):
        self.now += count * 1000000

    def final(self, values, **fields):
        self.read(values, by="final", final=True, **fields)

    def found(self):
        """Return the sorted names of the checks that fail."""
        self.recorder.flush()
        return sorted({name for name, _ in checker.violations(checker.load([self.directory / "history"]))})


class GoodHistories(HistoryCase):
    def test_plain(self):
        """checker: a history without faults passes"""
        self.append("ab", 0, 0)
        self.append("c", 2, 2)
        self.read("abc")
        self.final("abc")
        self.assertEqual(self.found(), [])

    def test_unknown(self):
        """checker: an append without a response may be present or absent, even a producer's last"""
        self.recorder.end(self.begin("a", 0), "unknown", error="timeout")
        self.append("b", 1, 1)
        self.recorder.end(self.begin("c", 2), "unknown", error="timeout")
        self.begin("d")
        self.final("ab")
        self.assertEqual(self.found(), [])

    def test_late(self):
        """checker: an append without a response may enter the log much later"""
        self.recorder.end(self.begin("a"), "unknown", error="timeout")
        self.append("b", 0)
        self.append("c", 1)
        self.final("bca")
        self.assertEqual(self.found(), [])

    def test_without_place(self):
        """checker: a record acknowledged without an offset may be at any offset"""
        self.append("a", 0)
        self.append("b", -1, 0)
        self.final("ab")
        self.assertEqual(self.found(), [])

    def test_refused(self):
        """checker: rejected appends are absent, and control batches leave gaps in the offsets"""
        self.recorder.end(self.begin("a", 0), "fail", error="full")
        self.append("b", 3, 1)
        self.final("   b")
        self.assertEqual(self.found(), [])

    def test_at_the_same_time(self):
        """checker: concurrent operations may take effect in any order"""
        one, two, reading = self.begin("a"), self.begin("b"), self.ask()
        self.recorder.end(one, "ok", offset=1, epoch=EPOCH)
        self.recorder.end(two, "ok", offset=0, epoch=EPOCH)
        self.read("b", number=reading)
        self.final("ba")
        self.assertEqual(self.found(), [])

    def test_leader_only(self):
        """checker: a write with acks=leader may be lost and its offset reused"""
        self.append("a", 0, acks="leader", durable=0)
        self.append("b", 0)
        self.final("b")
        self.assertEqual(self.found(), [])

    def test_local_reads(self):
        """checker: a replica may lag as long as each reader's view is monotonic"""
        self.append("a", 0)
        self.append("b", 1)
        self.read("a", by="slow", level="local")
        self.read("b", first=1, by="slow", level="local")
        self.final("ab")
        self.assertEqual(self.found(), [])

    def test_cut_line(self):
        """checker: ignores the partial last line left by a killed client"""
        self.append("a", 0)
        self.final("a")
        self.recorder.file.write('{"at":99,"op":')
        self.assertEqual(self.found(), [])


class RetentionAndCompaction(HistoryCase):
    """Logs whose start offset advances through retention or compaction."""

    def test_old(self):
        """checker: records past their retention time may be deleted, even if never read"""
        self.recorder.about(LOG, keep_ms=5000)
        self.append("a", 0, 0)
        self.begin("b", 1)  # Possibly at offset 1.
        self.append("c", -1, 2)
        self.append("d", 3, 3)
        self.wait_ms(6000)
        self.append("e", 4, 4)
        self.gone(4, visible=5, final=True)
        self.final("e", first=4)
        self.assertEqual(self.found(), [])

    def test_young(self):
        """checker: detects a record deleted before its retention time"""
        self.recorder.about(LOG, keep_ms=5000)
        self.append("a", 0)
        self.wait_ms(4000)
        self.append("b", 1)
        self.wait_ms(2000)
        self.append("c", 2)
        self.gone(2, visible=3, final=True)
        self.final("c", first=2)
        self.assertEqual(self.found(), ["gone_too_early"])

    def test_young_unseen(self):
        """checker: detects early deletion of a record acknowledged without an offset"""
        self.recorder.about(LOG, keep_ms=5000)
        self.append("a", 0)
        self.wait_ms(6000)
        self.append("b", -1, 0)
        self.append("c", 2)
        self.gone(1, visible=3, final=True)
        self.final(" c", first=1)
        self.assertEqual(self.found(), ["lost"])

    def test_keeps_all(self):
        """checker: detects deletion from a log with unlimited retention"""
        self.append("ab", 0)
        self.wait_ms(1000000)
        self.gone(1, visible=2, final=True)
        self.final("b", first=1)
        self.assertEqual(self.found(), ["gone_too_early"])

    def test_lost_behind_the_start(self):
        """checker: a record missing above the log start offset is lost, regardless of its age"""
        self.recorder.about(LOG, keep_ms=5)
        self.append("abc", 0)
        self.wait_ms(1000)
        self.gone(1, visible=3, final=True)
        self.final(" c", first=1)
        self.assertEqual(self.found(), ["lost", "skipped"])

    def write_keys(self, *records, tombstone_ms=0):
        """Write a compacted log. Each record is a value and a key, one character each."""
        self.recorder.about(LOG, is_compacted=True, tombstone_ms=tombstone_ms)
        for offset, (name, key) in enumerate(records):
            self.write(name, key, offset)

    def test_compacted(self):
        """checker: a compacted log has the newest record of each key at its offset, and no deleted key"""
        self.write_keys("ax", "by", "cx", "dz", " y")
        self.final("  cd ")
        self.assertEqual(self.found(), [])

    def test_missing_key(self):
        """checker: detects a key lost by compaction"""
        self.write_keys("ax", "by")
        self.final("a ")
        self.assertEqual(self.found(), ["lost", "newest_of_key", "skipped"])

    def test_removed_early(self):
        """checker: detects a record that was compacted before its key was written again"""
        self.write_keys("ax", "by")
        self.read(" b")
        self.write("c", "x", 2)
        self.final(" bc")
        self.assertEqual(self.found(), ["skipped"])

    def test_appended_again(self):
        """checker: detects a record that compaction gave a new offset"""
        self.write_keys("ax", "by")
        self.final(" ba")
        self.assertIn("lost", self.found())

    def test_start_moved(self):
        """checker: detects that compaction moved the log start"""
        self.write_keys("ax", "bx")
        self.gone(1, visible=2, final=True)
        self.final("b", first=1)
        self.assertEqual(self.found(), ["gone_too_early"])

    def test_purged_early(self):
        """checker: detects a tombstone that was purged before its retention time"""
        self.write_keys("ax", " x", "by", tombstone_ms=5000)
        self.read("  b")
        self.wait_ms(6000)
        self.final("  b")
        self.assertEqual(self.found(), ["skipped"])

    def test_back_from_the_dead(self):
        """checker: detects a reader that keeps a deleted key, unless it was told to start over"""
        self.write_keys("ax", " x", "by")
        self.read("a", visible=3, scan="c/0")
        self.read("  b", scan="c/1")
        self.final("  b")
        self.assertEqual(self.found(), [])
        self.read(" b", first=1, scan="c/0")
        self.assertEqual(self.found(), ["resurrected"])


class BadHistories(HistoryCase):
    def test_lost(self):
        """checker: detects an acknowledged record missing from the end of the log"""
        self.append("a", 0)
        self.append("b", 1)
        self.final("a")
        self.assertEqual(self.found(), ["lost", "stale_read"])

    def test_lost_in_the_middle(self):
        """checker: detects an acknowledged record missing from the middle of the log"""
        self.append("abc", 0)
        self.final("a c")
        self.assertEqual(self.found(), ["lost", "skipped"])

    def test_lost_without_place(self):
        """checker: detects the loss of a record acknowledged without an offset"""
        self.append("a", -1, 0)
        self.final("")
        self.assertEqual(self.found(), ["lost"])

    def test_seen_and_lost(self):
        """checker: detects the loss of a record that was read but never acknowledged"""
        self.begin("a")
        self.read("a", level="local")
        self.final(" ", visible=1)
        self.assertEqual(self.found(), ["lost", "skipped"])

    def test_two_values(self):
        """checker: detects an offset acknowledged to two producers"""
        self.append("a", 0)
        self.append("b", 0)
        self.final("a")
        self.assertIn("two_values", self.found())

    def test_two_reads(self):
        """checker: detects two readers that see different values at one offset"""
        one, two = self.begin("a"), self.begin("b")
        self.read("a", level="local")
        self.read("b", level="local", by="other")
        self.recorder.end(one, "unknown", error="")
        self.recorder.end(two, "unknown", error="")
        self.final("a")
        self.assertEqual(self.found(), ["two_values"])

    def test_duplicate(self):
        """checker: detects a retried batch that was appended twice"""
        self.append("a", 0, 0)
        self.final("aa")
        self.assertEqual(self.found(), ["duplicate"])

    def test_phantom(self):
        """checker: detects a record that was never produced"""
        self.append("a", 0)
        self.final("ax")
        self.assertEqual(self.found(), ["phantom"])

    def test_refused_but_there(self):
        """checker: detects a rejected record in the log"""
        self.recorder.end(self.begin("a"), "fail", error="")
        self.final("a")
        self.assertEqual(self.found(), ["refused_but_there"])

    def test_torn(self):
        """checker: detects a partial batch"""
        self.begin("abc")
        self.final("ab")
        self.assertEqual(self.found(), ["torn"])

    def test_torn_front(self):
        """checker: detects a batch without its first record"""
        self.begin("abc")
        self.final(" bc")
        self.assertEqual(self.found(), ["torn"])

    def test_producer_order(self):
        """checker: detects reordered batches of one producer"""
        one, two = self.begin("a", 0), self.begin("b", 1)
        self.recorder.end(one, "ok", offset=1, epoch=EPOCH)
        self.recorder.end(two, "ok", offset=0, epoch=EPOCH)
        self.final("ba")
        self.assertEqual(self.found(), ["producer_order"])

    def test_producer_gap(self):
        """checker: detects a gap in a producer's sequence"""
        self.recorder.end(self.begin("a", 0), "unknown", error="timeout")
        self.append("b", 0, 1)
        self.final("b")
        self.assertEqual(self.found(), ["producer_order"])

    def test_real_time(self):
        """checker: detects a record with a lower offset than one acknowledged earlier"""
        self.append("a", 1)
        self.append("b", 0)
        self.final("ba")
        self.assertEqual(self.found(), ["real_time"])

    def test_behind_a_read(self):
        """checker: detects a record inserted below a log end that a reader saw"""
        self.read("  ", level="local")
        self.append("a", 1)
        self.final(" a")
        self.assertEqual(self.found(), ["real_time", "skipped"])

    def test_stale_read(self):
        """checker: detects a leader read that misses an acknowledged record"""
        self.append("a", 0)
        self.read("", by="other")
        self.final("a")
        self.assertEqual(self.found(), ["stale_read"])

    def test_stale_after_read(self):
        """checker: detects a quorum read that sees less than another client's earlier one"""
        self.begin("a")
        self.read("a", by="one", level="quorum")
        self.read("", by="two", level="quorum")
        self.final("a")
        self.assertEqual(self.found(), ["stale_read"])

    def test_session(self):
        """checker: detects a reader whose log end decreases"""
        self.append("ab", 0)
        self.read("ab", level="local")
        self.read("a", level="local")
        self.final("ab")
        self.assertEqual(self.found(), ["session_went_back"])

    def test_skipped(self):
        """checker: detects a read that skips a record"""
        self.append("abc", 0)
        self.read("a c")
        self.final("abc")
        self.assertEqual(self.found(), ["skipped"])

    def test_future(self):
        """checker: detects a record that was read before it was produced"""
        self.read("a", level="local")
        self.append("a", 0)
        self.final("a")
        self.assertEqual(self.found(), ["from_the_future", "real_time"])

    def test_copies(self):
        """checker: detects an acknowledgement with too few durable replicas"""
        self.append("a", 0, durable=1)
        self.final("a")
        self.assertEqual(self.found(), ["too_few_replicas"])

    def forget(self, nodes, is_read=False):
        """Acknowledge a write before fsync, crash @nodes, and write another record at its offset."""
        self.append("a", 0, durable=0)
        if is_read:
            self.read("", visible=1, by="other", level="local")
        self.recorder.about(LOG, crashes=[[self.clock(), node] for node in nodes])
        self.append("b", 0)
        self.final("b")
        return self.found()

    def test_memory_of_all(self):
        """checker: an unsynced acknowledged write may be lost if a quorum crashes"""
        self.assertEqual(self.forget([1, 2]), [])

    def test_memory_of_one(self):
        """checker: detects an unsynced acknowledged write lost after crashes of only one node"""
        self.assertIn("two_values", self.forget([1, 1]))

    def test_memory_committed(self):
        """checker: detects an unsynced acknowledged write lost after it was committed"""
        self.assertIn("two_values", self.forget([1, 2], is_read=True))

    def test_no_end(self):
        """checker: rejects a history without a final read"""
        self.append("a", 0)
        self.assertEqual(self.found(), ["unfinished"])

    def test_final_gap(self):
        """checker: detects a final reader that started late or stopped early"""
        self.append("abc", 0)
        self.final("a", visible=3)
        self.final("c", first=2)
        self.assertEqual(self.found(), ["lost", "unfinished"])


def varint(number):
    """Return @number as a zig-zag varint."""
    number = number << 1 if number >= 0 else (-number << 1) - 1
    found = bytearray()
    while number > 127:
        found.append(number & 127 | 128)
        number >>= 7
    return bytes(found) + bytes([number])


def batch_of(base, values, epoch=EPOCH, attributes=0):
    """Encode a batch as specified in docs/reference/formats/batch.md."""
    records = b""
    for delta, value in enumerate(values):
        body = b"\0" + varint(0) + varint(delta) + varint(-1) + varint(len(value)) + value + varint(0)
        records += varint(len(body)) + body
    checked = struct.pack(">hiqqqhii", attributes, len(values) - 1, 0, 0, -1, -1, -1, len(values)) + records
    return struct.pack(">qiibI", base, len(checked) + 9, epoch, 2, segments.crc32c(checked)) + checked


class Files(HistoryCase):
    """Three replica directories, one of which each test modifies."""

    def setUp(self):
        super().setUp()
        self.batches = [batch_of(0, [b"a", b"b"]), batch_of(2, [b"c" * 2000]), batch_of(3, [b"d"], EPOCH + 1024)]
        for node in "123":
            self.write(node, {0: self.batches[:2], 3: self.batches[2:]})

    def write(self, node, files):
        """Write the @files of a replica, {first offset: [bytes, ...]}."""
        (self.directory / node).mkdir(exist_ok=True)
        for base, batches in files.items():
            (self.directory / node / f"{base:020}.log").write_bytes(b"".join(batches))

    def replicas(self):
        return {node: segments.read_log(self.directory / node) for node in "123"}

    def differences(self):
        return list(segments.disagreements(self.replicas()))

    def assert_damaged(self, text):
        with self.assertRaisesRegex(segments.Damaged, text):
            self.replicas()

    def test_same(self):
        """segments: replicas agree even if one is shorter or has preallocated space"""
        self.write("2", {3: []})
        self.write("3", {3: [self.batches[2], bytes(4096)]})
        self.assertEqual(self.differences(), [])
        self.assertEqual([batch.end for batch in self.replicas()["3"]], [2, 3, 4])

    def test_checksum(self):
        """segments: CRC32C is correct for short and long inputs"""
        self.assertEqual(segments.crc32c(b"123456789"), 0xE3069283)
        data = bytes(number * 7 & 255 for number in range(100000))
        crc = 0xFFFFFFFF
        for byte in data:
            crc = segments.CRC_TABLE[(crc ^ byte) & 0xFF] ^ crc >> 8
        self.assertEqual(segments.crc32c(data), crc ^ 0xFFFFFFFF)

    def test_other_bytes(self):
        """segments: detects a replica with a different record at an offset"""
        self.write("2", {3: [batch_of(3, [b"x"], EPOCH + 1024)]})
        self.assertRegex(self.differences()[0], "offset 3: 1 has .*; 2 has .* other bytes")

    def test_other_epoch(self):
        """segments: detects a replica with the same record from a different epoch"""
        self.write("3", {3: [batch_of(3, [b"d"], EPOCH + 2048)]})
        self.assertRegex(self.differences()[0], "offset 3: .* epoch 3073")

    def test_flipped_bit(self):
        """segments: detects a flipped bit"""
        data = bytearray(self.batches[0])
        data[-2] ^= 1
        self.write("1", {0: [bytes(data), self.batches[1]]})
        self.assert_damaged("checksum does not match")

    def test_hole(self):
        """segments: detects a missing batch"""
        self.write("1", {0: [self.batches[0]]})
        self.assert_damaged("begins at|offset 3 where 2 is next")

    def test_missing_file(self):
        """segments: detects a missing segment in the middle of the log"""
        self.write("1", {4: [batch_of(4, [b"e"], EPOCH + 1024)]})
        (self.directory / "1" / f"{3:020}.log").unlink()
        self.assert_damaged("offset 4 where 3 is next")

    def test_epoch_back(self):
        """segments: detects a decreasing epoch"""
        self.write("1", {3: [self.batches[2], batch_of(4, [b"e"])]})
        self.assert_damaged("epoch 1025 behind 2049")

    def test_moved_file(self):
        """segments: detects a file name that does not match the first offset"""
        self.write("1", {3: [batch_of(4, [b"d"])]})
        self.assert_damaged("begins at 4")

    def test_torn_tail(self):
        """segments: a partial batch is allowed only at the end of the last segment"""
        self.write("1", {3: [self.batches[2], batch_of(4, [b"e"])[:-1]]})
        self.assertEqual(self.differences(), [])
        self.write("1", {0: [self.batches[0], self.batches[1][:-1]]})
        self.assert_damaged("position")

    def mark_cleaned(self, node, first, end):
        """Mark a segment of @node as rewritten by compaction."""
        path = self.directory / node / f"{first:020}.log"
        path.with_suffix(".digest").write_bytes(
            segments.DIGEST_FLAGS.pack(segments.CLEANED) + segments.DIGEST_ENTRY.pack(end, path.stat().st_size, segments.END)
        )

    def test_cleaned(self):
        """segments: a compacted segment may lack batches and records, but not change them or lose its end"""
        for batches, count in (([], 0), (self.batches[1:2], 0), ([batch_of(0, [b"a", b"x"])], 1)):
            self.write("2", {0: batches})
            self.mark_cleaned("2", 0, 3)
            self.assertEqual(len(self.differences()), count)
        self.write("2", {0: []})
        self.assert_damaged("its size")

    def test_files_against_clients(self):
        """checker: detects data files that differ from the acknowledged records"""
        self.append("ab", 0)
        self.append("x", 2)
        self.append("d", 3)
        self.final("abxd")
        self.recorder.flush()
        logs = checker.load([self.directory / "history"])
        logs[LOG].files(self.replicas())
        found = {name for name, _ in checker.violations(logs)}
        self.assertEqual(found, {"two_values", "other_epoch"})


class Program(HistoryCase):
    def test_report(self):
        """checker: prints each violation with its offset and exits with status 1"""
        self.append("a", 0)
        self.append("b", 1)
        self.final("a", visible=2)
        self.recorder.flush()
        logs = checker.load([self.directory / "history"])
        lines = checker.report(logs, checker.violations(logs))
        self.assertIn("lost: orders-0 offset 1: a record of c#2 (ok) is missing for final", lines)
        self.assertEqual(lines[-1], "1 logs, 2 appends (2 acknowledged, 0 unknown, 0 refused), 1 reads: 2 violations")
        with contextlib.redirect_stdout(io.StringIO()) as said:
            self.assertEqual(checker.main([str(self.directory / "history")]), 1)
        self.assertEqual(said.getvalue().splitlines(), lines)
