# SPDX-License-Identifier: Apache-2.0
"""An independent reader of segment files, which also checks that replicas agree.

It follows docs/reference/formats/batch.md and segment.md and shares no code with the server. The batch at an
offset must be byte-identical on every replica that has it, and no log may have a gap. Segments hold only
committed data, so this is true at all times, even right after a kill. The exception is a segment that compaction has
rewritten: it may have gaps, and the records that remain in it must be those that the other replicas have.

    segments.py DIR...      compare the replicas of one log, such as data1/orders-0 data2/orders-0
"""

import hashlib
import re
import struct
import sys
from pathlib import Path

HEADER = struct.Struct(">qiibIhiqqqhii")  # The first 61 bytes of a batch.
HEADER_BYTES = 61
BATCH_BYTES_MAX = 16 << 20
CRC_FROM = 21
CONTROL = 1 << 5
CODECS = 7
DIGEST_FLAGS = struct.Struct("<10xH")  # From the start of a `.digest` file.
DIGEST_ENTRY = struct.Struct("<q24xI12xH18x")  # The offset, position and flags of one entry.
CLEANED, END = 1, 16

CRC_TABLE = []
for _number in range(256):
    for _ in range(8):
        _number = _number >> 1 ^ (0x82F63B78 if _number & 1 else 0)
    CRC_TABLE.append(_number)

# x^6777 + x^484 + x^100 + 1 is a multiple of the CRC32C polynomial. A bit can therefore be replaced by three bits at
# these distances, and big-integer shifts do that for thousands of bits at once.
CRC_SHIFTS = (6777 - 484, 6777 - 100, 6777)
CRC_REDUCE_BYTES_MIN = 1200


def crc_reduce(data):
    """Return a short byte string with the same CRC remainder as @data, including the initial value."""
    value, bits = int.from_bytes(data, "little") ^ 0xFFFFFFFF, 8 * len(data)
    scale = 1
    while 4 * scale * CRC_SHIFTS[2] <= bits:
        scale *= 2  # Squaring a multiple gives another multiple with all distances doubled.
    while scale:
        near, middle, far = (distance * scale for distance in CRC_SHIFTS)
        while bits > far + 64:
            count = min(near, bits - far) & ~7
            low = value & ((1 << count) - 1)
            value = (value ^ low << near ^ low << middle ^ low << far) >> count
            bits -= count
        scale //= 2
    return value.to_bytes(bits // 8, "little")


def crc32c(data):
    """Return the CRC32C of @data."""
    crc = 0xFFFFFFFF
    if len(data) >= CRC_REDUCE_BYTES_MIN:
        data, crc = crc_reduce(data), 0
    for byte in data:
        crc = CRC_TABLE[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


class Damaged(Exception):
    """The data violates the file format."""


def varint(data, at):
    """Decode the zigzag varint at position @at. Return (number, next position)."""
    shift = number = 0
    while True:
        byte = data[at]
        at += 1
        number |= (byte & 127) << shift
        if byte < 128:
            return number >> 1 ^ -(number & 1), at
        shift += 7
        if shift > 63:
            raise Damaged("a number of more than ten bytes")


def part(data, at):
    """Decode a key or value. Return (bytes or None, next position)."""
    count, at = varint(data, at)
    if count < 0:
        return None, at
    return bytes(data[at : at + count]), at + count


def records_of(batch):
    """Yield (offset, key, value) for each record in the encoded @batch."""
    fields = HEADER.unpack_from(batch)
    base, attributes, count = fields[0], fields[5], fields[12]
    if attributes & CODECS:
        raise Damaged(f"offset {base}: compressed batches are not supported")
    at = HEADER_BYTES
    for _ in range(count):
        size, start = varint(batch, at)
        _, delta_at = varint(batch, start + 1)
        delta, key_at = varint(batch, delta_at)
        key, value_at = part(batch, key_at)
        value, _ = part(batch, value_at)
        at = start + size
        yield base + delta, key, value
    if at != len(batch):
        raise Damaged(f"offset {base}: {len(batch) - at} bytes behind the last record")


class Batch:
    """One batch: its offsets, epoch and bytes. In a segment file these are raw offsets; subtract `internal_count`,
    the number of internal entries before the batch, to get the offsets that clients see."""

    __slots__ = ("base", "end", "epoch", "is_control", "data", "internal_count", "is_cleaned")

    def __init__(self, data, fields):
        self.base, self.end, self.epoch = fields[0], fields[0] + fields[6] + 1, fields[2]
        self.is_control = bool(fields[5] & CONTROL)
        self.data = data
        self.internal_count, self.is_cleaned = 0, False


def batch_at(data, at, checked):
    """Return the batch at position @at. @checked caches the CRCs of batches seen before."""
    fields = HEADER.unpack_from(data, at)
    length, magic, crc = fields[1], fields[3], fields[4]
    end = at + 12 + length
    if magic != 2 or length < HEADER_BYTES - 12 or length > BATCH_BYTES_MAX or end > len(data):
        raise Damaged("no batch")
    found = data[at:end]
    body = found[CRC_FROM:]
    known = hashlib.blake2b(body, digest_size=16).digest()
    if known not in checked:
        checked[known] = crc32c(body)
    if checked[known] != crc:
        raise Damaged("the checksum does not match")
    return Batch(found, fields)


def batches_in(data, checked=None):
    """Yield the batches in @data, which must contain only complete batches."""
    at, checked = 0, {} if checked is None else checked
    while at < len(data):
        batch = batch_at(data, at, checked)
        at += len(batch.data)
        yield batch


def batches_of(path, checked, is_last):
    """Return the batches of one `.log` file. Trailing zeros are preallocated space. The newest file (@is_last) may
    end in a torn batch."""
    data = path.read_bytes()
    batches, at = [], 0
    while at < len(data):
        if not any(data[at : at + HEADER_BYTES]):
            if any(data[at:]) and not is_last:
                raise Damaged(f"{path}: zeros at {at}, and data behind them")
            break
        try:
            batch = batch_at(data, at, checked)
        except (Damaged, struct.error) as error:
            if is_last:
                break
            raise Damaged(f"{path}: position {at}: {error}") from error
        batches.append(batch)
        at += len(batch.data)
    return batches


def internal_count_at(path):
    """Return the number of internal entries before the segment @path, from the first entry of its `.digest` file."""
    with open(path.with_suffix(".digest"), "rb") as file:
        return struct.unpack_from("<q", file.read(132), 64 + 56)[0]


def cleaned_end(path):
    """If compaction has rewritten the segment @path, return the offset at which it ends. Otherwise return None."""
    digest = path.with_suffix(".digest")
    data = digest.read_bytes() if digest.exists() else b""
    if len(data) < DIGEST_ENTRY.size or not DIGEST_FLAGS.unpack_from(data)[0] & CLEANED:
        return None
    offset, position, flags = DIGEST_ENTRY.unpack(data[-DIGEST_ENTRY.size :])
    if not flags & END or position != path.stat().st_size:
        raise Damaged(f"{path}: its size is not the one in its digest file")
    return offset


class Replica(list):
    """The batches of one replica. `cleaned` holds the [first, end) range of each compacted segment."""

    def __init__(self):
        super().__init__()
        self.cleaned = []


def read_log(directory, checked=None):
    """Return all batches of the replica in @directory, in order. Raises Damaged on a gap or corruption."""
    checked = {} if checked is None else checked
    paths = sorted(path for path in Path(directory).glob("*.log") if re.fullmatch(r"\d{20}\.log", path.name))
    batches, expected, epoch, internal_count = Replica(), None, -1, None
    for path in paths:
        first, end = int(path.stem), cleaned_end(path)
        found = batches_of(path, checked, path == paths[-1] and end is None)
        if end is not None:
            if expected not in (None, first):
                raise Damaged(f"{path}: offset {first} where {expected} is next")
            batches.cleaned.append((first, end))
            expected = first
        elif found and found[0].base != first:
            raise Damaged(f"{path}: begins at {found[0].base}")
        internal_count = 0 if first == 0 else internal_count
        for batch in found:
            batch.is_cleaned = end is not None
            if expected is not None and (batch.base < expected if batch.is_cleaned else batch.base != expected):
                raise Damaged(f"{path}: offset {batch.base} where {expected} is next")
            if batch.epoch < epoch:
                raise Damaged(f"{path}: offset {batch.base}: epoch {batch.epoch} behind {epoch}")
            expected, epoch = batch.end, batch.epoch
            batch.internal_count = internal_count_at(path) if internal_count is None else internal_count
            # In a compacted segment, a control batch stands for as many internal entries as its base timestamp says.
            skipped = HEADER.unpack_from(batch.data)[7] if batch.is_cleaned else 1
            internal_count = batch.internal_count + (skipped if batch.is_control else 0)
        if end is not None and expected > end:
            raise Damaged(f"{path}: has offsets up to {expected}, but ends at {end}")
        expected = expected if end is None else end
        batches += [batch for batch in found if not (batch.is_control and batch.is_cleaned)]
    return batches


def is_same(one, two):
    """Return whether two batches are copies of one original, apart from records that compaction removed."""
    if one.data == two.data or not (one.is_cleaned or two.is_cleaned):
        return one.data == two.data
    if (one.end, one.epoch, one.is_control) != (two.end, two.epoch, two.is_control):
        return False
    ones, twos = ({offset: record for offset, *record in records_of(batch.data)} for batch in (one, two))
    return all(ones[offset] == twos[offset] for offset in ones.keys() & twos.keys())


def disagreements(replicas):
    """Compare replicas given as {name: Replica}. Yield a message for the first difference of each pair."""
    seen = {}
    for name, batches in replicas.items():
        for batch in batches:
            other = seen.setdefault(batch.base, (name, batch))
            if not is_same(other[1], batch):
                yield (
                    f"offset {batch.base}: {other[0]} has epoch {other[1].epoch}, end {other[1].end}; "
                    f"{name} has epoch {batch.epoch}, end {batch.end}, and other bytes"
                )
                break
            if other[1].is_cleaned:  # Prefer the original, which can be compared with more.
                seen[batch.base] = (name, batch)
    bounds = {name: {batch.base for batch in batches} for name, batches in replicas.items() if batches}
    for name, bases in bounds.items():
        first, last = min(bases), max(bases)
        for other, others in bounds.items():
            missing = sorted(
                base
                for base in others - bases
                if first <= base <= last and not any(low <= base < end for low, end in replicas[name].cleaned)
            )
            if missing:
                yield f"offset {missing[0]}: {other} has a batch there, {name} has none"


def main(directories):
    checked = {}
    try:
        replicas = {directory: read_log(directory, checked) for directory in directories}
    except Damaged as error:
        print(f"damaged: {error}")
        return 1
    found = list(disagreements(replicas))
    for name, batches in replicas.items():
        print(f"{name}: {len(batches)} batches, end {batches[-1].end if batches else 0}")
    for text in found:
        print(f"replicas differ: {text}")
    return 1 if found else 0


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    sys.exit(main(sys.argv[1:]))
