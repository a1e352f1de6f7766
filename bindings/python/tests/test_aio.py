# SPDX-License-Identifier: Apache-2.0
"""The producer, consumer, table and watch for asyncio."""

import asyncio
import contextlib
import functools
import threading

import harness
import pyralog
import pytest
from pyralog import aio

SECONDS_MAX = 120


def in_loop(test):
    @functools.wraps(test)
    def run(*arguments, **fixtures):
        asyncio.run(asyncio.wait_for(test(*arguments, **fixtures), SECONDS_MAX))

    return run


@in_loop
async def test_concurrent_appends_keep_their_order_in_a_full_producer(client, name):
    client.create_topic(name, partitions=1)
    async with aio.Producer(client, name, batch_bytes=16 << 10, memory_bytes_max=128 << 10) as producer:
        receipts = await asyncio.gather(*(producer.append(bytes(1000)) for _ in range(1000)))
        assert [receipt.offset for receipt in receipts] == list(range(1000))
        for number in range(1000):
            await producer.send(str(number))
    async with aio.Consumer(client) as consumer:
        await consumer.assign(name, offset=1999)
        assert (await consumer.poll()).value == b"999"


@in_loop
async def test_missing_topic_is_raised(client, name):
    async with aio.Producer(client, name) as producer, aio.Consumer(client) as consumer:
        with pytest.raises(pyralog.NotFoundError):
            await producer.append("lost")
        consumer.subscribe(name, group=name)
        with pytest.raises(pyralog.NotFoundError):
            await consumer.poll()

        await asyncio.sleep(0.3)  # Another attempt of the producer fails meanwhile.
        client.create_topic(name)
        await producer.append("kept")


@in_loop
async def test_canceled_polls_lose_nothing_and_a_commit_runs_beside_a_poll(client, name):
    client.create_topic(name, partitions=1)
    async with aio.Producer(client, name) as producer, aio.Consumer(client) as consumer:
        consumer.subscribe(name, group=name, commit_ms=pyralog.OFF)
        writer = asyncio.gather(*(producer.append(str(number)) for number in range(300)))
        offsets = []
        while len(offsets) < 300:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.0001):
                    offsets.append((await consumer.poll()).offset)
        assert offsets == list(range(300))
        await writer

        waiting = asyncio.create_task(consumer.poll())
        await consumer.commit()
        await producer.append("uncommitted")
        assert (await waiting).offset == 300
    async with aio.Consumer(client) as successor:
        successor.subscribe(name, group=name)
        assert (await successor.poll()).offset == 300


@in_loop
async def test_commit_leaves_out_what_is_polled_while_it_runs(client, name):
    client.create_topic(name, partitions=1)
    client.producer(name).append_batch(["processed", "in progress"])
    async with aio.Consumer(client) as consumer:
        consumer.subscribe(name, group=name, commit_ms=pyralog.OFF)
        await consumer.poll()
        commit = asyncio.create_task(consumer.commit())
        await asyncio.sleep(0)
        await consumer.poll()
        await commit
    async with aio.Consumer(client) as successor:
        successor.subscribe(name, group=name)
        assert (await successor.poll()).value == b"in progress"


@pytest.mark.parametrize("is_served", [False, True])
@in_loop
async def test_watch_wakes_for_a_change_and_an_expiry(client, store, name, is_served):
    if is_served:
        client.create_table(name)
    table = client.table(name) if is_served else store.table(name)
    async with await aio.Watch.open(aio.Table(client, name) if is_served else table, "lease") as watch:
        change = asyncio.ensure_future(anext(watch))
        await asyncio.sleep(0.01)
        table["other"] = "unwatched"
        table.put("lease", "held", ttl=0.2)
        assert (await change).value == b"held"
        assert (await anext(watch)).value is None


@in_loop
async def test_table_serves_many_tasks(client, name):
    async def count(transaction):
        total = int(await transaction.get("{a}count") or 0) + 1
        assert len(await transaction.scan("{a}")) == (total > 1)
        transaction.put("{a}count", str(total))
        return total

    async with aio.Table(client, name) as table:
        with pytest.raises(pyralog.NotFoundError):
            await table.get("missing")
        client.create_table(name, partitions=2)
        keys = [b"%03d" % number for number in range(300)]
        await asyncio.gather(*(table.put(key, key) for key in keys))
        assert await asyncio.gather(*map(table.get, keys)) == keys
        assert [entry.key async for entry in table.scan()] == keys
        with pytest.raises(pyralog.ConditionError):
            await table.put(keys[0], "again", if_absent=True)
        assert [await table.delete(keys[0]), await table.delete(keys[0]), await table.get(keys[0])] == [True, False, None]
        assert sorted(await asyncio.gather(*(table.transact(count) for _ in range(5)))) == [1, 2, 3, 4, 5]


@in_loop
async def test_closing_the_client_ends_the_waits(address, name):
    client = pyralog.Client(address)
    client.create_topic(name)
    consumer = aio.Consumer(client)
    await consumer.assign(name)
    waiting = asyncio.create_task(consumer.poll())
    await asyncio.sleep(0.01)
    closer = threading.Thread(target=client.close)
    closer.start()
    with pytest.raises(pyralog.ClosedError):
        await waiting
    closer.join()


@in_loop
async def test_shutdown_keeps_its_deadline_while_the_node_is_frozen(name):
    """The client's timeout is so long that a call that waits for it hangs the test."""
    with harness.Cluster(1, with_proxy=False) as cluster:
        cluster.start()
        with pyralog.Client(str(cluster.nodes[1].client), timeout_ms=3_600_000) as client, contextlib.ExitStack() as cleanup:
            client.create_topic(name, partitions=1)
            client.create_table("table")
            table, impatient, blocking = aio.Table(client, "table"), aio.Table(client, "table", timeout_ms=500), client.table("table")
            await table.put("key", "first")
            producer, consumer = aio.Producer(client, name), aio.Consumer(client)
            consumer.subscribe(name, group=name)
            await producer.append("first")
            await consumer.poll()

            cluster.pause(1)
            cleanup.callback(cluster.resume, 1)  # Otherwise, closing the client would hang after a failure.
            unanswered = asyncio.create_task(producer.append("second"))
            unanswered_put = asyncio.create_task(table.put("key", "second"))
            await asyncio.sleep(0)
            loner = aio.Consumer(client)
            for wait in (
                functools.partial(loner.assign, name),
                functools.partial(loner.assign, f"no-{name}"),
                functools.partial(table.get, "key"),
                functools.partial(aio.Watch.open, table),
                consumer.commit,
                consumer.poll,
                producer.flush,
                consumer.aclose,
                producer.aclose,
            ):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(wait(), 0.05)
            await loner.aclose()
            assert producer.closed and consumer.closed
            with pytest.raises(pyralog.OutcomeUnknownError):
                await unanswered
            await table.aclose()
            with pytest.raises(pyralog.OutcomeUnknownError):
                await unanswered_put
            with pytest.raises(pyralog.UnreachableError):
                await impatient.get("key")
            threading.Timer(0.05, client.cancel).start()
            with pytest.raises(pyralog.CanceledError):
                blocking.get("key")
            assert not [thread for thread in threading.enumerate() if thread.name.startswith("asyncio")]  # asyncio.run would wait for it.
