#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Records client operations as a history file with one JSON object per line.

Each client writes its own file. `at` is the machine's monotonic clock in nanoseconds. An operation is two lines
with the same `op`; if the second is missing, its outcome is unknown.

    {"at":1,"op":7,"do":"produce","by":"p3","log":"orders-0","records":["<hash>",..],
                   "producer":5,"producer_epoch":0,"sequence":12,"acks":"all"}
    {"at":2,"op":7,"end":"ok","offset":100,"epoch":1025,"copies":3,"durable":2}
    {"at":2,"op":7,"end":"fail","error":"..."}      definitely failed; "unknown": may have succeeded
    {"at":3,"op":8,"do":"read","by":"c1","log":"orders-0","level":"leader","from":90}
    {"at":4,"op":8,"end":"ok","records":[[100,"<hash>"],..],"next":101,"visible":140}
    {"at":4,"op":9,"end":"gone","start":80,"visible":140}     the log start offset is 80
    {"at":4,"op":9,"end":"purged"}                            the reader may have missed tombstones
    {"at":5,"note":"kill -9 of node 2"}
    {"at":0,"about":"news-0","keep_ms":9000}          retention time
    {"at":0,"about":"states-0","is_compacted":true,"tombstone_ms":2000}
    {"at":9,"about":"clicks-0","crashes":[[5,2],..]}  acknowledges before fsync; [time, node] of crashes

`records` holds hashes of the record values, which are all unique. An offset of -1 means that an earlier attempt
succeeded at an unknown offset. `next` is the reader's next offset and `visible` is the responding node's high
watermark. Reads with `"final":true` belong to a full scan after all faults, which must see every record.

Keyed records list their keys in `keys`. Each key has one writer, and is never written after its deletion. The reads of
one pass over the log have the same `scan`.

    history.py DIR orders-0 4711      print all operations on offset 4711, and the faults
"""

import hashlib
import itertools
import json
import sys
import time
from pathlib import Path

HASH_BYTES = 8


def hash_of(value):
    """Return the hash that identifies a record value."""
    return hashlib.blake2b(value, digest_size=HASH_BYTES).hexdigest()


def name_of(key, value):
    """Return the hash that identifies a record. A tombstone is identified by its key."""
    return hash_of(b"deleted " + key) if value is None and key is not None else hash_of(value or b"")


def value_of(name, count):
    """Return a value of about @count bytes that is unique to @name."""
    return (f"{name}:".encode() * (count // (len(name) + 1) + 1))[: max(count, len(name) + 1)]


class Recorder:
    """Writes one client's history. Not thread-safe."""

    def __init__(self, path, by, clock=time.monotonic_ns):
        self.by, self.clock = by, clock
        self.file = open(path, "a", encoding="ascii")
        self.numbers = itertools.count(1)

    def line(self, **fields):
        self.file.write(json.dumps({"at": self.clock(), **fields}, separators=(",", ":")) + "\n")

    def begin(self, what, log, **fields):
        """Record the start of an operation and return its number."""
        number = next(self.numbers)
        self.line(op=number, do=what, by=self.by, log=log, **fields)
        return number

    def end(self, number, outcome, **fields):
        """Record the outcome of operation @number: ok, gone, fail or unknown."""
        self.line(op=number, end=outcome, **fields)

    def note(self, text):
        """Record a free-text event, such as a fault."""
        self.line(note=text)

    def about(self, log, **fields):
        """Record properties of @log that allow it to lose records, such as retention."""
        self.line(about=log, **fields)

    def flush(self):
        self.file.flush()

    def close(self):
        self.file.close()


def rows_of(path):
    """Yield the events of a history file, ignoring a truncated last line."""
    with open(path, encoding="ascii") as file:
        for number, line in enumerate(file, 1):
            if not line.endswith("\n"):
                return
            try:
                yield json.loads(line)
            except ValueError as error:
                raise ValueError(f"{path}:{number}: {error}") from error


def events_for_offset(path, log, offset):
    """Yield (time, text) for each note and each event that involves @offset of @log."""
    begun = {}
    for row in rows_of(path):
        if "note" in row:
            yield row["at"], f"-- {row['note']}"
        elif "do" in row:
            begun[row["op"]] = row
        elif "op" in row:
            asked = begun.pop(row["op"])
            first = row.get("offset", offset + 1)
            seen = [value for at, value in row.get("records", ()) if at == offset]
            if asked["log"] != log or not (seen or first <= offset < first + len(asked.get("records", ()))):
                continue
            name = f"{asked['by']}#{row['op']} {asked['do']}"
            yield asked["at"], f"{name} begins{' at ' + asked['level'] if 'level' in asked else ''}"
            yield row["at"], f"{name} ends: {seen or {key: row[key] for key in row if key not in ('at', 'op')}}"


def main(words):
    directory, log, offset = words
    events = sorted(event for path in Path(directory).glob("*.jsonl") for event in events_for_offset(path, log, int(offset)))
    for at, text in events:
        print(f"{(at - events[0][0]) / 1e9:10.4f} {text}")


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    main(sys.argv[1:])
