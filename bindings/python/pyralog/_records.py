# SPDX-License-Identifier: Apache-2.0
"""Records and receipts, and their conversion to and from C."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from ._native import ffi, lib
from .errors import GapError

FIRST: Final[int] = lib.PYR_READ_FIRST
"""Start reading at the oldest record."""
END: Final[int] = lib.PYR_READ_END
"""Start reading after the newest record."""

type Data = bytes | str
type Headers = Sequence[tuple[str, bytes | None]]


@dataclass(frozen=True, slots=True)
class Record:
    """A record. None is a null key or value, which differs from b"". Appends ignore the last three fields."""

    value: bytes | None
    key: bytes | None = None
    headers: Headers = ()
    timestamp_ms: int = 0  # In an append, 0 means the current time.
    offset: int = -1
    partition: int = 0
    topic: str = ""


@dataclass(frozen=True, slots=True)
class Receipt:
    """Where records were written, and how many replicas are known to have them."""

    offset: int
    offset_end: int
    partition: int
    epoch: int
    replicas_in_memory: int
    replicas_durable: int


def encode(data: Data | None) -> bytes | None:
    if data is None or isinstance(data, bytes):
        return data
    if isinstance(data, str):
        return data.encode()
    return memoryview(data).tobytes()  # Unlike bytes(), this refuses an int.


def to_c(data: Data | None, keep: list[object]) -> tuple[Any, int]:
    """Return the address and length of `data`, which are valid as long as `keep` exists."""
    if data is None:
        return ffi.NULL, 0
    buffer = ffi.from_buffer(encode(data))
    keep.append(buffer)
    return buffer, len(buffer)


def copy_bytes(pointer: Any, count: int) -> bytes:
    return bytes(ffi.buffer(pointer, count)) if count else b""


def copy_nullable(pointer: Any, count: int) -> bytes | None:
    return copy_bytes(pointer, count) if pointer else None


def records_to_c(records: Iterable[Record | Data], keep: list[object]) -> Any:
    listed = [record if isinstance(record, Record) else Record(encode(record)) for record in records]
    array = ffi.new("struct pyr_record[]", len(listed))
    for record, target in zip(listed, array):
        target.timestamp_ms = record.timestamp_ms
        target.key, target.key_bytes = to_c(record.key, keep)
        target.value, target.value_bytes = to_c(record.value, keep)
        if record.headers:
            headers = ffi.new("struct pyr_header[]", len(record.headers))
            for (key, value), header in zip(record.headers, headers):
                header.key, header.key_bytes = to_c(key.encode(errors="surrogateescape"), keep)
                header.value, header.value_bytes = to_c(value, keep)
            keep.append(headers)
            target.headers, target.header_count = headers, len(headers)
    return array


def record_from_c(record: Any, topic: str, partition: int) -> Record:
    headers = tuple(
        (copy_bytes(header.key, header.key_bytes).decode(errors="surrogateescape"), copy_nullable(header.value, header.value_bytes))
        for header in (record.headers[index] for index in range(record.header_count))
    )
    return Record(
        copy_nullable(record.value, record.value_bytes),
        copy_nullable(record.key, record.key_bytes),
        headers,
        record.timestamp_ms,
        record.offset,
        partition,
        topic,
    )


def receipt_from_c(receipt: Any) -> Receipt:
    return Receipt(
        receipt.offset, receipt.offset_end, receipt.partition, receipt.epoch, receipt.replicas_in_memory, receipt.replicas_durable
    )


def gap_error(batch: Any, message: str = "") -> GapError:
    """Return the error for the gap in the struct pyr_batch `batch`. The default message is a consumer's."""
    topic, is_lost = ffi.string(batch.topic).decode(), batch.gap == lib.PYR_GAP_LOST
    error = GapError(
        message
        or f"{topic}-{batch.partition}: records from offset {batch.gap_first} were "
        f"{'lost' if is_lost else 'deleted'}; the next poll continues at offset {batch.offset_next}"
    )
    error.topic, error.partition, error.is_lost = topic, batch.partition, is_lost
    error.offset, error.offset_next = batch.gap_first, batch.offset_next
    return error
