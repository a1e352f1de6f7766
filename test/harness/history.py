#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""test/harness/history.py - what clients asked for and saw, one line of JSON an event.

Each client writes a file of its own; `at` is nanoseconds of the machine's monotonic clock, which all
processes share. An operation is two lines with the same `op`; one without a second line is unknown.

    {"at":1,"op":7,"do":"produce","by":"p3","log":"orders-0","records":["<hash>",..],
                   "producer":5,"producer_epoch":0,"sequence":12,"acks":"all"}
    {"at":2,"op":7,"end":"ok","offset":100,"epoch":1025,"copies":3,"durable":2}
    {"at":2,"op":7,"end":"fail","error":"..."}      certainly not done; "unknown": perhaps done
    {"at":3,"op":8,"do":"read","by":"c1","log":"orders-0","level":"leader","from":90}
    {"at":4,"op":8,"end":"ok","records":[[100,"<hash>"],..],"next":101,"visible":140}
    {"at":4,"op":9,"end":"gone","start":80,"visible":140}     what is below 80 was removed, on purpose
    {"at":5,"note":"kill -9 of node 2"}
    {"at":0,"about":"news-0","keep_ms":9000}        may lose what is older; "is_compacted": what was replaced
    {"at":9,"about":"clicks-0","falls":[[5,2],..]}  answers from memory; when which node has lost that

`records` are hashes of the records' values, each of which was made once; an offset of -1 says that they
are there, from an earlier attempt, and not where. `next` is where the reader goes on, `visible` the end
up to which the answering node shows records. A read with `"final":true`
belongs to the reading of a whole log after all faults: who began it has to see everything.

Records with keys have them in `keys`; each key is written by one client, and deleted once, as its last record.

    history.py FOLDER orders-0 4711      all that was asked and seen of offset 4711, with the faults around it
"""
import hashlib
import itertools
import json
import sys
import time
from pathlib import Path

HASH_BYTES = 8


def hash_of(value):
    """Return the name of a record's value."""
    return hashlib.blake2b(value, digest_size=HASH_BYTES).hexdigest()


def name_of(key, value):
    """Return the name of a record; a deletion is known by its key, which is deleted once."""
    return hash_of(b"deleted " + key) if value is None and key is not None else hash_of(value or b"")


def value_of(name, count):
    """Return @count bytes that no other @name has."""
    return (f"{name}:".encode() * (count // (len(name) + 1) + 1))[:max(count, len(name) + 1)]


class Recorder:
    """Writes the history of one client; each method is called by that client's thread alone."""

    def __init__(self, path, by, clock=time.monotonic_ns):
        self.by, self.clock = by, clock
        self.file = open(path, "a", encoding="ascii")
        self.numbers = itertools.count(1)

    def line(self, **fields):
        self.file.write(json.dumps({"at": self.clock(), **fields}, separators=(",", ":")) + "\n")

    def begin(self, what, log, **fields):
        """Note that the client asks for something now; return the operation's number."""
        number = next(self.numbers)
        self.line(op=number, do=what, by=self.by, log=log, **fields)
        return number

    def end(self, number, outcome, **fields):
        """Note how the operation @number ended: ok, fail or unknown."""
        self.line(op=number, end=outcome, **fields)

    def note(self, text):
        """Note what was done to the cluster."""
        self.line(note=text)

    def about(self, log, **fields):
        """Note what may go from @log."""
        self.line(about=log, **fields)

    def flush(self):
        self.file.flush()

    def close(self):
        self.file.close()


def rows_of(path):
    """Yield the lines of a history; a last line that was cut off is no line."""
    with open(path, encoding="ascii") as file:
        for number, line in enumerate(file, 1):
            if not line.endswith("\n"):
                return
            try:
                yield json.loads(line)
            except ValueError as error:
                raise ValueError(f"{path}:{number}: {error}") from error


def told_of(path, log, offset):
    """Yield (time, text) for each event of a history that is about this offset, and for each note."""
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
    folder, log, offset = words
    events = sorted(event for path in Path(folder).glob("*.jsonl") for event in told_of(path, log, int(offset)))
    for at, text in events:
        print(f"{(at - events[0][0]) / 1e9:10.4f} {text}")


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    main(sys.argv[1:])
