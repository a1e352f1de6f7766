# SPDX-License-Identifier: Apache-2.0
"""A producer, a consumer, a table and a watch for asyncio.

Each waits on a descriptor of the C library, so none of them blocks the event loop. Use each object from one event loop.
Every coroutine can be canceled, for example by asyncio.timeout(). A canceled read loses no record; a canceled write may still
take effect.
"""

import asyncio
import itertools
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any, Self

from . import _client, _log, _table
from ._handle import Handle, Resource, error_from_c
from ._native import ffi, lib
from ._options import Option
from ._records import END, FIRST, Data, Headers, Receipt, Record, encode, receipt_from_c, records_to_c
from ._table import Entry
from .errors import CanceledError, ClosedError, ConditionError, Error, InvalidError, TimedOutError

__all__ = ["Consumer", "Producer", "Table", "Transaction", "Watch"]


# A task whose calls never have to wait lets the other tasks run after this many.
_CALLS_PER_TURN = 100


def _settle[T](future: asyncio.Future[T], result: T | Error) -> None:
    if future.done():
        return  # Its task was canceled.
    if isinstance(result, Error):
        future.set_exception(result)
    else:
        future.set_result(result)


class _Descriptor:
    """Lets tasks wait until a descriptor of a handle is readable, or until the handle is closed."""

    def __init__(self, handle: Handle, function: Any) -> None:
        self._handle = handle
        slot = ffi.new("int *")
        handle.call(function, slot)
        self._fd: int = slot[0]
        self._calls = itertools.count(1)

    async def wait(self) -> None:
        loop = asyncio.get_running_loop()
        ready = loop.create_future()

        def wake_from_any_thread() -> None:
            with suppress(RuntimeError):  # The loop is closed.
                loop.call_soon_threadsafe(_settle, ready, None)

        # The copy stays valid if the handle is closed meanwhile, and lets several tasks wait.
        fd = self._handle.run(lambda _: os.dup(self._fd))
        try:
            self._handle.close_listeners.add(wake_from_any_thread)
            loop.add_reader(fd, _settle, ready, None)
            if not self._handle.is_closed:
                await ready
        finally:
            self._handle.close_listeners.discard(wake_from_any_thread)
            loop.remove_reader(fd)
            os.close(fd)

    async def take_turns(self) -> None:
        if next(self._calls) % _CALLS_PER_TURN == 0:
            await asyncio.sleep(0)

    async def retry[T](self, attempt: Callable[[], T | None]) -> T:
        """Call `attempt` until it returns a result. It must reset the descriptor when it returns None."""
        await self.take_turns()
        while (result := attempt()) is None:
            await self.wait()
        return result

    async def finish(self, function: Any, *arguments: Any) -> None:
        """Call a C function whose last argument is a timeout, with 0, until it no longer times out."""
        await self.retry(lambda: self._handle.call(function, *arguments, 0, allow=lib.PYR_ERR_TIMEOUT) or None)


class _AsyncResource:
    """An object that is closed by aclose(), an `async with` block, or the object that it was opened from."""

    def __init__(self, resource: Resource) -> None:
        self._resource, self._handle = resource, resource._handle

    @property
    def closed(self) -> bool:
        return self._handle.is_closed

    async def aclose(self) -> None:
        self._handle.close(wait=False)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


# The writes that await their receipts, by the number that their delivery callback gets.
_deliveries: dict[int, asyncio.Future[Receipt]] = {}
_delivery_numbers = itertools.count(1)


def _on_delivered(number: Any, receipt: Any, error: Any) -> None:
    """Pass a record's result to its future. This runs on another thread if that thread closes the client."""
    if future := _deliveries.get(int(ffi.cast("uintptr_t", number))):
        result = receipt_from_c(receipt) if error.code == lib.PYR_OK else error_from_c(error.code, error)
        with suppress(RuntimeError):  # The loop is closed.
            future.get_loop().call_soon_threadsafe(_settle, future, result)


ffi.def_extern("on_delivered")(_on_delivered)


class _Poller:
    """Polls a producer or a table while tasks wait for it."""

    def __init__(self, handle: Handle, descriptor_function: Any, poll_function: Any) -> None:
        self._handle, self._poll = handle, poll_function
        self.descriptor = _Descriptor(handle, descriptor_function)
        self._polled: set[asyncio.Future[None]] = set()  # These wait for the next poll.
        self._waiter_count = 0
        self.task: asyncio.Task[None] | None = None  # Polls while there are waiters.

    async def next_poll(self) -> None:
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._polled.add(future)
        try:
            await self._poll_until(future)
        finally:
            self._polled.discard(future)

    async def deliver(self, start: Callable[[Any, Any], Awaitable[object]]) -> Receipt:
        """Await start(callback, context), which starts a write, and return that write's receipt."""
        number = next(_delivery_numbers)
        future: asyncio.Future[Receipt] = asyncio.get_running_loop().create_future()
        _deliveries[number] = future
        try:
            await start(lib.on_delivered, ffi.cast("void *", number))
            return await self._poll_until(future)
        finally:
            _deliveries.pop(number, None)

    async def _poll_until[T](self, future: asyncio.Future[T]) -> T:
        self._waiter_count += 1
        self.task = self.task or asyncio.create_task(self._poll_forever())
        try:
            return await future
        finally:
            self._waiter_count -= 1
            if self._waiter_count == 0:
                self.task.cancel()
                self.task = None

    async def _poll_forever(self) -> None:
        while True:
            try:
                await self.descriptor.wait()
                self._handle.call(self._poll, 0)
                error = None
            except Error as raised:
                error = raised
            for future in self._polled:
                _settle(future, error)
            if isinstance(error, (ClosedError, CanceledError)):
                return  # The result of every write has been reported.


class Producer(_AsyncResource):
    """Appends to one topic. Tasks can share it. `options` are the fields of struct pyr_producer_options.

    It opens in the background, so the first append raises the error if the topic does not exist.
    """

    def __init__(self, client: _client.Client, topic: str, **options: Option) -> None:
        super().__init__(client.producer(topic, **options, is_polled=True))
        self._poller = _Poller(self._handle, lib.pyr_producer_descriptor, lib.pyr_producer_poll)
        # Is held while a call waits for space or for a flush, so that the calls take effect in order.
        self._lock = asyncio.Lock()

    async def append(
        self, value: Data | None, *, key: Data | None = None, headers: Headers = (), timestamp_ms: int = 0, partition: int | None = None
    ) -> Receipt:
        """Append one record and wait for its acknowledgement. After OutcomeUnknownError, it may have been appended."""
        record = Record(encode(value), encode(key), headers, timestamp_ms)
        return await self._poller.deliver(lambda callback, context: self._start(record, partition, callback, context))

    async def send(
        self, value: Data | None, *, key: Data | None = None, headers: Headers = (), timestamp_ms: int = 0, partition: int | None = None
    ) -> None:
        """Append one record, and wait only if the producer is full. The next flush() or aclose() raises an error if it failed."""
        await self._start(Record(encode(value), encode(key), headers, timestamp_ms), partition, ffi.NULL, ffi.NULL)

    async def flush(self) -> None:
        """Wait for all records that were sent, and raise the first error since the last flush."""
        async with self._lock:
            while not self._handle.call(lib.pyr_producer_flush, 0, allow=lib.PYR_ERR_TIMEOUT):
                await self._poller.next_poll()

    async def aclose(self) -> None:
        """Flush and close. If this is canceled, the records that are still pending are given up."""
        try:
            with suppress(ClosedError):
                await self.flush()
        finally:
            with suppress(ClosedError):
                self._handle.run(lib.pyr_producer_cancel)
            self._handle.close(wait=False)

    async def _start(self, record: Record, partition: int | None, callback: Any, context: Any) -> None:
        keep: list[object] = []
        arguments = lib.PYR_PARTITION_ANY if partition is None else partition, records_to_c([record], keep), callback, context
        async with self._lock:
            await self._poller.descriptor.take_turns()
            if not self._poller.task and not self._handle.run(lib.pyr_producer_partitions):
                with suppress(Error):  # An attempt to open may have failed long ago. This starts another.
                    self._handle.call(lib.pyr_producer_poll, 0)
            while not self._handle.call(lib.pyr_producer_start, *arguments, allow=lib.PYR_ERR_BUSY):
                await self._poller.next_poll()


class Consumer(_AsyncResource):
    """Reads partitions, alone or in a group. `options` are the fields of struct pyr_consumer_options.

    One task can commit while another waits for records. A group rebalances only while a task waits for records.
    """

    def __init__(self, client: _client.Client, **options: Option) -> None:
        self._consumer = client.consumer(**options)
        super().__init__(self._consumer)
        self._descriptor = _Descriptor(self._handle, lib.pyr_consumer_descriptor)
        self._wait_descriptor = _Descriptor(self._handle, lib.pyr_consumer_wait_descriptor)
        self._wait_lock = asyncio.Lock()
        self._is_closing = False

    async def assign(self, topic: str, partition: int | None = None, offset: int = FIRST) -> None:
        """Read one partition, or all, from `offset`. If this is canceled, a later poll finishes the assignment."""
        if not self._consumer._assign(topic, partition, offset, 0, allow=lib.PYR_ERR_TIMEOUT):
            await self._wait()

    def subscribe(self, *topics: str, group: str, **options: Option) -> None:
        """Start to join `group`. `options` are the fields of struct pyr_group_options. A poll reports a missing topic."""
        self._consumer.subscribe(*topics, group=group, **options)

    async def poll(self) -> Record:
        """Wait for the next record. Raises GapError once for missing records. After any error, the next poll tries again."""
        return await self._descriptor.retry(self._try_poll)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Record:
        return await self.poll()

    async def commit(self) -> None:
        """Commit the group's offsets for all records that were returned so far."""
        if not self._handle.call(lib.pyr_consumer_commit, 0, allow=lib.PYR_ERR_TIMEOUT):
            await self._wait()

    async def aclose(self) -> None:
        """Leave the group and close. If this is canceled, the group notices only when the session expires."""
        self._is_closing = True
        try:
            with suppress(ClosedError):
                await self._descriptor.finish(lib.pyr_consumer_leave)
        finally:
            self._handle.close(wait=False)

    async def _wait(self) -> None:
        async with self._wait_lock:
            await self._wait_descriptor.finish(lib.pyr_consumer_wait)

    def _try_poll(self) -> Record | None:
        if self._is_closing:
            raise ClosedError("the consumer is closed")
        return self._consumer.poll(0)


class Watch(_AsyncResource):
    """Iterates over the changes of a table; a deletion has the value None. See Watch.open."""

    def __init__(self, reader: _log.Reader) -> None:
        super().__init__(reader)
        self._reader = reader
        self._descriptor = _Descriptor(self._handle, lib.pyr_kv_watch_descriptor)
        self._first: Record | None = None  # A change that arrived while the watch was opening.

    @classmethod
    async def open(cls, table: Table | _table.Table, prefix: Data = b"", *, version: int = END) -> Self:
        """Watch the keys that start with `prefix`, from `version` on. `table` is an aio.Table, or a table of a store."""
        if not isinstance(table, Table):
            if isinstance(table._parent, _client.Client):
                raise InvalidError("opening this watch would block; connect to a served table with aio.Table")
            return cls(table.watch(prefix, version=version, timeout=0))
        watch = cls(await table._repeat(lambda: table._table.watch(prefix, version=version, timeout=0)))
        try:
            await watch._descriptor.retry(watch._try_open)
        except BaseException:
            await watch.aclose()
            raise
        return watch

    def _try_open(self) -> bool | None:
        self._first = next(self._reader, None)
        return self._handle.run(lambda pointer: lib.pyr_kv_watch_position(pointer)[0] != END) or None

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Record:
        first, self._first = self._first, None
        return first or await self._descriptor.retry(lambda: next(self._reader, None))


class Table(_AsyncResource):
    """A served table. Tasks can share it. The methods are those of pyralog.Table.

    It connects in the background, so the first call raises the error if the table does not exist. Concurrent writes take effect in any order.
    """

    def __init__(self, client: _client.Client, name: str, *, level: str = "leader", timeout_ms: int = 0) -> None:
        self._table = _table.Table(client, lib.pyr_kv_connect, name, {"level": level, "timeout_ms": timeout_ms, "is_polled": True})
        super().__init__(self._table)
        self._poller = _Poller(self._handle, lib.pyr_kv_descriptor, lib.pyr_kv_poll)

    async def entry(self, key: Data) -> Entry | None:
        """Return the value and version of `key`, or None if the key does not exist."""
        with await self._repeat(lambda: Resource("kv_reader", self._table, lib.pyr_kv_reader_open, is_shared=False)) as reader:
            return await self._repeat(lambda: reader._handle.run(_table.read_entry, key))

    async def get(self, key: Data) -> bytes | None:
        """Return the value of `key`, or None if the key does not exist."""
        entry = await self.entry(key)
        return None if entry is None else entry.value

    async def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: float | None = None,
        keep_ttl: bool = False,
        if_absent: bool = False,
        if_version: int | None = None,
    ) -> int:
        """Set `key` and return its version. Raises ConditionError if a condition fails."""
        return (await self._write({key: value}, _table.put_fields(value, ttl, keep_ttl, if_absent, if_version))).offset

    async def delete(self, key: Data) -> bool:
        """Delete `key`, and return whether it existed."""
        receipt = await self._write({key: None}, {})
        return receipt.offset_end > receipt.offset

    async def write(self, changes: Mapping[bytes, Data | None] | Mapping[str, Data | None]) -> Receipt:
        """Apply all changes atomically; None deletes a key. The keys must share a partition."""
        return await self._write(changes, {})

    async def scan(self, prefix: Data = b"", **options: Any) -> AsyncIterator[Entry]:
        """Iterate over the keys that have `prefix`. The `options` are those of pyralog.Table.scan."""
        with await self._repeat(lambda: self._table.scan(prefix, **options)) as scan:
            while entry := await self._repeat(lambda: next(scan, None)):
                yield entry

    async def transact[T](self, body: Callable[[Transaction], Awaitable[T]], *, attempts: int = 1000) -> T:
        """Await `body` in a transaction and return its result. After a conflict, do so again, up to `attempts` times."""
        while True:
            transaction = Transaction(self, await self._repeat(self._table.transaction))
            try:
                result = await body(transaction)
                await transaction._commit()
                return result
            except ConditionError as error:
                attempts -= 1
                if attempts <= 0 or error is not transaction._transaction._conflict:
                    raise
            finally:
                transaction._transaction.abort()

    async def _write(self, changes: Mapping[Any, Data | None], fields: Mapping[str, int]) -> Receipt:
        keep: list[object] = []
        array = _table.changes_to_c(changes, fields, keep)

        async def start(callback: Any, context: Any) -> None:
            while not await self._repeat(
                lambda: self._handle.call(lib.pyr_kv_write_start, array, len(array), callback, context, allow=lib.PYR_ERR_BUSY)
            ):
                await self._poller.next_poll()

        return await self._poller.deliver(start)

    async def _repeat[T](self, attempt: Callable[[], T]) -> T:
        """Call `attempt` until it no longer has to wait for the cluster."""
        await self._poller.descriptor.take_turns()
        while True:
            with suppress(TimedOutError):
                return attempt()
            await self._poller.next_poll()


class Transaction:
    """The argument of the function that Table.transact runs; see pyralog.Transaction. Await one read at a time."""

    def __init__(self, table: Table, transaction: _table.Transaction) -> None:
        self._table, self._transaction = table, transaction
        self.put, self.publish = transaction.put, transaction.publish

    async def entry(self, key: Data) -> Entry | None:
        """Return the value and version of `key`, or None."""
        return await self._table._repeat(lambda: self._transaction.entry(key))

    async def get(self, key: Data) -> bytes | None:
        """Return the value of `key`, or None."""
        entry = await self.entry(key)
        return None if entry is None else entry.value

    async def scan(self, prefix: Data = b"", **options: Any) -> list[Entry]:
        """Read a whole range. The `options` are those of pyralog.Transaction.scan."""
        return await self._table._repeat(self._transaction._start_scan(prefix, **options))

    def delete(self, key: Data) -> None:
        """Delete `key`, if it exists."""
        self._transaction._discard(key)

    async def _commit(self) -> None:
        async def start(callback: Any, context: Any) -> None:
            self._transaction._handle.consume(lib.pyr_kv_txn_commit_start, callback, context)

        try:
            await self._table._poller.deliver(start)
        except ConditionError as error:
            self._transaction._conflict = error
            raise
