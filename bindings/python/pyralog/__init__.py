# SPDX-License-Identifier: Apache-2.0
"""Pyralog for Python. Open a `Store` for embedded logs and tables, or a `Client` for a cluster."""
from ._client import Client, Consumer, Producer, Setting
from ._index import Index
from ._log import Log, Reader
from ._records import END, FIRST, Receipt, Record
from ._store import Store
from ._table import Entry, Scan, Table, Transaction
from .errors import (
    BusyError, ClosedError, ConditionError, CorruptError, DiskFullError, Error, ExistsError, FailedError,
    FencedError, ForeignError, ForkedError, GapError, InputOutputError, InvalidError, LockedError, NoFilesError,
    NoMemoryError, NotFoundError, NotLeaderError, OutOfRangeError, TimedOutError, TooLargeError, UnsupportedError,
    VersionError,
)

__all__ = [
    "END", "FIRST", "Client", "Consumer", "Entry", "Index", "Log", "Producer", "Reader", "Receipt", "Record", "Scan",
    "Setting", "Store", "Table", "Transaction",
    "BusyError", "ClosedError", "ConditionError", "CorruptError", "DiskFullError", "Error",
    "ExistsError", "FailedError", "FencedError", "ForeignError", "ForkedError", "GapError", "InputOutputError",
    "InvalidError", "LockedError", "NoFilesError", "NoMemoryError", "NotFoundError", "NotLeaderError",
    "OutOfRangeError", "TimedOutError", "TooLargeError", "UnsupportedError", "VersionError",
]
