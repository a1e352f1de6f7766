# SPDX-License-Identifier: Apache-2.0
"""The embedded store."""

import os
from collections.abc import Sequence
from functools import partial

from ._handle import Resource, call
from ._index import Index
from ._log import Log
from ._native import ffi, lib
from ._options import Option, encode_name, make_options
from ._table import Table


class Store(Resource):
    """A directory of logs and tables, which is created if necessary. Thread-safe.

    `options` are the fields of struct pyr_store_options.
    """

    def __init__(self, path: str | os.PathLike[str], **options: Option) -> None:
        keep: list[object] = []
        super().__init__("store", None, lib.pyr_store_open, encode_name(path), make_options("pyr_store_options", options, keep), keep=keep)
        self._path = os.path.abspath(path)

    def log(self, topic: str, partition: int = 0, **options: Option) -> Log:
        """Open or create a log. `options` are the fields of struct pyr_log_options.

        The store remembers the options of retention and compaction. Changing one takes replace_options=True.
        """
        keep: list[object] = []
        return Log(self, encode_name(topic), partition, make_options("pyr_log_options", options, keep))

    def table(self, name: str, *, indexes: Sequence[Index] | None = None, **options: Option) -> Table:
        """Open or create a table. `options` are the fields of struct pyr_kv_options; is_ordered defaults to True.

        The store remembers the `indexes`, and whether the table is a cache. Changing that takes replace_options=True.
        """
        return Table(self, lib.pyr_kv_open, name, {"is_ordered": True, **options}, indexes)

    def drop_table(self, name: str) -> None:
        """Delete a table, which must not be open."""
        self._handle.call(lib.pyr_kv_drop, encode_name(name))

    def tables(self) -> list[str]:
        """Return the names of the tables, sorted."""
        return list_tables(self._path)


def list_tables(path: str | os.PathLike[str]) -> list[str]:
    """Return the sorted names of the tables in the store at `path`, which another process may have open."""
    slot = ffi.new("struct pyr_kv_names **")
    call(lib.pyr_kv_list, encode_name(path), slot)
    with ffi.gc(slot[0], lib.pyr_kv_list_free) as tables:
        return [ffi.string(name).decode() for name in tables.names[0 : tables.count]]


def read_table(path: str | os.PathLike[str], name: str, *, indexes: Sequence[Index] | None = None, **options: Option) -> Table:
    """Return a read-only copy of a table as it is now. Another process may have the store at `path` open.

    The other arguments are those of Store.table.
    """
    return Table(None, partial(lib.pyr_kv_open_read_only, encode_name(path)), name, {"is_ordered": True, **options}, indexes)
