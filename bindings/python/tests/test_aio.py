# SPDX-License-Identifier: Apache-2.0
"""The producer, consumer and watch for asyncio."""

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
    async with await aio.Watch.open(table, "lease") as watch:
        change = asyncio.ensure_future(anext(watch))
        await asyncio.sleep(0.01)
        table["other"] = "unwatched"
        table.put("lease", "held", ttl=0.2)
        assert (await change).value == b"held"
        assert (await anext(watch)).value is None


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
            producer, consumer = aio.Producer(client, name), aio.Consumer(client)
            consumer.subscribe(name, group=name)
            await producer.append("first")
            await consumer.poll()

            cluster.pause(1)
            cleanup.callback(cluster.resume, 1)  # Otherwise, closing the client would hang after a failure.
            unanswered = asyncio.create_task(producer.append("second"))
            await asyncio.sleep(0)
            loner = aio.Consumer(client)
            for wait in (
                functools.partial(loner.assign, name),
                functools.partial(loner.assign, f"no-{name}"),
                loner.aclose,
                consumer.commit,
                consumer.poll,
                producer.flush,
                consumer.aclose,
                producer.aclose,
            ):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(wait(), 0.05)
            assert producer.closed and consumer.closed
            with pytest.raises(pyralog.OutcomeUnknownError):
                await unanswered
            assert not [thread for thread in threading.enumerate() if thread.name.startswith("asyncio")]  # asyncio.run would wait for it.
