# SPDX-License-Identifier: Apache-2.0
"""No order of closing, collecting and calling may reach a freed handle, or leave a store open."""

import copy
import gc
import itertools
import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pyralog
import pytest


def open_store(path):
    return pyralog.Store(path / "store", wal_file_bytes=1 << 16)


def wait_for_call(resource):
    deadline = time.monotonic() + 120
    while not resource._handle._calls:
        assert time.monotonic() < deadline, "the call did not start, or it failed at once"
        time.sleep(0.001)


@pytest.mark.parametrize("how", ["close", "collect"])
def test_any_order(tmp_path, how):
    for order in itertools.permutations(["store", "table", "scan"]):
        store = open_store(tmp_path)  # Raises LockedError if the previous round left it open.
        objects = {"store": store, "table": store.table("users")}
        del store
        objects["table"].write({"a": "1", "b": "2", "c": "3"})
        objects["scan"] = objects["table"].scan()
        for name in order:
            if how == "close":
                objects[name].close()
                with pytest.raises(pyralog.ClosedError):
                    next(objects["scan"])
            else:
                assert "scan" not in objects or next(objects["scan"])
                del objects[name]
    open_store(tmp_path).close()


def test_cycle_is_collected(tmp_path):
    store = open_store(tmp_path)
    store.reader = store.log("events").read()
    del store
    gc.collect()
    open_store(tmp_path).close()


def test_closing_the_client_closes_everything(client, name):
    client.create_table(name)
    producer, consumer, table = client.producer(name), client.consumer(), client.table(name)
    consumer.assign(name)
    watch = table.watch()
    with ThreadPoolExecutor() as pool:
        poll = pool.submit(consumer.poll)
        wait_for_call(consumer)
        client.close()
    for use in (poll.result, producer.flush, watch.__next__, lambda: table["a"], client.consumer):
        with pytest.raises(pyralog.ClosedError):
            use()


def test_close_while_threads_are_calling(tmp_path):
    store = open_store(tmp_path)
    log, table = store.log("events", sync="os"), store.table("users", sync="os")
    table["a"] = "1"
    uses = [
        lambda: log.append("x"),
        lambda: list(log.read(timeout=None)),
        lambda: table["a"],
        lambda: list(table.items()),
        lambda: table.add("count"),
    ]
    started = threading.Semaphore(0)

    def repeat(use):
        started.release()
        with pytest.raises(pyralog.ClosedError):
            while True:
                use()

    with ThreadPoolExecutor(len(uses)) as pool:
        futures = [pool.submit(repeat, use) for use in uses]
        for _ in uses:
            started.acquire()
        time.sleep(0.05)
        store.close()
        open_store(tmp_path).close()  # close() has waited until the store was really closed.
    for future in futures:
        future.result()


def test_waiting_releases_the_gil_and_excludes_other_threads(store, monkeypatch):
    monkeypatch.setattr("pyralog._handle.WAIT_STEP_S", 3600)  # The wait is one C call.
    log = store.log("events")
    reader = log.read(timeout=None)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(next, reader)
        wait_for_call(reader)
        time.sleep(0.05)
        with pytest.raises(pyralog.BusyError):
            next(reader)
        log.append("x")
        assert waiting.result().value == b"x"


def test_close_from_a_signal_handler_during_a_call(tmp_path):
    store = open_store(tmp_path)
    reader = store.log("events").read(timeout=None)
    previous = signal.signal(signal.SIGUSR1, lambda *_: store.close())
    with ThreadPoolExecutor() as pool, pytest.raises(pyralog.ClosedError):
        pool.submit(lambda: (wait_for_call(reader), os.kill(os.getpid(), signal.SIGUSR1)))
        next(reader)
    signal.signal(signal.SIGUSR1, previous)
    open_store(tmp_path).close()


def test_fork_and_exit_without_closing(tmp_path):
    program = """if True:
        import os, sys, pyralog
        log = pyralog.Store("store", wal_file_bytes=1 << 16).log("events", sync="batch", sync_interval_ms=60000)
        if os.fork() == 0:
            try:
                log.append("child")
            except pyralog.ForkedError:
                log.close()
                sys.exit(7)
        assert os.waitstatus_to_exitcode(os.wait()[1]) == 7
        log.append("buffered")"""
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True, timeout=120)
    assert [record.value for record in open_store(tmp_path).log("events")] == [b"buffered"]


def test_objects_cannot_be_copied(store):
    with pytest.raises(TypeError):
        copy.copy(store)
