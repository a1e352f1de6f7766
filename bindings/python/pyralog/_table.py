# SPDX-License-Identifier: Apache-2.0
"""Key-value tables, embedded or served."""

import math
import os
from collections.abc import Callable, ItemsView, Iterator, Mapping, MutableMapping, Sequence, ValuesView
from dataclasses import dataclass
from typing import Any

from ._arrow import ArrowSource, Errors, arrow_options
from ._handle import Resource, call
from ._index import Index, index_from_c, indexes_to_c
from ._log import Reader
from ._native import ffi, lib
from ._options import Option, encode_name, make_options
from ._page import look_up, read_page
from ._records import END, Data, Receipt, copy_bytes, receipt_from_c, to_c
from .errors import ConditionError, InvalidError, UnsupportedError

TTL_SECONDS_MAX = 9e14  # The C library takes 10^18 ms or more to mean that a key never expires.

# A scan reads ahead. Its pages start small, because the caller may want only a few entries.
FIRST_PAGE_SIZE = 4


@dataclass(frozen=True, slots=True)
class Entry:
    """A key and its value. The version is the offset of the record that last wrote the key."""

    key: bytes
    value: bytes
    version: int


def _entry_from_c(entry: Any) -> Entry:
    return Entry(copy_bytes(entry.key, entry.key_bytes), copy_bytes(entry.value, entry.value_bytes), entry.version)


def _encode_key(key: object) -> bytes:
    if isinstance(key, bytes):
        return key
    if isinstance(key, str):
        return key.encode()
    raise TypeError(f"a key must be bytes or str, not {type(key).__name__}")


def _key_to_c(key: object, keep: list[object]) -> tuple[Any, int]:
    return to_c(_encode_key(key), keep)


def _range_to_c(prefix: Data, first: Data, end: Data, keep: list[object], **fields: int) -> Any:
    bounds: dict[str, object] = {"prefix": to_c(prefix, keep), "first": to_c(first, keep), "end": to_c(end, keep)}
    return ffi.new("struct pyr_kv_range *", bounds | fields)


def _ttl_to_c(ttl: float | None, keep_ttl: bool) -> int:
    if ttl is None:
        return int(lib.PYR_KV_KEEP_TTL) if keep_ttl else 0
    if keep_ttl:
        raise InvalidError("ttl and keep_ttl cannot be used together")
    if not 0 < ttl <= TTL_SECONDS_MAX:
        raise InvalidError(f"ttl is {ttl}; it must be positive and at most {TTL_SECONDS_MAX:g}, or None for a key that never expires")
    return math.ceil(1000 * ttl)


def _ttl_from_c(ttl_ms: int) -> float | None:
    return ttl_ms / 1000 if ttl_ms else None


def put_fields(value: Data, ttl: float | None, keep_ttl: bool, if_absent: bool, if_version: int | None) -> dict[str, int]:
    """Check the arguments of Table.put, and return them as fields of struct pyr_kv_change."""
    if value is None:
        raise TypeError("a value must be bytes or str; use `del table[key]` to delete a key")
    if if_absent and if_version is not None:
        raise InvalidError("if_absent and if_version cannot be used together")
    condition = lib.PYR_KV_IF_ABSENT if if_absent else lib.PYR_KV_ALWAYS if if_version is None else lib.PYR_KV_IF_VERSION
    return {"ttl_ms": _ttl_to_c(ttl, keep_ttl), "condition": condition, "version": if_version or 0}


def changes_to_c(changes: Mapping[Any, Data | None], fields: Mapping[str, int], keep: list[object]) -> Any:
    pairs = list(changes.items())
    array = ffi.new("struct pyr_kv_change[]", [dict(fields)] * len(pairs))
    for (key, value), change in zip(pairs, array):
        change.key, change.key_bytes = _key_to_c(key, keep)
        change.value, change.value_bytes = to_c(value, keep)
        change.kind = lib.PYR_KV_DELETE if value is None else lib.PYR_KV_PUT
    return array


def read_entry(reader: Any, key: Data) -> Entry | None:
    """Look up `key` with the C handle `reader`."""
    keep: list[object] = []
    entry = ffi.new("struct pyr_kv_entry *")
    return _entry_from_c(entry) if call(lib.pyr_kv_get, reader, *_key_to_c(key, keep), entry, allow=lib.PYR_ERR_NOT_FOUND) else None


class Scan(Resource, Iterator[Entry]):
    """The iterator of Table.scan. Until it ends or is closed, the table cannot reuse the memory of old values."""

    def __init__(self, table: Resource, key_range: Any, keep: list[object]) -> None:
        super().__init__("kv_reader", table, lib.pyr_kv_reader_open, is_shared=False, keep=[key_range, keep])
        self._has_ended = False
        self._entries: Iterator[Entry] = iter(())  # The rest of the current page.
        self._page_size = FIRST_PAGE_SIZE
        self._handle.call(lib.pyr_kv_scan, key_range)

    def __next__(self) -> Entry:
        entry = None if self._handle.is_closed else next(self._entries, None)
        if entry is None:
            self._entries = map(Entry, *self._read_page(), strict=True)
            return next(self._entries)
        return entry

    def _read_page(self) -> tuple[list[bytes], list[bytes], list[int]]:
        """Return the next keys, values and versions. At the end, close the scan and return none."""
        if self._has_ended:
            return [], [], []
        page = self._handle.run(read_page, self._page_size)
        self._page_size = min(2 * self._page_size, lib.PAGE_ENTRIES_MAX)
        if not page[0]:
            self._has_ended = True
            self.close()
        return page


class Transaction(Resource, MutableMapping[bytes, bytes]):
    """A serializable transaction: a mapping of a table's snapshot plus its own writes. Not thread-safe.

    A `with` block commits at its end, and aborts on an exception. If something that the transaction has read was
    changed meanwhile, the commit raises ConditionError and writes nothing. In a served table, a read can raise
    it too, and the keys must share a partition.
    """

    def __init__(self, table: Resource) -> None:
        super().__init__("kv_txn", table, lib.pyr_kv_txn_begin, is_shared=False)
        self._has_ended = False  # Stays False if the table is closed, so that the commit reports the lost writes.
        self._conflict: ConditionError | None = None
        self._scanned: object = None  # The memory that the range of the last scan points to.

    def _run[T](self, body: Callable[[Any], T]) -> T:
        """Return body(pointer), or raise the transaction's error, so that a failed read never looks like a miss."""

        def checked(txn: Any) -> T:
            result = body(txn)
            call(lib.pyr_kv_txn_error, txn)
            return result

        try:
            return self._handle.run(checked)
        except ConditionError as error:
            self._conflict = error
            raise

    def _write(self, function: Callable[..., object], *arguments: object) -> None:
        self._run(lambda txn: function(txn, *arguments))

    def entry(self, key: Data) -> Entry | None:
        """Return the value and version of `key`, or None. The transaction's own writes have the version -1."""
        keep: list[object] = []
        c_key, entry = _key_to_c(key, keep), ffi.new("struct pyr_kv_entry *")
        return self._run(lambda txn: _entry_from_c(entry) if lib.pyr_kv_txn_get(txn, *c_key, entry) else None)

    def ttl(self, key: Data) -> float | None:
        """Like Table.ttl. If the key expires before the commit, that is a conflict."""
        keep: list[object] = []
        c_key, ttl_ms = _key_to_c(key, keep), ffi.new("int64_t *")
        if not self._run(lambda txn: bool(lib.pyr_kv_txn_get_ttl(txn, *c_key, ffi.NULL, ttl_ms))):
            raise KeyError(key)
        return _ttl_from_c(ttl_ms[0])

    def put(self, key: Data, value: Data, *, ttl: float | None = None, keep_ttl: bool = False) -> None:
        """Set `key`, with a TTL as for Table.put. It counts from the commit."""
        if value is None:
            raise TypeError("a value must be bytes or str; use `del transaction[key]` to delete a key")
        keep: list[object] = []
        self._write(lib.pyr_kv_txn_put_ttl, *_key_to_c(key, keep), *to_c(value, keep), _ttl_to_c(ttl, keep_ttl))

    def scan(
        self, prefix: Data = b"", *, first: Data = b"", end: Data = b"", reverse: bool = False, limit: int = 0, keys_only: bool = False
    ) -> list[Entry]:
        """Like Table.scan, but reads the whole range at once. Another writer's insert into it is a conflict."""
        return self._start_scan(prefix, first=first, end=end, reverse=reverse, limit=limit, keys_only=keys_only)()

    def _start_scan(
        self, prefix: Data, *, first: Data = b"", end: Data = b"", reverse: bool = False, limit: int = 0, keys_only: bool = False
    ) -> Callable[[], list[Entry]]:
        """Start a scan, and return a function that finishes it. In a polled table, that function may have to be called again."""
        keep: list[object] = []
        key_range = _range_to_c(prefix, first, end, keep, is_backward=reverse, limit=limit, is_keys_only=keys_only)
        entries: list[Entry] = []
        self._scanned = key_range, keep
        self._run(lambda txn: lib.pyr_kv_txn_scan(txn, key_range))

        def read(txn: Any) -> list[Entry]:
            entry = ffi.new("struct pyr_kv_entry *")
            while lib.pyr_kv_txn_next(txn, entry):
                entries.append(_entry_from_c(entry))
            return entries

        return lambda: self._run(read)

    def publish(self, event: Data) -> None:
        """Write `event` atomically with the commit. Table.watch returns it as a record whose key is None."""
        keep: list[object] = []
        self._write(lib.pyr_kv_txn_event, *to_c(event, keep))

    def commit(self) -> Receipt:
        """Apply the writes atomically. The transaction ends whether or not this succeeds."""
        receipt = ffi.new("struct pyr_receipt *")
        self._has_ended = True
        try:
            self._handle.consume(lib.pyr_kv_txn_commit, receipt)
        except ConditionError as error:
            self._conflict = error
            raise
        return receipt_from_c(receipt)

    def abort(self) -> None:
        """Discard the writes. Does nothing if the transaction has ended."""
        self._has_ended = True
        self.close()

    def __exit__(self, *exception: object) -> None:
        try:
            if exception[0] is None and not self._has_ended:
                self.commit()
        finally:
            self.abort()

    def __getitem__(self, key: Data) -> bytes:
        entry = self.entry(key)
        if entry is None:
            raise KeyError(key)
        return entry.value

    def __setitem__(self, key: Data, value: Data) -> None:
        self.put(key, value)

    def __delitem__(self, key: Data) -> None:
        if self.entry(key) is None:
            raise KeyError(key)
        self._discard(key)

    def _discard(self, key: Data) -> None:
        keep: list[object] = []
        self._write(lib.pyr_kv_txn_delete, *_key_to_c(key, keep))

    def __iter__(self) -> Iterator[bytes]:
        return (entry.key for entry in self.scan(keys_only=True))

    def __len__(self) -> int:
        return len(self.scan(keys_only=True))


class Table(Resource, MutableMapping[bytes, bytes]):
    """A mapping from bytes to bytes, in key order, as returned by Store.table, Client.table and read_table. Thread-safe.

    len() scans all keys. The inherited methods update, pop and setdefault are not atomic.
    """

    def __init__(
        self, parent: Resource | None, function: Any, name: str, options: Mapping[str, Option], indexes: Sequence[Index] | None = None
    ) -> None:
        keep: list[object] = []
        c_options = make_options("pyr_kv_options", options, keep)
        if indexes is not None:
            c_options.indexes, c_options.index_count = indexes_to_c(indexes, keep)
        super().__init__("kv", parent, function, encode_name(name), c_options, flush=self._sync, keep=keep)
        self._name = name

    @staticmethod
    def _sync(table: Any, error: Any) -> Any:
        log = lib.pyr_kv_log(table)
        return lib.pyr_log_sync(log, error) if log else lib.PYR_OK

    def entry(self, key: Data) -> Entry | None:
        """Return the value and version of `key`, or None if the key does not exist."""
        encoded = _encode_key(key)
        found = self._handle.run(look_up, encoded, True)
        return None if found is None else Entry(encoded, *found)

    def ttl(self, key: Data) -> float | None:
        """Return the seconds that `key` has left to live, or None if it never expires. Raises KeyError if it does not exist."""
        keep: list[object] = []
        c_key, ttl_ms = _key_to_c(key, keep), ffi.new("int64_t *")
        with Resource("kv_reader", self, lib.pyr_kv_reader_open, is_shared=False) as reader:
            if not reader._handle.call(lib.pyr_kv_get_ttl, *c_key, ffi.NULL, ttl_ms, allow=lib.PYR_ERR_NOT_FOUND):
                raise KeyError(key)
        return _ttl_from_c(ttl_ms[0])

    def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: float | None = None,
        keep_ttl: bool = False,
        if_absent: bool = False,
        if_version: int | None = None,
    ) -> int:
        """Set `key` and return its version. Raises ConditionError if a condition fails.

        The key expires after `ttl` seconds, or with `keep_ttl` when it would have expired before. Otherwise it never does.
        """
        return self._write({key: value}, put_fields(value, ttl, keep_ttl, if_absent, if_version)).offset

    def write(self, changes: Mapping[bytes, Data | None] | Mapping[str, Data | None]) -> Receipt:
        """Apply all changes atomically; None deletes a key. In a served table, the keys must share a partition."""
        return self._write(changes, {})

    def _write(self, changes: Mapping[Any, Data | None], fields: Mapping[str, int]) -> Receipt:
        keep: list[object] = []
        writes, receipt = changes_to_c(changes, fields, keep), ffi.new("struct pyr_receipt *")
        self._handle.call(lib.pyr_kv_write, writes, len(writes), receipt)
        return receipt_from_c(receipt)

    def delete_range(self, prefix: Data = b"", *, first: Data = b"", end: Data = b"") -> int:
        """Delete the keys that scan() returns for these bounds, and return their number.

        This is not atomic: keys are deleted in order, up to 1,000 at a time. After an error or a crash, call it again.
        """
        keep: list[object] = []
        count = ffi.new("uint64_t *")
        self._handle.call(lib.pyr_kv_delete_range, _range_to_c(prefix, first, end, keep), count)
        return int(count[0])

    def clear(self) -> None:
        """Delete all keys, like delete_range."""
        self.delete_range()

    def add(self, key: Data, amount: int = 1) -> int:
        """Atomically add to the counter at `key`, an 8-byte big-endian integer, and return the sum."""
        keep: list[object] = []
        total = ffi.new("int64_t *")
        self._handle.call(lib.pyr_kv_add, *_key_to_c(key, keep), amount, total)
        return int(total[0])

    def scan(
        self,
        prefix: Data = b"",
        *,
        first: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int = 0,
        keys_only: bool = False,
        index: str | None = None,
    ) -> Scan:
        """Iterate over the keys that have `prefix`, from `first` up to but excluding `end`. A `limit` of 0 is none.

        With `index`, the three bounds refer to the field of that secondary index. Write a number as text: "17.5".
        """
        keep: list[object] = []
        key_range = _range_to_c(prefix, first, end, keep, is_backward=reverse, limit=limit, is_keys_only=keys_only)
        if index is not None:
            key_range.index, _ = to_c(encode_name(index) + b"\0", keep)
        return Scan(self, key_range, keep)

    def read_arrow(
        self,
        prefix: Data = b"",
        *,
        first: Data = b"",
        end: Data = b"",
        raw: bool = False,
        errors: Errors = "raise",
        scan_types: bool = False,
        batch_rows: int = 65536,
    ) -> ArrowSource:
        """Return the entries that scan() returns for these bounds, for pyarrow, DuckDB, Polars or pandas. See Client.read_arrow."""
        keep: list[object] = []
        options = arrow_options(raw, errors, scan_types, batch_rows, keep)
        options.keys = key_range = _range_to_c(prefix, first, end, keep)
        keep.append(key_range)
        client = ffi.NULL
        if self._parent is not None and self._parent._handle.kind == "client":
            client = self._parent._handle.pointer  # The client outlives its tables and their children.
        return ArrowSource(self, lib.pyr_arrow_open_table, [encode_name(self._name), client, options], keep)

    @property
    def indexes(self) -> list[Index]:
        """The secondary indexes that the table had when it was opened."""

        def describe(table: Any) -> list[Index]:
            info = ffi.new("struct pyr_kv_info *")
            lib.pyr_kv_describe(table, info)
            return [index_from_c(info.indexes[number]) for number in range(info.index_count)]

        return self._handle.run(describe)

    def transaction(self) -> Transaction:
        """Begin a transaction, for a `with` block. To retry after conflicts, use transact."""
        return Transaction(self)

    def transact[T](self, body: Callable[[Transaction], T], *, attempts: int = 1000) -> T:
        """Run `body` in a transaction and return its result. After a conflict, run it again, up to `attempts` times."""
        while True:
            transaction = self.transaction()
            try:
                with transaction:
                    return body(transaction)
            except ConditionError as error:
                attempts -= 1
                if attempts <= 0 or error is not transaction._conflict:
                    raise

    def release_events(self, version: int, *, partition: int = 0) -> None:
        """Let compaction remove the published events below `version`. Call this again after a restart."""
        self._handle.call(lib.pyr_kv_events_done, partition, version)

    def backup(self, path: str | os.PathLike[str]) -> None:
        """Copy an embedded table into the store at `path`, like Log.backup."""

        def copy(table: Any) -> None:
            log = lib.pyr_kv_log(table)
            if not log:
                raise UnsupportedError(
                    f"{self._name!r} is not a table of an open store; back up a served table with the command `pyralog backup`"
                )
            call(lib.pyr_log_backup, log, encode_name(path))

        self._handle.run(copy)

    def watch(self, prefix: Data = b"", *, version: int = END, timeout: float | None = None) -> Reader:
        """Iterate over the changes from `version` on; a deletion has the value None. `timeout` is as for Log.read."""
        keep: list[object] = []
        key_range = ffi.new("struct pyr_kv_range *", {"prefix": to_c(prefix, keep)})
        return Reader(
            "kv_watch",
            self,
            key_range,
            version,
            topic=self._name,
            partition_of=lib.pyr_kv_watch_partition,
            timeout=timeout,
            keep=[key_range, keep],
        )

    def __getitem__(self, key: Data) -> bytes:
        value: bytes | None = self._handle.run(look_up, _encode_key(key), False)
        if value is None:
            raise KeyError(key)
        return value

    def __setitem__(self, key: Data, value: Data) -> None:
        self.put(key, value)

    def __delitem__(self, key: Data) -> None:
        keep: list[object] = []
        if not self._handle.call(lib.pyr_kv_delete, *_key_to_c(key, keep), allow=lib.PYR_ERR_NOT_FOUND):
            raise KeyError(key)

    def __iter__(self) -> Iterator[bytes]:
        return (entry.key for entry in self.scan(keys_only=True))

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def __bool__(self) -> bool:
        return any(self.scan(limit=1, keys_only=True))

    def items(self) -> ItemsView[bytes, bytes]:
        return _Items(self)

    def values(self) -> ValuesView[bytes]:
        return _Values(self)


# The inherited views look up each key again, and would fail if another writer had deleted it.
class _Items(ItemsView[bytes, bytes]):
    _mapping: Table

    def __iter__(self) -> Iterator[tuple[bytes, bytes]]:
        return ((entry.key, entry.value) for entry in self._mapping.scan())


class _Values(ValuesView[bytes]):
    _mapping: Table

    def __iter__(self) -> Iterator[bytes]:
        return (entry.value for entry in self._mapping.scan())
