# SPDX-License-Identifier: Apache-2.0
"""The embedded store."""

import os
from collections.abc import Sequence

from ._handle import Resource
from ._index import Index
from ._log import Log
from ._native import lib
from ._options import Option, encode_name, make_options
from ._table import Table


class Store(Resource):
    """A directory of logs and tables, which is created if necessary. Thread-safe.

    `options` are the fields of struct pyr_store_options.
    """

    def __init__(self, path: "str | os.PathLike[str]", **options: Option) -> None:
        keep: list[object] = []
        super().__init__("store", None, lib.pyr_store_open, encode_name(path), make_options("pyr_store_options", options, keep), keep=keep)

    def log(self, topic: str, partition: int = 0, **options: Option) -> Log:
        """Open or create a log. `options` are the fields of struct pyr_log_options."""
        keep: list[object] = []
        return Log(self, encode_name(topic), partition, make_options("pyr_log_options", options, keep))

    def table(self, name: str, *, indexes: Sequence[Index] = (), **options: Option) -> Table:
        """Open or create a table. `options` are the fields of struct pyr_kv_options; is_ordered defaults to True.

        The `indexes` are built now and are not stored, so pass them each time.
        """
        return Table(self, lib.pyr_kv_open, name, {"is_ordered": True, **options}, indexes)
