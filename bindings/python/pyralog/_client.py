# SPDX-License-Identifier: Apache-2.0
"""The cluster client, producers and consumers."""

import warnings
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from ._arrow import ArrowSource, Errors, Position, arrow_options, set_range
from ._handle import Resource, call
from ._index import Index, index_to_setting
from ._native import ffi, lib
from ._options import Option, encode_name, make_options
from ._records import FIRST, Data, Headers, Receipt, Record, encode, gap_error, receipt_from_c, record_from_c, records_to_c
from ._table import Table


class Producer(Resource):
    """Appends to one topic, as returned by Client.producer. Thread-safe. By default, the key selects the partition."""

    def __init__(self, client: Resource, topic: str, options: Mapping[str, Option]) -> None:
        keep: list[object] = []
        super().__init__(
            "producer",
            client,
            lib.pyr_producer_open,
            encode_name(topic),
            make_options("pyr_producer_options", options, keep),
            flush=lambda producer, error: lib.pyr_producer_flush(producer, -1, error),
            keep=keep,
        )

    def append(
        self, value: Data | None, *, key: Data | None = None, headers: Headers = (), timestamp_ms: int = 0, partition: int | None = None
    ) -> Receipt:
        """Append one record and wait for its acknowledgement. After OutcomeUnknownError, it may have been appended."""
        return self.append_batch([Record(encode(value), encode(key), headers, timestamp_ms)], partition=partition)

    def append_batch(self, records: Iterable[Record | Data], *, partition: int | None = None, expected_end: int | None = None) -> Receipt:
        """Append records atomically to one partition, by default that of the first record. See Log.append_batch."""
        keep: list[object] = []
        array, receipt = records_to_c(records, keep), ffi.new("struct pyr_receipt *")
        request = ffi.new(
            "struct pyr_append *",
            {
                "records": array,
                "record_count": len(array),
                "has_expected_end": expected_end is not None,
                "expected_end": expected_end or 0,
            },
        )
        self._handle.call(lib.pyr_producer_append_batch, lib.PYR_PARTITION_ANY if partition is None else partition, request, receipt)
        return receipt_from_c(receipt)

    def send(
        self, value: Data | None, *, key: Data | None = None, headers: Headers = (), timestamp_ms: int = 0, partition: int | None = None
    ) -> None:
        """Append one record without waiting. The next flush() or close() raises an error if the append failed."""
        keep: list[object] = []
        array = records_to_c([Record(encode(value), encode(key), headers, timestamp_ms)], keep)
        self._handle.call(lib.pyr_producer_start, lib.PYR_PARTITION_ANY if partition is None else partition, array, ffi.NULL, ffi.NULL)

    def flush(self) -> None:
        """Wait for all records that were sent, and raise the first error since the last flush."""
        self._handle.call(lib.pyr_producer_flush, -1)


class Consumer(Resource):
    """Reads partitions, alone or in a group, as returned by Client.consumer. Only close() is thread-safe."""

    def __init__(self, client: Resource, options: Mapping[str, Option]) -> None:
        if "records_max" in options:
            raise TypeError("option records_max cannot be set, because a poll returns one record")
        keep: list[object] = []
        # A commit covers all records that the C library has returned. Buffering records here would
        # commit some that the program has not seen. The library still fetches whole batches.
        c_options = make_options("pyr_consumer_options", {**options, "records_max": 1}, keep)
        super().__init__("consumer", client, lib.pyr_consumer_open, c_options, is_shared=False, keep=keep)

    def assign(self, topic: str, partition: int | None = None, offset: int = FIRST) -> None:
        """Read one partition, or all, from `offset`. For a partition that is already assigned, this is a seek."""
        self._assign(topic, partition, offset, -1)

    def _assign(self, topic: str, partition: int | None, offset: int, timeout_ms: int, allow: int = 0) -> bool:
        number = lib.PYR_PARTITION_ALL if partition is None else partition
        return self._handle.call(lib.pyr_consumer_assign, encode_name(topic), number, offset, timeout_ms, allow=allow)

    def subscribe(self, *topics: str, group: str, **options: Option) -> None:
        """Start to join `group`, whose members share the topics. A poll reports a missing topic.

        `options` are the fields of struct pyr_group_options. commit_ms=pyralog.OFF turns off automatic commits.
        """
        keep: list[object] = []
        c_options = make_options("pyr_group_options", options, keep)
        names = [ffi.new("char[]", encode_name(topic)) for topic in topics]
        array = ffi.new("char *[]", names)
        c_options.topics, c_options.topic_count = array, len(array)
        self._handle.call(lib.pyr_consumer_join, encode_name(group), c_options)

    def poll(self, timeout: float | None = None) -> Record | None:
        """Return the next record, or None after `timeout` seconds. Raises GapError once for missing records."""
        return self._handle.wait(self._poll, timeout)

    def __iter__(self) -> Iterator[Record]:
        """Iterate over the records, and wait for new ones forever."""
        while (record := self.poll()) is not None:
            yield record

    def commit(self) -> None:
        """Commit the group's offsets for all records that were returned so far."""
        self._handle.call(lib.pyr_consumer_commit, -1)

    def close(self) -> None:
        """Leave the group and close. Raises an error if the last commit fails; the next member then reads some records again."""
        super().close()
        error, self._handle.close_error = self._handle.close_error, None
        if error:
            raise error

    @staticmethod
    def _poll(consumer: Any, timeout_ms: int) -> Record | None:
        batch = ffi.new("struct pyr_batch *")
        while call(lib.pyr_consumer_poll, consumer, timeout_ms, batch, allow=lib.PYR_ERR_TIMEOUT):
            if batch.gap != lib.PYR_GAP_NONE:
                raise gap_error(batch)
            if batch.record_count:
                return record_from_c(batch.records[0], ffi.string(batch.topic).decode(), batch.partition)
            timeout_ms = 0  # The batch only reported the end of a partition. Another one may have records.
        return None


@dataclass(frozen=True)
class Setting:
    """The value of a topic setting, whether it was set on the topic, and whether Pyralog applies it."""

    value: str
    is_set: bool
    has_effect: bool


def _topic_options(configs: Mapping[str, object], options: Mapping[str, Option], keep: list[object]) -> Any:
    c_options, rows = make_options("pyr_topic_options", options, keep), ffi.new("struct pyr_config[]", len(configs))
    c_options.configs, c_options.config_count = rows, len(rows)
    keep.append(rows)
    for row, (name, value) in zip(rows, configs.items()):
        texts = [ffi.NULL if text is None else ffi.new("char[]", encode_name(str(text))) for text in (name, value)]
        keep.append(texts)
        row.name, row.value = texts
        if lib.pyr_config_is_ignored(encode_name(name)) and value is not None:
            warnings.warn(f"the topic setting {name} has no effect in Pyralog", stacklevel=3)
    return c_options


class Client(Resource):
    """A connection to the cluster at "host:port,host:port". Thread-safe. The first request reports connection errors.

    `options` are the fields of struct pyr_client_options, such as `profile`, `user`, `password` and `token`.
    `addresses` defaults to the servers of the profile or, without a profile, to 127.0.0.1:9192.
    """

    def __init__(self, addresses: str | None = None, **options: Option) -> None:
        keep: list[object] = []
        default = ffi.NULL if "profile" in options else b"127.0.0.1:9192"
        super().__init__(
            "client",
            None,
            lib.pyr_client_open,
            default if addresses is None else encode_name(addresses),
            make_options("pyr_client_options", options, keep),
            keep=keep,
        )

    def cancel(self) -> None:
        """End all current and later waits for the cluster, so that the program can exit at once. This cannot be undone.

        The calls raise CanceledError, or OutcomeUnknownError if they have sent a change.
        """
        self._handle.run(lib.pyr_client_cancel)

    def create_topic(self, name: str, *, exist_ok: bool = False, configs: Mapping[str, object] | None = None, **options: Option) -> None:
        """Create a topic with the settings `configs`, such as {"retention.ms": 60000}. The `options` are `partitions` and `replicas`."""
        keep: list[object] = []
        c_options = _topic_options(configs or {}, options, keep)
        self._handle.call(lib.pyr_topic_create, encode_name(name), c_options, allow=lib.PYR_ERR_EXISTS if exist_ok else lib.PYR_OK)

    def create_table(
        self,
        name: str,
        *,
        exist_ok: bool = False,
        indexes: Iterable[Index] = (),
        configs: Mapping[str, object] | None = None,
        **options: Option,
    ) -> None:
        """Create a served table, like create_topic."""
        if setting := ",".join(map(index_to_setting, indexes)):
            configs = dict(**{"pyralog.table.indexes": setting}, **(configs or {}))
        self.create_topic(name, exist_ok=exist_ok, configs=configs, is_table=True, **options)

    def configure_topic(self, name: str, configs: Mapping[str, object]) -> None:
        """Change settings of a topic, such as {"retention.ms": 60000}. None resets a setting to its default."""
        keep: list[object] = []
        self._handle.call(lib.pyr_topic_alter, encode_name(name), _topic_options(configs, {}, keep))

    def topic_settings(self, name: str) -> dict[str, Setting]:
        """Return all settings of a topic, by name."""
        rows, count = ffi.new("struct pyr_topic_setting **"), ffi.new("size_t *")
        self._handle.call(lib.pyr_topic_settings_read, encode_name(name), rows, count)
        try:
            return {
                ffi.string(row.name).decode(): Setting(ffi.string(row.value).decode(), row.is_set, row.has_effect)
                for row in rows[0][0 : count[0]]
            }
        finally:
            lib.pyr_topic_settings_free(rows[0])

    def delete_topic(self, name: str) -> None:
        """Delete a topic or a served table."""
        self._handle.call(lib.pyr_topic_delete, encode_name(name))

    def delete_before(self, topic: str, partition: int, offset: int) -> None:
        """Permanently delete the records of a partition below `offset`."""
        self._handle.call(lib.pyr_topic_delete_before, encode_name(topic), partition, offset)

    def producer(self, topic: str, **options: Option) -> Producer:
        """Open a producer. `options` are the fields of struct pyr_producer_options."""
        return Producer(self, topic, options)

    def consumer(self, **options: Option) -> Consumer:
        """Open a consumer without partitions. `options` are the fields of struct pyr_consumer_options."""
        return Consumer(self, options)

    def read_arrow(
        self,
        topic: str,
        *,
        start: Position | None = None,
        end: Position | None = None,
        partitions: Iterable[int] | None = None,
        raw: bool = False,
        errors: Errors = "raise",
        skip_deleted: bool = False,
        scan_types: bool = False,
        batch_rows: int = 65536,
    ) -> ArrowSource:
        """Return the records of `topic` from `start` up to but excluding `end`, for pyarrow, DuckDB, Polars or pandas.

        A position is a datetime with a time zone, an offset, or a mapping from partitions to offsets. The default is all records that exist now.
        `raw` returns keys and values as bytes. `scan_types` reads all records to find the columns, even if the registry has the topic's schemas.

        A record that cannot be decoded, or does not fit the columns, raises InvalidError. With errors="keep", it is returned as bytes instead,
        and the column `_error` has the reason. Deleted records raise GapError, or only cause a warning with `skip_deleted`.
        """
        keep: list[object] = []
        options = arrow_options(raw, errors, scan_types, batch_rows, keep)
        set_range(options, start, end, partitions, lambda: self._count_partitions(topic), keep)
        return ArrowSource(self, lib.pyr_arrow_open_topic, [encode_name(topic), options], keep, skip_deleted=skip_deleted)

    def _count_partitions(self, topic: str) -> int:
        cluster = ffi.new("struct pyr_cluster **")
        self._handle.call(lib.pyr_cluster_read, encode_name(topic), cluster)
        try:
            return int(cluster[0].topics[0].partition_count)
        finally:
            lib.pyr_cluster_free(cluster[0])

    def table(self, name: str, *, level: str = "leader", timeout_ms: int = 0) -> Table:
        """Connect to a served table. The read level is "leader", "quorum" or "local". The timeout defaults to the client's."""
        return Table(self, lib.pyr_kv_connect, name, {"level": level, "timeout_ms": timeout_ms})
