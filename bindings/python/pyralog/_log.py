# SPDX-License-Identifier: Apache-2.0
"""The embedded log."""

import os
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ._handle import Resource, call
from ._native import ffi, lib
from ._options import encode_name
from ._records import FIRST, Data, Headers, Receipt, Record, encode, receipt_from_c, record_from_c, records_to_c


class Reader(Resource, Iterator[Record]):
    """The iterator of Log.read and Table.watch. After it has stopped, it can be iterated again for newer records."""

    def __init__(
        self,
        kind: str,
        parent: Resource,
        *arguments: Any,
        topic: str,
        partition_of: Callable[[Any], int],
        timeout: float | None,
        keep: object = None,
    ) -> None:
        super().__init__(kind, parent, getattr(lib, f"pyr_{kind}_open"), *arguments, is_shared=False, keep=keep)
        self._next = getattr(lib, f"pyr_{kind}_next")
        self._topic, self._partition_of, self._timeout = topic, partition_of, timeout

    def __next__(self) -> Record:
        record = self._handle.wait(self._read, self._timeout)
        if record is None:
            raise StopIteration
        return record

    def _read(self, pointer: Any, timeout_ms: int) -> Record | None:
        record = ffi.new("struct pyr_record *")
        if not call(self._next, pointer, timeout_ms, record, allow=lib.PYR_ERR_TIMEOUT):
            return None
        return record_from_c(record, self._topic, self._partition_of(pointer))


class Log(Resource):
    """A log in a store, as returned by Store.log. Thread-safe."""

    def __init__(self, store: Resource, topic: bytes, partition: int, options: Any) -> None:
        super().__init__("log", store, lib.pyr_store_open_log, topic, partition, options, flush=lib.pyr_log_sync)
        self._topic, self._partition = topic.decode(), partition

    def append(self, value: Data | None, *, key: Data | None = None, headers: Headers = (), timestamp_ms: int = 0) -> Receipt:
        """Append one record, and wait until it is as durable as the sync policy requires."""
        return self.append_batch([Record(encode(value), encode(key), headers, timestamp_ms)])

    def append_batch(self, records: Iterable[Record | Data], *, expected_end: int | None = None) -> Receipt:
        """Append records atomically. Raises ConditionError if there is a record at or after `expected_end`."""
        keep: list[object] = []
        array, receipt = records_to_c(records, keep), ffi.new("struct pyr_receipt *")
        if expected_end is None:
            self._handle.call(lib.pyr_log_append_batch, array, len(array), receipt)
        else:
            self._handle.call(lib.pyr_log_append_if, expected_end, array, len(array), receipt)
        return receipt_from_c(receipt)

    def read(self, offset: int = FIRST, *, timeout: float | None = 0) -> Reader:
        """Iterate from `offset`, until no record has arrived for `timeout` seconds (None: follow forever)."""
        partition = self._partition
        return Reader("reader", self, offset, topic=self._topic, partition_of=lambda _: partition, timeout=timeout)

    def __iter__(self) -> Reader:
        return self.read()

    @property
    def offsets(self) -> range:
        """The offsets from the log start to the log end."""

        def read(log: Any) -> range:
            stat = ffi.new("struct pyr_log_stats *")
            lib.pyr_log_stat(log, stat)
            return range(stat.offset_first, stat.offset_end)

        return self._handle.run(read)

    def sync(self) -> None:
        """Write all appended records to stable storage, regardless of the sync policy."""
        self._handle.call(lib.pyr_log_sync)

    def backup(self, path: str | os.PathLike[str]) -> None:
        """Copy the log, while it is in use, into the store at `path`, which is created if necessary.

        Calling this again copies only the new records. To restore, open `path` as a Store.
        """
        self._handle.call(lib.pyr_log_backup, encode_name(path))

    def delete_before(self, offset: int) -> None:
        """Permanently delete the records below `offset`."""
        self._handle.call(lib.pyr_log_delete_before, offset)
