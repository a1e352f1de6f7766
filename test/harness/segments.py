# SPDX-License-Identifier: Apache-2.0
"""test/harness/segments.py - the files of a log as its formats describe them, and whether replicas agree.

Written from docs/reference/formats/batch.md and segment.md alone; nothing here knows the server's code. Batches
of one offset must be the same bytes on every node that has them, of the same epoch, without a hole in
between: segments hold only what was committed, so this is true at any moment, also right after a kill.

    segments.py FOLDER...      compare the replicas of one log, each a folder such as data1/orders-0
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

CRC_TABLE = []
for _number in range(256):
    for _ in range(8):
        _number = _number >> 1 ^ (0x82F63B78 if _number & 1 else 0)
    CRC_TABLE.append(_number)

# x^6777 + x^484 + x^100 + 1 is a multiple of CRC32C's polynomial. So a bit may be replaced by three
# bits this much further on, and one shift of a long number does so for thousands of them at once.
FOLD = (6777 - 484, 6777 - 100, 6777)
FOLD_BYTES_MIN = 1200


def folded(data):
    """Return a short tail that has the same remainder as @data with CRC32C's first bits put in."""
    value, bits = int.from_bytes(data, "little") ^ 0xFFFFFFFF, 8 * len(data)
    scale = 1
    while 4 * scale * FOLD[2] <= bits:
        scale *= 2  # The square of a multiple is one too, with all distances doubled.
    while scale:
        near, middle, far = (distance * scale for distance in FOLD)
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
    if len(data) >= FOLD_BYTES_MIN:
        data, crc = folded(data), 0
    for byte in data:
        crc = CRC_TABLE[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


class Damaged(Exception):
    """Bytes that the format does not allow."""


def varint(data, at):
    """Return (number, position behind it) of the zig-zag varint at @at."""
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
    """Return (bytes or None, position behind) of a key or a value."""
    count, at = varint(data, at)
    if count < 0:
        return None, at
    return bytes(data[at:at + count]), at + count


def records_of(batch):
    """Yield (offset, key, value) of each record of the batch in the bytes @batch."""
    fields = HEADER.unpack_from(batch)
    base, attributes, count = fields[0], fields[5], fields[12]
    if attributes & CODECS:
        raise Damaged(f"offset {base}: packed records, which this reader cannot unpack")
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
    """One batch of a replica: where it stands, and its bytes."""

    __slots__ = ("base", "end", "epoch", "is_control", "data")

    def __init__(self, data, fields):
        self.base, self.end, self.epoch = fields[0], fields[0] + fields[6] + 1, fields[2]
        self.is_control = bool(fields[5] & CONTROL)
        self.data = data


def batch_at(data, at, checked):
    """Return the batch at position @at of a file; @checked remembers the sums of equal bytes."""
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
    """Yield the whole batches that @data is made of."""
    at, checked = 0, {} if checked is None else checked
    while at < len(data):
        batch = batch_at(data, at, checked)
        at += len(batch.data)
        yield batch


def batches_of(path, checked, is_last):
    """Return the batches of one `.log` file. Zeros behind them are space reserved ahead; behind a
    kill the newest file (@is_last) may also end in a batch that was not written to its end."""
    data = path.read_bytes()
    batches, at = [], 0
    while at < len(data):
        if not any(data[at:at + HEADER_BYTES]):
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


def read_log(folder, checked=None):
    """Return all batches of the replica in @folder, in order; Damaged if they do not follow on."""
    checked = {} if checked is None else checked
    paths = sorted(path for path in Path(folder).glob("*.log")
                   if re.fullmatch(r"\d{20}\.log", path.name))
    batches, expected, epoch = [], None, -1
    for path in paths:
        found = batches_of(path, checked, path == paths[-1])
        if found and found[0].base != int(path.name[:20]):
            raise Damaged(f"{path}: begins at {found[0].base}")
        for batch in found:
            if expected is not None and batch.base != expected:
                raise Damaged(f"{path}: offset {batch.base} where {expected} is next")
            if batch.epoch < epoch:
                raise Damaged(f"{path}: offset {batch.base}: epoch {batch.epoch} behind {epoch}")
            expected, epoch = batch.end, batch.epoch
        batches += found
    return batches


def disagreements(replicas):
    """Compare {name: batches}; yield a sentence for each first difference of two replicas."""
    seen = {}
    for name, batches in replicas.items():
        for batch in batches:
            other = seen.setdefault(batch.base, (name, batch))
            if other[1].data != batch.data:
                yield (f"offset {batch.base}: {other[0]} has epoch {other[1].epoch}, end {other[1].end}; "
                       f"{name} has epoch {batch.epoch}, end {batch.end}, and other bytes")
                break
    bounds = {name: {batch.base for batch in batches} for name, batches in replicas.items() if batches}
    for name, bases in bounds.items():
        first, last = min(bases), max(bases)
        for other, others in bounds.items():
            strangers = sorted(base for base in others - bases if first <= base <= last)
            if strangers:
                yield f"offset {strangers[0]}: {other} has a batch there, {name} has none"


def main(folders):
    checked = {}
    try:
        replicas = {folder: read_log(folder, checked) for folder in folders}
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
