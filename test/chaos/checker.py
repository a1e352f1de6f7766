#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Check recorded client histories against the cluster's consistency guarantees.

    checker.py HISTORY... [--replicas LOG DIR...]...

HISTORY files have the format described in harness/history.py. Each DIR is the partition's directory on one node,
read by harness/segments.py. The checker shares no code with the server. Each function in CHECKS takes linear or n
log n time; a million operations take about half a minute.

Acknowledgements and reads are merged into one table per log that maps offsets to values. The most serious
violation is an offset with two values. An append that got no response may or may not be in the log, but only as a
whole and, if it has a producer id, only once. The same applies to an append acknowledged before fsync, if a
quorum of nodes crashed before a reader saw it committed.

In a compacted log, a record keeps its offset. It may be missing from a read or a replica only if its key was written
again, or if it is a tombstone that has been kept long enough.
"""

import argparse
import gc
import itertools
import math
import sys
from bisect import bisect_left
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import history
import segments

SHOWN_MAX = 5  # Maximum number of violations printed per check.
NS_PER_MS = 1000000
CLOCKS_NS = 500 * NS_PER_MS  # Tolerance: retention uses the wall clock, but histories use the monotonic clock.
STRICT = ("leader", "quorum")  # Read levels that are linearizable.


class Append:
    """One produce request and its outcome."""

    __slots__ = ("name", "begun", "ended", "outcome", "records", "keys", "producer", "sequence", "offset", "epoch", "is_short", "quorum")

    def __init__(self, name, row):
        self.name, self.begun, self.records = name, row["at"], row["records"]
        self.keys = row.get("keys", ())
        producer = row.get("producer")
        self.producer = None if producer is None else (producer, row.get("producer_epoch", 0))
        self.sequence, self.quorum = row.get("sequence"), row.get("quorum", 0)
        self.ended, self.outcome, self.offset, self.epoch, self.is_short = None, "unknown", None, None, False

    def answered(self, row, acks):
        self.ended, self.outcome = row["at"], row["end"]
        if self.outcome == "ok":
            self.offset, self.epoch = row["offset"], row.get("epoch")
            if acks == "all":
                self.is_short = row.get("durable", self.quorum) < self.quorum
            else:  # An acknowledgement by the leader alone guarantees nothing.
                self.outcome = "unknown"

    def has_offset(self):
        """Return whether the append was acknowledged with an offset. A late retry may get none."""
        return self.outcome == "ok" and self.offset >= 0


class Read:
    """One fetch response."""

    __slots__ = ("name", "by", "begun", "ended", "is_strict", "is_gone", "first", "next", "visible", "count", "scan", "offsets")

    def __init__(self, name, begin, row):
        self.name, self.by = name, begin["by"]
        self.begun, self.ended, self.is_gone = begin["at"], row["at"], row["end"] == "gone"
        self.is_strict = begin.get("level") in STRICT
        self.first, self.next, self.visible = begin["from"], row.get("next", row.get("start")), row["visible"]
        self.count, self.scan = len(row.get("records", ())), begin.get("scan", begin["by"])
        self.offsets = range(self.first, self.next)
        if self.count != len(self.offsets):
            self.offsets = {offset for offset, _ in row.get("records", ())}


class Log:
    """Everything the histories and data files say about one log."""

    def __init__(self, name):
        self.name = name
        self.appends, self.reads = [], []
        self.values = {}  # Maps an offset to the first value hash reported for it.
        self.seen_at = {}  # Maps an offset to the completion time of the earliest read that returned it.
        self.finals = {}  # Maps a reader to the (read, offsets) pairs of its final reads.
        self.gone = []  # (time, log start offset, operation) for each read below the log start.
        self.start = 0  # The highest log start offset reported.
        self.keep_ms, self.is_compacted, self.tombstone_ms = None, False, 0
        self.copies = []  # The data files of each replica of a compacted log, as one Read that never ends.
        self.restarts = 0  # Number of times that a reader was told to start over.
        self.crashes = None  # (time, node) of each crash, if the log acknowledges before fsync.
        self.exposed = 0  # Number of unsynced acknowledgements that a crash of a quorum may have lost.
        self.conflicts = []
        self.differences = []
        self.epochs = {}  # Maps an offset to its epoch in the data files.
        self.places = self.owners = self.order = None
        self.keys = {}  # Maps a value hash to its key.
        self.removable_at = {}  # Maps a value hash to the earliest time at which compaction may remove it.

    def value(self, offset, found, who):
        """Record that, according to @who, @offset holds the value @found."""
        known = self.values.setdefault(offset, found)
        if known != found:
            self.conflicts.append((offset, f"{who} has {found}, others had {known}"))

    def append_end(self, append):
        if append.has_offset():
            for delta, found in enumerate(append.records):
                self.value(append.offset + delta, found, append.name)

    def appends_end(self):
        """Record acknowledged appends, except unsynced ones that a crashed quorum may have lost."""
        shown = sorted((read.ended, read.visible) for read in self.reads)
        for append in self.appends:
            if append.is_short and self.crashes is not None:
                append.is_short = False
                end = append.offset + len(append.records) if append.has_offset() else math.inf
                later = itertools.islice(shown, bisect_left(shown, (append.ended, 0)), None)
                safe = next((at for at, visible in later if visible >= end), math.inf)
                if len({node for at, node in self.crashes if append.begun <= at <= safe}) >= append.quorum:
                    append.outcome, self.exposed = "unknown", self.exposed + 1
            self.append_end(append)

    def read_end(self, begin, row, name):
        at, seen_at = row["at"], self.seen_at
        for offset, found in row["records"]:
            self.value(offset, found, name)
            if seen_at.get(offset, at) >= at:
                seen_at[offset] = at
        read = Read(name, begin, row)
        self.reads.append(read)
        if begin.get("final"):
            self.finals.setdefault(read.scan, []).append((read, {row[0] for row in row["records"]}))

    def gone_end(self, begin, row, name):
        """Record that a read was below the log start offset, and that the reader skipped ahead."""
        self.gone.append((row["at"], row["start"], name))
        self.start = max(self.start, row["start"])
        if begin.get("final"):
            self.finals.setdefault(begin.get("scan", begin["by"]), []).append((Read(name, begin, row), set()))

    def files(self, replicas):
        """Record the contents of the replicas' data files, given as {node: batches}."""
        self.differences += segments.disagreements(replicas)
        known = set()
        for node, batches in replicas.items():
            if self.is_compacted and batches:
                self.copies.append(read_of_files(f"the files of {node}", batches))
            for batch in batches:
                if batch.data in known or batch.is_control:
                    continue
                known.add(batch.data)
                for raw_offset, key, value in segments.records_of(batch.data):
                    offset = raw_offset - batch.internal_count
                    self.value(offset, history.name_of(key, value), f"the file of {node}")
                    self.epochs[offset] = batch.epoch

    def index(self):
        """Build the lookup tables that the checks share."""
        self.order = sorted(self.values)
        self.owners = {found: append for append in self.appends for found in append.records}
        self.places = {}
        for offset in self.order:
            self.places.setdefault(self.values[offset], offset)
        newest = {}
        for append in sorted(self.appends, key=lambda append: append.begun):
            for key, found in zip(append.keys, append.records):
                self.keys[found] = key
                if append.outcome != "fail" and self.is_compacted:
                    self.removable_at[newest.get(key)], newest[key] = append.begun, found
                if self.is_compacted and self.is_tombstone(found):
                    self.removable_at[found] = append.begun + self.tombstone_ms * NS_PER_MS - CLOCKS_NS

    def is_tombstone(self, found):
        return found in self.keys and found == history.name_of(self.keys[found].encode(), None)

    def may_be_compacted(self, offset, at):
        """Return whether compaction may have removed the record at @offset by the time @at."""
        return self.removable_at.get(self.values[offset], math.inf) < at

    def known_in(self, read):
        """Return the known offsets in the range of @read."""
        return self.order[bisect_left(self.order, read.first) : bisect_left(self.order, read.next)]


def read_of_files(name, batches):
    """Return the contents of a replica's files as a Read from offset 0."""
    records = [
        (offset - batch.internal_count, None)
        for batch in batches
        if not batch.is_control
        for offset, _, _ in segments.records_of(batch.data)
    ]
    end = (batches[-1].base if batches[-1].is_control else batches[-1].end) - batches[-1].internal_count
    return Read(
        name, {"by": name, "at": math.inf, "from": 0}, {"at": math.inf, "end": "ok", "records": records, "next": end, "visible": end}
    )


def load(paths):
    """Load the history files @paths and return {name: Log}."""
    gc.disable()  # There are millions of objects and no cycles; garbage collection would double the time.
    logs = {}
    for path in paths:
        pending = {}
        for row in history.rows_of(path):
            if "do" in row:
                log = logs.get(row["log"]) or logs.setdefault(row["log"], Log(row["log"]))
                name = f"{row['by']}#{row['op']}"
                append = None
                if row["do"] == "produce":
                    append = Append(name, row)
                    log.appends.append(append)
                pending[row["op"]] = (log, row, append, name)
            elif "end" in row:
                log, begin, append, name = pending.pop(row["op"])
                if append:
                    append.answered(row, begin.get("acks", "all"))
                elif row["end"] == "ok":
                    log.read_end(begin, row, name)
                elif row["end"] == "gone":
                    log.gone_end(begin, row, name)
                elif row["end"] == "purged":
                    log.restarts += 1
                    log.finals.pop(begin.get("scan"), None)
            elif "about" in row:
                log = logs.get(row["about"]) or logs.setdefault(row["about"], Log(row["about"]))
                log.keep_ms, log.is_compacted = row.get("keep_ms"), row.get("is_compacted", False)
                log.crashes, log.tombstone_ms = row.get("crashes"), row.get("tombstone_ms", 0)
    for log in logs.values():
        log.appends_end()
    return logs


# Each check yields (offset or None, message) for every violation.


def two_values(log):
    """An offset has the same value in all reads, acknowledgements and replicas."""
    yield from log.conflicts


def replicas_differ(log):
    """The files of two replicas hold the same bytes at the same offset, apart from compacted records."""
    for text in log.differences:
        yield None, text


def phantom(log):
    """Every record in the log was sent by a producer."""
    for offset in log.order:
        if log.values[offset] not in log.owners:
            yield offset, f"the value {log.values[offset]} was never produced"


def from_the_future(log):
    """No record is read before its produce request started."""
    for offset, at in log.seen_at.items():
        owner = log.owners.get(log.values[offset])
        if owner and at < owner.begun:
            yield offset, f"read {owner.begun - at} ns before {owner.name} began"


def refused_but_there(log):
    """An append that was definitely rejected is not in the log."""
    for offset in log.order:
        owner = log.owners.get(log.values[offset])
        if owner and owner.outcome == "fail":
            yield offset, f"{owner.name} was rejected but is in the log"


def duplicate(log):
    """A record with a producer id appears only once."""
    for offset in log.order:
        found = log.values[offset]
        if log.places[found] != offset and found in log.owners and log.owners[found].producer:
            yield offset, f"{log.owners[found].name} is at offset {log.places[found]} already"


def torn(log):
    """A batch is in the log completely and contiguously, apart from records that compaction may have removed."""
    for append in log.appends:
        if len(append.records) == 1:
            continue
        places = [log.places.get(found) for found in append.records]
        if places[0] is None and not any(places):
            continue
        bases = {
            place - delta if place is not None else None
            for delta, place in enumerate(places)
            if place is not None or append.records[delta] not in log.removable_at
        }
        if len(bases) > 1:
            yield places[0], f"the records of {append.name} are at {places}"


def unfinished(log):
    """Each final reader reads from offset 0 to the log end without a gap."""
    if not log.finals and any(append.outcome == "ok" for append in log.appends):
        yield None, "no final read reached the log end, so the history cannot be checked"
    for by, parts in log.finals.items():
        position = 0
        for read, _ in sorted(parts, key=lambda part: part[0].first):
            if read.first > position:
                break
            position = max(position, read.next)
        if position < max(read.visible for read, _ in parts):
            yield position, f"{by} did not read on from here"


def begin_of(parts):
    """Return the log start offset that a final reader was given."""
    return max((read.next for read, _ in parts if read.is_gone), default=0)


def may_be_gone(log, append):
    """Return whether retention or compaction may have removed @append before any reader saw it."""
    if log.is_compacted:
        return append.records[0] in log.removable_at
    last = max((at for at, _, _ in log.gone), default=0)
    return log.keep_ms is not None and append.begun <= last - log.keep_ms * NS_PER_MS + CLOCKS_NS


def gone_too_early(log):
    """The log start passes a record only after its retention time. Compaction does not move the log start."""
    at, known = 0, log.order
    for told, start, name in sorted(log.gone):
        if log.keep_ms is None:
            yield start, f"{name} was told that the log begins here, and it keeps everything"
        while log.keep_ms is not None and at < len(known) and known[at] < start:
            owner = log.owners.get(log.values[known[at]])
            if owner and owner.begun > told - log.keep_ms * NS_PER_MS + CLOCKS_NS:
                yield (
                    known[at],
                    (
                        f"{owner.name} was gone for {name} {(told - owner.begun) // NS_PER_MS} ms after it began, "
                        f"{log.keep_ms} ms are promised"
                    ),
                )
            at += 1


def newest_of_key(log):
    """A full read of a keyed log returns the newest record of each key, and no deleted key."""
    writes = {}  # Maps a key to its records in write order. Each key has a single writer.
    for append in sorted(log.appends, key=lambda append: append.begun):
        for key, found in zip(append.keys, append.records):
            writes.setdefault(key, []).append((found, append))
    ranks = {found: (key, rank) for key, rows in writes.items() for rank, (found, _) in enumerate(rows)}
    for by, parts in log.finals.items() if writes else ():
        newest = {}  # Maps a key to the index in writes[key] of the last record read.
        there, start = set().union(*(offsets for _, offsets in parts)), begin_of(parts)
        for offset in sorted(offset for offset in there if offset >= start):
            key, rank = ranks.get(log.values[offset], (None, None))
            newest[key] = rank
        for key, rows in writes.items():
            certain = max(
                (rank for rank, (found, append) in enumerate(rows) if append.outcome == "ok" or found in log.places), default=None
            )
            is_deleted = any(found == history.name_of(key.encode(), None) for found, _ in rows[certain or 0 :])
            if certain is None or (key not in newest and is_deleted):
                continue
            if newest.get(key, -1) < certain:
                what = f"has that of {rows[newest[key]][1].name}" if key in newest else "has none"
                yield None, f"the newest record of key {key} is that of {rows[certain][1].name}, {by} {what}"


def resurrected(log):
    """A reader or a replica that has a record of a deleted key also has its tombstone, once it is past it."""
    scans = {}
    for read in log.reads + log.copies if log.is_compacted else ():
        scans.setdefault(read.scan, []).append(read)
    for reads in scans.values():
        held = set()
        for read in sorted(reads, key=lambda read: read.first):
            for offset in log.known_in(read):
                found = log.values[offset]
                if offset in read.offsets:
                    held.add(log.keys.get(found))
                elif found in log.keys and log.keys[found] in held and log.is_tombstone(found):
                    yield offset, f"{read.name} lacks the tombstone of key {log.keys[found]}, but had an older record"


def lost(log):
    """Every final reader gets every record that was acknowledged, read or found in a segment."""
    for append in log.appends:
        if append.outcome == "ok" and append.records[0] not in log.places and not may_be_gone(log, append):
            yield None, f"a record of {append.name} (ok) is not in the log"
    for by, parts in log.finals.items():
        there = set().union(*(offsets for _, offsets in parts))
        for offset in log.order[bisect_left(log.order, begin_of(parts)) :]:
            if offset not in there and not log.may_be_compacted(offset, max(read.ended for read, _ in parts)):
                owner = log.owners.get(log.values[offset])
                who = f"{owner.name} ({owner.outcome})" if owner else "an unknown producer"
                yield offset, f"a record of {who} is missing for {by}"


def producer_order(log):
    """A producer's batches appear in sequence order, without gaps."""
    producers = {}
    for append in log.appends:
        if append.producer and append.sequence is not None:
            producers.setdefault(append.producer, []).append(append)
    for producer, appends in producers.items():
        appends.sort(key=lambda append: append.sequence)
        before, missing = None, None
        for append in appends:
            place = log.places.get(append.records[0])
            if place is None:
                missing = append if append.outcome != "fail" and append.records[0] not in log.removable_at else missing
                continue
            if before and place < before[0]:
                yield place, f"{append.name}, sequence {append.sequence}, precedes {before[1].name}"
            if missing and (before[0] if before else 0) >= log.start:  # Otherwise retention may have removed it.
                yield place, f"{append.name} is there, {missing.name} of {producer} before it is not"
            before, missing = (place, append), None


def bounds(log, reads):
    """Return (time, end, name) sorted by time: from that time on, the log is known to reach end."""
    known = [(append.ended, append.offset + len(append.records), append.name) for append in log.appends if append.has_offset()]
    known += [(read.ended, read.visible, read.name) for read in reads]
    known.sort()
    return known


def behind(known, asked):
    """Yield each (time, end, name) in @asked whose end is below one known earlier, with that entry."""
    at, most = 0, (0, 0, "")
    for begun, end, name in sorted(asked):
        while at < len(known) and known[at][0] < begun:
            most = max(most, known[at], key=lambda row: row[1])
            at += 1
        if end < most[1]:
            yield end, name, most


def real_time(log):
    """An append that starts after an acknowledgement or a read completed gets a higher offset."""
    asked = [(append.begun, log.places[append.records[0]], append.name) for append in log.appends if append.records[0] in log.places]
    for end, name, most in behind(bounds(log, log.reads), asked):
        yield end, f"{name} began after {most[2]} had shown the log up to {most[1]}"


def stale_read(log):
    """A leader or quorum read sees everything acknowledged, or read that way, before it started."""
    strict = [read for read in log.reads if read.is_strict]
    for end, name, most in behind(bounds(log, strict), [(read.begun, read.visible, read.name) for read in strict]):
        yield end, f"{name} saw the log end here after {most[2]} had shown it up to {most[1]}"


def session_went_back(log):
    """The log end that one reader sees never decreases."""
    last = {}
    for read in sorted(log.reads, key=lambda read: read.begun):
        before = last.get(read.by)
        if before and read.visible < before.visible:
            yield read.visible, f"{read.name} saw the log end here, {before.name} at {before.visible}"
        last[read.by] = read


def skipped(log):
    """A read returns every record between the requested offset and the next offset that is not compacted."""
    for read in log.reads + log.copies:
        count = bisect_left(log.order, read.next) - bisect_left(log.order, read.first)
        if count != read.count and not (
            log.is_compacted and all(offset in read.offsets or log.may_be_compacted(offset, read.ended) for offset in log.known_in(read))
        ):
            yield read.first, f"{read.name} got {read.count} of {count} records up to {read.next}"


def too_few_replicas(log):
    """An acknowledgement reports at least as many durable replicas as the write quorum."""
    for append in log.appends:
        if append.is_short:
            yield append.offset, f"{append.name} was acknowledged with fewer than {append.quorum}"


def other_epoch(log):
    """A receipt reports the epoch that the batch has in the data files."""
    for append in log.appends:
        found = log.epochs.get(append.offset, append.epoch) if append.has_offset() else append.epoch
        if found != append.epoch:
            yield append.offset, f"{append.name} was told epoch {append.epoch}, the files have {found}"


CHECKS = (
    two_values,
    replicas_differ,
    lost,
    gone_too_early,
    newest_of_key,
    resurrected,
    unfinished,
    duplicate,
    phantom,
    refused_but_there,
    torn,
    producer_order,
    real_time,
    stale_read,
    session_went_back,
    skipped,
    from_the_future,
    too_few_replicas,
    other_epoch,
)


def violations(logs):
    """Run all checks and return {(check name, log name): [(offset, message), ...]}."""
    found = {}
    for log in logs.values():
        log.index()
        for check in CHECKS:
            rows = list(check(log))
            if rows:
                found[check.__name__, log.name] = rows
    return found


def report(logs, found):
    """Return the lines of a report that lists the violations and summarizes the history."""
    lines = []
    for (name, log), rows in found.items():
        for offset, text in rows[:SHOWN_MAX]:
            lines.append(f"{name}: {log}{'' if offset is None else f' offset {offset}'}: {text}")
        if len(rows) > SHOWN_MAX:
            lines.append(f"{name}: {log}: and {len(rows) - SHOWN_MAX} more")
    lines += [
        f"{log.name} begins at {log.start}, and ends at {log.order[-1] + 1 if log.order else 0}" for log in logs.values() if log.start
    ]
    lines += [f"{log.name}: {log.exposed} unsynced acknowledgements were at risk in crashes" for log in logs.values() if log.exposed]
    for log in logs.values():
        removed = {offset for read in log.copies for offset in log.known_in(read) if offset not in read.offsets}
        if removed:
            lines.append(
                f"{log.name}: {len(removed)} records compacted, "
                f"{sum(log.is_tombstone(log.values[offset]) for offset in removed)} tombstones purged, "
                f"{log.restarts} readers restarted"
            )
    appends = [append for log in logs.values() for append in log.appends]
    outcomes = [append.outcome for append in appends]
    lines.append(
        f"{len(logs)} logs, {len(appends)} appends ({outcomes.count('ok')} acknowledged, "
        f"{outcomes.count('unknown')} unknown, {outcomes.count('fail')} refused), "
        f"{sum(len(log.reads) for log in logs.values())} reads: "
        f"{sum(map(len, found.values())) or 'no'} violations"
    )
    return lines


def main(arguments):
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("histories", nargs="+")
    parser.add_argument("--replicas", nargs="+", action="append", default=[], metavar="LOG DIR")
    chosen = parser.parse_args(arguments)
    logs = load(chosen.histories)
    for name, *directories in chosen.replicas:
        checked = {}
        logs.setdefault(name, Log(name)).files({directory: segments.read_log(directory, checked) for directory in directories})
    found = violations(logs)
    print("\n".join(report(logs, found)))
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
