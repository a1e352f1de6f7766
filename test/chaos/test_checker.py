# SPDX-License-Identifier: Apache-2.0
"""The checker is only worth as much as the bad histories that it has been seen to reject."""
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


class Story(unittest.TestCase):
    """Histories in a few lines: each step happens after the one before."""

    def setUp(self):
        holder = tempfile.TemporaryDirectory(prefix="pyralog-checker-")
        self.addCleanup(holder.cleanup)
        self.folder = Path(holder.name)
        self.now = 0
        self.recorder = history.Recorder(self.folder / "history", "c", self.clock)
        self.addCleanup(self.recorder.close)

    def clock(self):
        self.now += 10
        return self.now

    def begin(self, values, sequence=None, **fields):
        """Begin to produce @values, one a letter; with a producer id if there is a sequence."""
        if sequence is not None:
            fields.update(producer=PRODUCER, producer_epoch=0, sequence=sequence)
        records = [history.hash_of(value.encode()) for value in values]
        return self.recorder.begin("produce", LOG, records=records, quorum=2, **fields)

    def append(self, values, offset, sequence=None, **fields):
        """Produce @values and be told that they are at @offset."""
        number = self.begin(values, sequence, acks=fields.pop("acks", "all"))
        self.recorder.end(number, "ok", offset=offset, **{"epoch": EPOCH, "copies": 2, "durable": 2, **fields})

    def read(self, values, first=0, by="c", visible=None, number=None, **fields):
        """Read @values, one a letter; a blank is an offset without a record."""
        self.recorder.by = by
        number = number or self.ask(first, **fields)
        rows = [[first + at, history.hash_of(value.encode())]
                for at, value in enumerate(values) if value != " "]
        end = first + len(values)
        self.recorder.end(number, "ok", records=rows, next=end, visible=end if visible is None else visible)

    def ask(self, first=0, level="leader", **fields):
        return self.recorder.begin("read", LOG, level=level, **{"from": first}, **fields)

    def write(self, name, key, offset):
        """Write a record that is called @name, of @key; a blank deletes that."""
        found = history.name_of(key.encode(), None if name == " " else name.encode())
        number = self.recorder.begin("produce", LOG, records=[found], keys=[key], quorum=2)
        self.recorder.end(number, "ok", offset=offset, epoch=EPOCH, copies=2, durable=2)

    def gone(self, start, visible, **fields):
        """Ask for the log's begin, and be told that it is at @start."""
        self.recorder.by = "final"
        number = self.ask(0, **fields)
        self.recorder.end(number, "gone", start=start, visible=visible)

    def wait_ms(self, count):
        self.now += count * 1000000

    def final(self, values, **fields):
        self.read(values, by="final", final=True, **fields)

    def found(self):
        """Return the names of the proofs that fail, in order."""
        self.recorder.flush()
        return sorted({name for name, _ in checker.violations(checker.load([self.folder / "history"]))})


class GoodHistories(Story):
    def test_plain(self):
        """checker: a history without faults passes"""
        self.append("ab", 0, 0)
        self.append("c", 2, 2)
        self.read("abc")
        self.final("abc")
        self.assertEqual(self.found(), [])

    def test_unknown(self):
        """checker: an append without an answer may be there or not, also as the last of a producer"""
        self.recorder.end(self.begin("a", 0), "unknown", error="timeout")
        self.append("b", 1, 1)
        self.recorder.end(self.begin("c", 2), "unknown", error="timeout")
        self.begin("d")
        self.final("ab")
        self.assertEqual(self.found(), [])

    def test_late(self):
        """checker: an append that nobody answered may come into the log long after it began"""
        self.recorder.end(self.begin("a"), "unknown", error="timeout")
        self.append("b", 0)
        self.append("c", 1)
        self.final("bca")
        self.assertEqual(self.found(), [])

    def test_without_place(self):
        """checker: a record that is said to be in the log, not where, may be anywhere"""
        self.append("a", 0)
        self.append("b", -1, 0)
        self.final("ab")
        self.assertEqual(self.found(), [])

    def test_refused(self):
        """checker: what was refused is missing, and control batches leave no record"""
        self.recorder.end(self.begin("a", 0), "fail", error="full")
        self.append("b", 3, 1)
        self.final("   b")
        self.assertEqual(self.found(), [])

    def test_at_the_same_time(self):
        """checker: operations that overlap may come in any order"""
        one, two, reading = self.begin("a"), self.begin("b"), self.ask()
        self.recorder.end(one, "ok", offset=1, epoch=EPOCH)
        self.recorder.end(two, "ok", offset=0, epoch=EPOCH)
        self.read("b", number=reading)
        self.final("ba")
        self.assertEqual(self.found(), [])

    def test_leader_only(self):
        """checker: what only the leader acknowledged may be lost, and its offset used anew"""
        self.append("a", 0, acks="leader", durable=0)
        self.append("b", 0)
        self.final("b")
        self.assertEqual(self.found(), [])

    def test_local_reads(self):
        """checker: a replica may lag behind, if its readers never go back"""
        self.append("a", 0)
        self.append("b", 1)
        self.read("a", by="slow", level="local")
        self.read("b", first=1, by="slow", level="local")
        self.final("ab")
        self.assertEqual(self.found(), [])

    def test_cut_line(self):
        """checker: a client that was killed leaves half a line, which is nothing"""
        self.append("a", 0)
        self.final("a")
        self.recorder.file.write('{"at":99,"op":')
        self.assertEqual(self.found(), [])


class Forgetful(Story):
    """Logs that lose their begin, by age or since newer records of the same keys are there."""

    def test_old(self):
        """checker: what is older than a log keeps its records may be gone, also what nobody has seen"""
        self.recorder.about(LOG, keep_ms=5000)
        self.append("a", 0, 0)
        self.begin("b", 1)  # At offset 1, perhaps.
        self.append("c", -1, 2)
        self.append("d", 3, 3)
        self.wait_ms(6000)
        self.append("e", 4, 4)
        self.gone(4, visible=5, final=True)
        self.final("e", first=4)
        self.assertEqual(self.found(), [])

    def test_young(self):
        """checker: a record that is gone before its time is found"""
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
        """checker: a record that is said to be in the log, not where, and is gone before its time is found"""
        self.recorder.about(LOG, keep_ms=5000)
        self.append("a", 0)
        self.wait_ms(6000)
        self.append("b", -1, 0)
        self.append("c", 2)
        self.gone(1, visible=3, final=True)
        self.final(" c", first=1)
        self.assertEqual(self.found(), ["lost"])

    def test_keeps_all(self):
        """checker: a log that keeps everything and begins later is found"""
        self.append("ab", 0)
        self.wait_ms(1000000)
        self.gone(1, visible=2, final=True)
        self.final("b", first=1)
        self.assertEqual(self.found(), ["gone_too_early"])

    def test_lost_behind_the_start(self):
        """checker: what is missing behind the begin of a log is lost, whatever its age"""
        self.recorder.about(LOG, keep_ms=5)
        self.append("abc", 0)
        self.wait_ms(1000)
        self.gone(1, visible=3, final=True)
        self.final(" c", first=1)
        self.assertEqual(self.found(), ["lost", "skipped"])

    def test_carried(self):
        """checker: a compacted log has the newest of each key, wherever, and nothing of those deleted"""
        self.recorder.about(LOG, is_compacted=True)
        for offset, (name, key) in enumerate(("ax", "by", "cx", "dz", " y")):
            self.write(name, key, offset)
        self.gone(5, visible=7, final=True)
        self.final("cd", first=5)
        self.assertEqual(self.found(), [])

    def test_missing_key(self):
        """checker: a key that compaction has lost is found"""
        self.recorder.about(LOG, is_compacted=True)
        self.write("a", "x", 0)
        self.write("b", "y", 1)
        self.gone(2, visible=3, final=True)
        self.final("a", first=2)
        self.assertEqual(self.found(), ["newest_of_key"])

    def test_older_value(self):
        """checker: a key whose older record was carried behind the newer one is found"""
        self.recorder.about(LOG, is_compacted=True)
        self.write("a", "x", 0)
        self.write("b", "x", 1)
        self.final("aba")
        self.assertEqual(self.found(), ["newest_of_key"])

    def test_back_from_the_dead(self):
        """checker: a deleted key that comes back is found"""
        self.recorder.about(LOG, is_compacted=True)
        self.write("a", "x", 0)
        self.write(" ", "x", 1)
        self.gone(2, visible=3, final=True)
        self.final("a", first=2)
        self.assertEqual(self.found(), ["newest_of_key"])


class BadHistories(Story):
    def test_lost(self):
        """checker: an acknowledged record that is gone at the end is found"""
        self.append("a", 0)
        self.append("b", 1)
        self.final("a")
        self.assertEqual(self.found(), ["lost", "stale_read"])

    def test_lost_in_the_middle(self):
        """checker: a hole where a record was acknowledged is found"""
        self.append("abc", 0)
        self.final("a c")
        self.assertEqual(self.found(), ["lost", "skipped"])

    def test_lost_without_place(self):
        """checker: a record that is said to be in the log, not where, and is not, is found"""
        self.append("a", -1, 0)
        self.final("")
        self.assertEqual(self.found(), ["lost"])

    def test_seen_and_lost(self):
        """checker: a record that was read once and is gone is found, though nobody acknowledged it"""
        self.begin("a")
        self.read("a", level="local")
        self.final(" ", visible=1)
        self.assertEqual(self.found(), ["lost", "skipped"])

    def test_two_values(self):
        """checker: an offset that is acknowledged to two producers is found"""
        self.append("a", 0)
        self.append("b", 0)
        self.final("a")
        self.assertIn("two_values", self.found())

    def test_two_reads(self):
        """checker: two readers that see different values at an offset are found"""
        one, two = self.begin("a"), self.begin("b")
        self.read("a", level="local")
        self.read("b", level="local", by="other")
        self.recorder.end(one, "unknown", error="")
        self.recorder.end(two, "unknown", error="")
        self.final("a")
        self.assertEqual(self.found(), ["two_values"])

    def test_duplicate(self):
        """checker: a retried batch that got a second place is found"""
        self.append("a", 0, 0)
        self.final("aa")
        self.assertEqual(self.found(), ["duplicate"])

    def test_phantom(self):
        """checker: a record that nobody produced is found"""
        self.append("a", 0)
        self.final("ax")
        self.assertEqual(self.found(), ["phantom"])

    def test_refused_but_there(self):
        """checker: a record whose producer was told that it failed is found"""
        self.recorder.end(self.begin("a"), "fail", error="")
        self.final("a")
        self.assertEqual(self.found(), ["refused_but_there"])

    def test_torn(self):
        """checker: a batch of which only a part is there is found"""
        self.begin("abc")
        self.final("ab")
        self.assertEqual(self.found(), ["torn"])

    def test_torn_front(self):
        """checker: a batch without its first record is found"""
        self.begin("abc")
        self.final(" bc")
        self.assertEqual(self.found(), ["torn"])

    def test_producer_order(self):
        """checker: two batches of one producer that changed places are found"""
        one, two = self.begin("a", 0), self.begin("b", 1)
        self.recorder.end(one, "ok", offset=1, epoch=EPOCH)
        self.recorder.end(two, "ok", offset=0, epoch=EPOCH)
        self.final("ba")
        self.assertEqual(self.found(), ["producer_order"])

    def test_producer_gap(self):
        """checker: a batch that is there without the one before it is found"""
        self.recorder.end(self.begin("a", 0), "unknown", error="timeout")
        self.append("b", 0, 1)
        self.final("b")
        self.assertEqual(self.found(), ["producer_order"])

    def test_real_time(self):
        """checker: a record that stands before one acknowledged earlier is found"""
        self.append("a", 1)
        self.append("b", 0)
        self.final("ba")
        self.assertEqual(self.found(), ["real_time"])

    def test_behind_a_read(self):
        """checker: a record that comes in below an end that a reader saw is found"""
        self.read("  ", level="local")
        self.append("a", 1)
        self.final(" a")
        self.assertEqual(self.found(), ["real_time", "skipped"])

    def test_stale_read(self):
        """checker: a leader's answer without what was acknowledged before is found"""
        self.append("a", 0)
        self.read("", by="other")
        self.final("a")
        self.assertEqual(self.found(), ["stale_read"])

    def test_stale_after_read(self):
        """checker: a quorum read that knows less than an earlier one of somebody else is found"""
        self.begin("a")
        self.read("a", by="one", level="quorum")
        self.read("", by="two", level="quorum")
        self.final("a")
        self.assertEqual(self.found(), ["stale_read"])

    def test_session(self):
        """checker: a reader whose log becomes shorter is found"""
        self.append("ab", 0)
        self.read("ab", level="local")
        self.read("a", level="local")
        self.final("ab")
        self.assertEqual(self.found(), ["session_went_back"])

    def test_skipped(self):
        """checker: a reader that was not given a record is found"""
        self.append("abc", 0)
        self.read("a c")
        self.final("abc")
        self.assertEqual(self.found(), ["skipped"])

    def test_future(self):
        """checker: a record that was read before it was produced is found"""
        self.read("a", level="local")
        self.append("a", 0)
        self.final("a")
        self.assertEqual(self.found(), ["from_the_future", "real_time"])

    def test_copies(self):
        """checker: an acknowledgement that rests on too few disks is found"""
        self.append("a", 0, durable=1)
        self.final("a")
        self.assertEqual(self.found(), ["too_few_copies"])

    def forget(self, nodes, is_read=False):
        """Be answered from memory, let @nodes fall, and find another record in that place."""
        self.append("a", 0, durable=0)
        if is_read:
            self.read("", visible=1, by="other", level="local")
        self.recorder.about(LOG, falls=[[self.clock(), node] for node in nodes])
        self.append("b", 0)
        self.final("b")
        return self.found()

    def test_memory_of_all(self):
        """checker: an answer from memory may be lost with a quorum"""
        self.assertEqual(self.forget([1, 2]), [])

    def test_memory_of_one(self):
        """checker: an answer from memory that is lost with one node, however often it fell, is found"""
        self.assertIn("two_values", self.forget([1, 1]))

    def test_memory_committed(self):
        """checker: an answer from memory that is lost after it was committed is found"""
        self.assertIn("two_values", self.forget([1, 2], is_read=True))

    def test_no_end(self):
        """checker: a history that nobody read to its end proves nothing, and says so"""
        self.append("a", 0)
        self.assertEqual(self.found(), ["unfinished"])

    def test_final_gap(self):
        """checker: a final reader that began late or stopped early is found"""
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
    """Return the bytes of a batch, written by docs/reference/formats/batch.md."""
    records = b""
    for delta, value in enumerate(values):
        body = b"\0" + varint(0) + varint(delta) + varint(-1) + varint(len(value)) + value + varint(0)
        records += varint(len(body)) + body
    checked = struct.pack(">hiqqqhii", attributes, len(values) - 1, 0, 0, -1, -1, -1, len(values)) + records
    return struct.pack(">qiibI", base, len(checked) + 9, epoch, 2, segments.crc32c(checked)) + checked


class Files(Story):
    """Folders of three replicas, of which one is damaged."""

    def setUp(self):
        super().setUp()
        self.batches = [batch_of(0, [b"a", b"b"]), batch_of(2, [b"c" * 2000]), batch_of(3, [b"d"], EPOCH + 1024)]
        for node in "123":
            self.write(node, {0: self.batches[:2], 3: self.batches[2:]})

    def write(self, node, files):
        """Write the @files of a replica, {first offset: [bytes, ...]}."""
        (self.folder / node).mkdir(exist_ok=True)
        for base, batches in files.items():
            (self.folder / node / f"{base:020}.log").write_bytes(b"".join(batches))

    def replicas(self):
        return {node: segments.read_log(self.folder / node) for node in "123"}

    def differences(self):
        return list(segments.disagreements(self.replicas()))

    def assert_damaged(self, text):
        with self.assertRaisesRegex(segments.Damaged, text):
            self.replicas()

    def test_same(self):
        """segments: equal replicas agree, and so do a shorter one and one with space reserved"""
        self.write("2", {3: []})
        self.write("3", {3: [self.batches[2], bytes(4096)]})
        self.assertEqual(self.differences(), [])
        self.assertEqual([batch.end for batch in self.replicas()["3"]], [2, 3, 4])

    def test_checksum(self):
        """segments: the checksum is CRC32C, of short data and of long"""
        self.assertEqual(segments.crc32c(b"123456789"), 0xE3069283)
        data = bytes(number * 7 & 255 for number in range(100000))
        crc = 0xFFFFFFFF
        for byte in data:
            crc = segments.CRC_TABLE[(crc ^ byte) & 0xFF] ^ crc >> 8
        self.assertEqual(segments.crc32c(data), crc ^ 0xFFFFFFFF)

    def test_other_bytes(self):
        """segments: a replica with another record at an offset is found"""
        self.write("2", {3: [batch_of(3, [b"x"], EPOCH + 1024)]})
        self.assertRegex(self.differences()[0], "offset 3: 1 has .*; 2 has .* other bytes")

    def test_other_epoch(self):
        """segments: a replica with the same record of another leader is found"""
        self.write("3", {3: [batch_of(3, [b"d"], EPOCH + 2048)]})
        self.assertRegex(self.differences()[0], "offset 3: .* epoch 3073")

    def test_flipped_bit(self):
        """segments: a bit that flipped in the middle is damage"""
        data = bytearray(self.batches[0])
        data[-2] ^= 1
        self.write("1", {0: [bytes(data), self.batches[1]]})
        self.assert_damaged("checksum does not match")

    def test_hole(self):
        """segments: a batch that is missing in the middle is damage"""
        self.write("1", {0: [self.batches[0]]})
        self.assert_damaged("begins at|offset 3 where 2 is next")

    def test_missing_file(self):
        """segments: a replica that lost its first file lacks nothing in between, one in the middle does"""
        self.write("1", {4: [batch_of(4, [b"e"], EPOCH + 1024)]})
        (self.folder / "1" / f"{3:020}.log").unlink()
        self.assert_damaged("offset 4 where 3 is next")

    def test_epoch_back(self):
        """segments: a batch of an earlier leader behind a later one is damage"""
        self.write("1", {3: [self.batches[2], batch_of(4, [b"e"])]})
        self.assert_damaged("epoch 1025 behind 2049")

    def test_moved_file(self):
        """segments: a file under another file's name is damage"""
        self.write("1", {3: [batch_of(4, [b"d"])]})
        self.assert_damaged("begins at 4")

    def test_torn_tail(self):
        """segments: half a batch at the end of the newest file is what a kill leaves, elsewhere damage"""
        self.write("1", {3: [self.batches[2], batch_of(4, [b"e"])[:-1]]})
        self.assertEqual(self.differences(), [])
        self.write("1", {0: [self.batches[0], self.batches[1][:-1]]})
        self.assert_damaged("position")

    def test_files_against_clients(self):
        """checker: files that hold something else than what was acknowledged are found"""
        self.append("ab", 0)
        self.append("x", 2)
        self.append("d", 3)
        self.final("abxd")
        self.recorder.flush()
        logs = checker.load([self.folder / "history"])
        logs[LOG].files(self.replicas())
        found = {name for name, _ in checker.violations(logs)}
        self.assertEqual(found, {"two_values", "other_epoch"})


class Program(Story):
    def test_tells(self):
        """checker: the program names what is wrong, and where, and ends with 1"""
        self.append("a", 0)
        self.append("b", 1)
        self.final("a", visible=2)
        self.recorder.flush()
        logs = checker.load([self.folder / "history"])
        lines = checker.report(logs, checker.violations(logs))
        self.assertIn("lost: orders-0 offset 1: a record of c#2 (ok) is missing for final", lines)
        self.assertEqual(lines[-1], "1 logs, 2 appends (2 acknowledged, 0 unknown, 0 refused), 1 reads: "
                                    "2 violations")
        with contextlib.redirect_stdout(io.StringIO()) as said:
            self.assertEqual(checker.main([str(self.folder / "history")]), 1)
        self.assertEqual(said.getvalue().splitlines(), lines)
