# SPDX-License-Identifier: Apache-2.0
"""Key-value tables, embedded or served."""
import math
from collections.abc import ItemsView, Iterator, Mapping, MutableMapping, ValuesView
from dataclasses import dataclass
from typing import Any

from ._handle import Resource, call
from ._log import Reader
from ._native import ffi, lib
from ._options import Option, encode_name, make_options
from ._records import END, Data, Receipt, copy_bytes, receipt_from_c, to_c
from .errors import InvalidError


@dataclass(frozen=True, slots=True)
class Entry:
    """A key and its value. The version is the offset of the record that last wrote the key."""
    key: bytes
    value: bytes
    version: int


def _entry_from_c(entry: Any) -> Entry:
    return Entry(copy_bytes(entry.key, entry.key_bytes), copy_bytes(entry.value, entry.value_bytes), entry.version)


def _key_to_c(key: object, keep: list[object]) -> tuple[Any, int]:
    if not isinstance(key, (bytes, str)):
        raise TypeError(f"a key must be bytes or str, not {type(key).__name__}")
    return to_c(key, keep)


class Scan(Resource, Iterator[Entry]):
    """The iterator of Table.scan. Until it ends or is closed, the table cannot reuse the memory of old values."""

    def __init__(self, table: Resource, key_range: Any, keep: list[object]) -> None:
        super().__init__("kv_reader", table, lib.pyr_kv_reader_open, is_shared=False, keep=[key_range, keep])
        self._has_ended = False
        self._handle.call(lib.pyr_kv_scan, key_range)

    def __next__(self) -> Entry:
        entry = None if self._has_ended else self._handle.run(self._read)
        if entry is None:
            self._has_ended = True
            self.close()
            raise StopIteration
        return entry

    @staticmethod
    def _read(reader: Any) -> Entry | None:
        entry = ffi.new("struct pyr_kv_entry *")
        if lib.pyr_kv_next(reader, entry):
            return _entry_from_c(entry)
        call(lib.pyr_kv_scan_error, reader)
        return None


class Table(Resource, MutableMapping[bytes, bytes]):
    """A mapping from bytes to bytes, in key order, as returned by Store.table and Client.table. Thread-safe.

    len() scans all keys. The inherited methods update, pop, setdefault and clear are not atomic.
    """

    def __init__(self, parent: Resource, function: Any, name: str, options: Mapping[str, Option]) -> None:
        keep: list[object] = []
        super().__init__("kv", parent, function, encode_name(name), make_options("pyr_kv_options", options, keep),
                         flush=self._sync, keep=keep)
        self._name = name

    @staticmethod
    def _sync(table: Any, error: Any) -> Any:
        log = lib.pyr_kv_log(table)
        return lib.pyr_log_sync(log, error) if log else lib.PYR_OK

    def entry(self, key: Data) -> Entry | None:
        """Return the value and version of `key`, or None if the key does not exist."""
        keep: list[object] = []
        c_key = _key_to_c(key, keep)

        def get(table: Any) -> Entry | None:
            reader, entry = ffi.new("struct pyr_kv_reader **"), ffi.new("struct pyr_kv_entry *")
            try:
                call(lib.pyr_kv_reader_open, table, reader)
                is_found = call(lib.pyr_kv_get, reader[0], *c_key, entry, allow=lib.PYR_ERR_NOT_FOUND)
                return _entry_from_c(entry) if is_found else None
            finally:
                lib.pyr_kv_reader_close(reader[0])
        return self._handle.run(get)

    def put(self, key: Data, value: Data, *, ttl: float | None = None, if_absent: bool = False,
            if_version: int | None = None) -> int:
        """Set `key`, for `ttl` seconds if given, and return its version. Raises ConditionError if a condition fails."""
        if value is None:
            raise TypeError("a value must be bytes or str; use `del table[key]` to delete a key")
        if if_absent and if_version is not None:
            raise InvalidError("if_absent and if_version cannot be used together")
        if ttl is not None and ttl <= 0:
            raise InvalidError(f"ttl is {ttl}; it must be positive, or None for a key that never expires")
        condition = (lib.PYR_KV_IF_ABSENT if if_absent else
                     lib.PYR_KV_ALWAYS if if_version is None else lib.PYR_KV_IF_VERSION)
        return self._write({key: value}, ttl_ms=math.ceil(1000 * (ttl or 0)), condition=condition,
                           version=if_version or 0).offset

    def write(self, changes: Mapping[bytes, Data | None] | Mapping[str, Data | None]) -> Receipt:
        """Apply all changes atomically; None deletes a key. In a served table, the keys must share a partition."""
        return self._write(changes)

    def _write(self, changes: Mapping[Any, Data | None], **fields: int) -> Receipt:
        keep: list[object] = []
        pairs = list(changes.items())
        writes, receipt = ffi.new("struct pyr_kv_write[]", [fields] * len(pairs)), ffi.new("struct pyr_receipt *")
        for (key, value), write in zip(pairs, writes):
            write.key, write.key_bytes = _key_to_c(key, keep)
            write.value, write.value_bytes = to_c(value, keep)
        self._handle.call(lib.pyr_kv_write, writes, len(writes), receipt)
        return receipt_from_c(receipt)

    def add(self, key: Data, amount: int = 1) -> int:
        """Atomically add to the counter at `key`, an 8-byte big-endian integer, and return the sum."""
        keep: list[object] = []
        total = ffi.new("int64_t *")
        self._handle.call(lib.pyr_kv_add, *_key_to_c(key, keep), amount, total)
        return int(total[0])

    def scan(self, prefix: Data = b"", *, first: Data = b"", end: Data = b"", reverse: bool = False,
             limit: int = 0, keys_only: bool = False, index: str | None = None) -> Scan:
        """Iterate over the keys that have `prefix`, from `first` up to but excluding `end`. A `limit` of 0 is none.

        With `index`, the three bounds refer to the field of that secondary index.
        """
        keep: list[object] = []
        key_range = ffi.new("struct pyr_kv_range *", {
            "prefix": to_c(prefix, keep), "first": to_c(first, keep), "end": to_c(end, keep),
            "is_backward": reverse, "limit": limit, "is_keys_only": keys_only})
        if index is not None:
            key_range.index, _ = to_c(encode_name(index) + b"\0", keep)
        return Scan(self, key_range, keep)

    def watch(self, prefix: Data = b"", *, version: int = END, timeout: float | None = None) -> Reader:
        """Iterate over the changes from `version` on; a deletion has the value None. `timeout` is as for Log.read."""
        keep: list[object] = []
        key_range = ffi.new("struct pyr_kv_range *", {"prefix": to_c(prefix, keep)})
        return Reader("kv_watch", self, key_range, version, topic=self._name,
                      partition_of=lib.pyr_kv_watch_partition, timeout=timeout, keep=[key_range, keep])

    def __getitem__(self, key: Data) -> bytes:
        entry = self.entry(key)
        if entry is None:
            raise KeyError(key)
        return entry.value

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
