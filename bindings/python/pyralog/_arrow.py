# SPDX-License-Identifier: Apache-2.0
"""Topics and tables as Arrow record batches. The C library builds them, and pyarrow takes them over without a copy."""

import importlib
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Literal

from ._handle import Resource, call
from ._native import ffi, lib
from ._options import make_options
from ._records import END, FIRST, gap_error
from .errors import InvalidError, OutOfRangeError

type Position = datetime | int | Mapping[int, int]
type Errors = Literal["raise", "keep"]

# The structs ArrowSchema and ArrowArray of Arrow's C data interface are at most ten words long.
STRUCT = "uint64_t[10]"
BAD_RECORD_ADVICE = (
    "pass errors='keep' to get such records as bytes, scan_types=True to take the columns from all records, or raw=True not to decode"
)


def _import_pyarrow() -> Any:
    try:
        return importlib.import_module("pyarrow")
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError("read_arrow needs pyarrow; install it with `pip install pyarrow`", name="pyarrow") from error


def _address_of(struct: Any) -> int:
    return int(ffi.cast("uintptr_t", struct))


def arrow_options(raw: bool, errors: Errors, scan_types: bool, batch_rows: int, keep: list[object]) -> Any:
    if errors not in ("raise", "keep"):
        raise InvalidError(f"errors is {errors!r}; allowed: keep, raise")
    values = {"is_raw": raw, "keeps_errors": errors == "keep", "scans_types": scan_types, "batch_rows": batch_rows}
    return make_options("pyr_arrow_options", values, keep)


def _time_to_c(time: datetime) -> int:
    """Return the first millisecond that is not before `time`."""
    if time.utcoffset() is None:
        raise InvalidError(f"the time {time} has no time zone; add one, such as tzinfo=datetime.UTC")
    return -((datetime(1970, 1, 1, tzinfo=UTC) - time) // timedelta(milliseconds=1))


def _offset_to_c(position: Position | None, partition: int, default: int) -> int:
    if position is None or isinstance(position, datetime):
        return default
    return position.get(partition, default) if isinstance(position, Mapping) else position


def set_range(
    options: Any,
    start: Position | None,
    end: Position | None,
    partitions: Iterable[int] | None,
    count_partitions: Callable[[], int],
    keep: list[object],
) -> None:
    """Put the arguments of Client.read_arrow into the struct pyr_arrow_options `options`."""
    if isinstance(start, datetime):
        options.start_ms = _time_to_c(start)
    if isinstance(end, datetime):
        options.end_ms = _time_to_c(end) or -1  # 0 would mean no bound.
    named = {partition for position in (start, end) if isinstance(position, Mapping) for partition in position}
    if partitions is not None:
        numbers = sorted(set(partitions))
    elif named:
        numbers = sorted(named.union(range(count_partitions())))
    else:
        numbers = [lib.PYR_PARTITION_ALL]
    rows = [{"partition": number, "first": _offset_to_c(start, number, FIRST), "end": _offset_to_c(end, number, END)} for number in numbers]
    options.ranges = ranges = ffi.new("struct pyr_arrow_range[]", rows)
    options.range_count = len(ranges)
    keep.append(ranges)


class ArrowSource(Resource):
    """Records with fixed columns, as returned by Client.read_arrow and Table.read_arrow. Thread-safe.

    Pass it to pyarrow, DuckDB, Polars or pandas, or iterate over its pyarrow.RecordBatch objects. It holds no records: each use reads them
    again from the start, one batch at a time. `schema` is its pyarrow.Schema. For a topic, `start` and `end` are the offsets of each partition.
    """

    def __init__(self, parent: Resource, function: Any, arguments: list[Any], keep: list[object], *, skip_deleted: bool = False) -> None:
        self._pyarrow = _import_pyarrow()
        self._skips_deleted = skip_deleted
        super().__init__("arrow", parent, function, *arguments, keep=keep)
        is_done, schema = ffi.new("bool *"), ffi.new(STRUCT)
        while not is_done[0]:  # Each call is short, so that Ctrl-C works.
            self._handle.call(lib.pyr_arrow_prepare, is_done)
        self._handle.call(lib.pyr_arrow_schema, ffi.cast("struct ArrowSchema *", schema))
        self.schema: Any = self._pyarrow.Schema._import_from_c(_address_of(schema))
        self.start: dict[int, int] = {}
        self.end: dict[int, int] = {}
        if held_back := self._handle.run(self._copy_ranges):
            message = f"an open transaction hides the last records of these partitions, so the range ends before it: {held_back}"
            warnings.warn(message, stacklevel=3)

    def _copy_ranges(self, arrow: Any) -> list[int]:
        """Fill `start` and `end`, and return the partitions that end at an open transaction."""
        count = ffi.new("size_t *")
        ranges = lib.pyr_arrow_ranges(arrow, count)
        for index in range(count[0]):
            self.start[ranges[index].partition] = ranges[index].first
            self.end[ranges[index].partition] = ranges[index].end
        return [ranges[index].partition for index in range(count[0]) if ranges[index].is_held_back]

    def _read_batch(self, reader: Any) -> Any:
        """Return the next batch of the C handle `reader`, or None at the end."""
        batch = ffi.new(STRUCT)
        while True:
            try:
                call(lib.pyr_arrow_reader_next, reader, ffi.cast("struct ArrowArray *", batch))
            except InvalidError as error:
                raise InvalidError(f"{error}; {BAD_RECORD_ADVICE}") from None
            except OutOfRangeError as error:
                gap = lib.pyr_arrow_reader_gap(reader)
                if not gap:
                    raise
                if not self._skips_deleted:
                    raise gap_error(gap, f"{error}; start later, or pass skip_deleted=True") from None
                warnings.warn(str(error), stacklevel=2)
            else:
                return self._pyarrow.RecordBatch._import_from_c(_address_of(batch), self.schema) if any(batch) else None

    def __iter__(self) -> Iterator[Any]:
        with Resource("arrow_reader", self, lib.pyr_arrow_reader_open, is_shared=False) as reader:
            while (batch := reader._handle.run(self._read_batch)) is not None:
                yield batch

    def to_reader(self) -> Any:
        """Return a pyarrow.RecordBatchReader, which can be read once."""
        return self._pyarrow.RecordBatchReader.from_batches(self.schema, iter(self))

    def to_table(self) -> Any:
        """Read all records into a pyarrow.Table."""
        return self._pyarrow.Table.from_batches(self, self.schema)

    def __arrow_c_schema__(self) -> object:
        return self.schema.__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        return self.to_reader().__arrow_c_stream__(requested_schema)
