# SPDX-License-Identifier: Apache-2.0
"""The embedded log, options and errors."""

import pyralog
import pytest
from pyralog import Record
from pyralog._native import ffi


def values(records):
    return [record.value for record in records]


def test_records_survive_reopening(tmp_path):
    headers = (("trace", b"7f"), ("empty", b""), ("null", None))
    with pyralog.Store(tmp_path / "store") as store:
        log = store.log("events", 3)
        receipt = log.append("é", key=b"\0k", headers=headers, timestamp_ms=17)
        assert (receipt.offset, receipt.offset_end, receipt.replicas_durable) == (0, 1, 1)
        log.append_batch([Record(None, b""), b"", bytearray(b"x")])
    with pyralog.Store(tmp_path / "store", must_exist=True) as store:
        first, *rest = store.log("events", 3)
    assert first == Record("é".encode(), b"\0k", headers, 17, offset=0, partition=3, topic="events")
    assert [(record.key, record.value) for record in rest] == [(b"", None), (None, b""), (None, b"x")]


def test_reader_continues_after_the_end(store):
    log = store.log("events", sync="batch", compression="lz4", compaction={"min_cleanable_dirty_ratio": 0.2})
    log.append("old")
    log.sync()
    reader = log.read(pyralog.END, timeout=0.01)
    assert values(reader) == []
    log.append("new")
    log.sync()
    assert values(reader) == [b"new"]


def test_conditional_append_and_deletion(store):
    log = store.log("events")
    log.append_batch("abc", expected_end=0)
    with pytest.raises(pyralog.ConditionError):
        log.append_batch(["d"], expected_end=2)
    log.delete_before(1)
    assert log.offsets == range(1, 3)
    assert values(log) == [b"b", b"c"]
    with pytest.raises(pyralog.OutOfRangeError):
        log.read(0)


def test_errors_have_the_code_and_message_of_the_library(store):
    log = store.log("events")
    with pytest.raises(pyralog.LockedError, match="events") as raised:
        store.log("events")
    assert raised.value.code == "PYR_ERR_LOCKED"
    with pytest.raises(pyralog.InvalidError):
        log.append_batch([])
    assert {kind.code for kind in pyralog.Error.__subclasses__()} <= set(ffi.typeof("enum pyr_err").relements)


@pytest.mark.parametrize(
    "options, error, text",
    [
        ({"sink": "os"}, TypeError, "unknown option 'sink'"),
        ({"sync": "never"}, ValueError, "allowed: always, batch, os"),
        ({"memory_bytes_max": "1GiB"}, TypeError, "uint64_t"),
        ({"memory_bytes_max": -1}, OverflowError, None),
        ({"index_count": 1}, TypeError, "unknown option"),
        ({"indexes": 1}, TypeError, "cannot be set"),
    ],
)
def test_invalid_options(store, options, error, text):
    with pytest.raises(error, match=text):
        store.table("users", **options)


def test_invalid_arguments(store):
    with pytest.raises(ValueError, match="NUL"):
        store.log("a\0b")
    with pytest.raises(TypeError):
        store.log("events").append(5)
