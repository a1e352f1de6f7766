# SPDX-License-Identifier: Apache-2.0
"""The ranges and errors of read_arrow. Debian has no pyarrow, so test/interop/arrow_readers.py checks the columns."""

import sys
from datetime import UTC, datetime
from types import SimpleNamespace

import pyralog
import pytest
from pyralog._native import ffi


def importer(release_index):
    """Return a stand-in for a class of pyarrow, which releases a C struct and returns its first word: for a batch, its length."""

    def take(address, *_):
        words = ffi.cast("uintptr_t *", address)
        first = words[0]
        ffi.cast("void (*)(void *)", words[release_index])(words)
        return first

    return SimpleNamespace(_import_from_c=take)


@pytest.fixture
def topic(client, name, monkeypatch):
    monkeypatch.setitem(sys.modules, "pyarrow", SimpleNamespace(Schema=importer(7), RecordBatch=importer(8)))
    client.create_topic(name, partitions=2)
    with client.producer(name) as producer:
        for partition in 0, 1:
            producer.append_batch([pyralog.Record(b"{}", timestamp_ms=1000 * second) for second in (5, 1, 7, 3, 9)], partition=partition)
    return name


def test_a_range_has_only_its_records(client, topic):
    source = client.read_arrow(topic, start={0: 1}, end=4, batch_rows=3)
    assert (source.start, source.end) == ({0: 1, 1: 0}, {0: 4, 1: 4})
    assert list(source) == list(source) == [3, 3, 1]
    assert sum(client.read_arrow(topic, start=datetime.fromtimestamp(3, UTC), end=datetime.fromtimestamp(7, UTC))) == 4
    for start, end in (3, 2), (datetime.fromtimestamp(7, UTC), datetime.fromtimestamp(3, UTC)):
        with pytest.raises(pyralog.InvalidError, match="after its end"):
            client.read_arrow(topic, start=start, end=end)


def test_no_record_is_skipped_silently(client, topic):
    source, skipping = client.read_arrow(topic), client.read_arrow(topic, skip_deleted=True)
    client.delete_before(topic, 1, 2)
    with pytest.raises(pyralog.GapError, match="offsets 0 to 1 were deleted"):
        list(source)
    with pytest.warns(UserWarning, match="offsets 0 to 1 were deleted"):
        assert sum(skipping) == 8
    with client.producer(topic) as producer:
        producer.append(b"text", partition=0)
    with pytest.raises(pyralog.InvalidError, match="offset 5: cannot read the value"):
        list(client.read_arrow(topic))
    assert sum(client.read_arrow(topic, errors="keep")) == 9


def test_a_missing_pyarrow_is_explained(client, monkeypatch):
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    with pytest.raises(ModuleNotFoundError, match="pip install pyarrow"):
        client.read_arrow("orders")
