# SPDX-License-Identifier: Apache-2.0
"""Tables. The same tests run on an embedded and on a served table."""
import pyralog
import pytest


@pytest.fixture(params=["embedded", "served"])
def table(request, name):
    if request.param == "embedded":
        return request.getfixturevalue("store").table(name)
    client = request.getfixturevalue("client")
    client.create_table(name)
    return client.table(name)


def keys(entries):
    return [entry.key for entry in entries]


def test_mapping(table):
    assert not table
    table.update({"b": b"", b"a\0": "1"})
    assert table and len(table) == 2 and "b" in table and "c" not in table
    assert list(table.items()) == [(b"a\0", b"1"), (b"b", b"")]
    assert list(table.values()) == [b"1", b""]
    del table["b"]
    assert table == {b"a\0": b"1"}
    with pytest.raises(KeyError):
        table["b"]
    with pytest.raises(KeyError):
        del table["b"]
    with pytest.raises(TypeError):
        table["a\0"] = None
    with pytest.raises(TypeError):
        table[None] = b""


def test_conditions_and_counters(table):
    version = table.put("lock", "ann", if_absent=True, ttl=3600)
    assert table.entry("lock") == pyralog.Entry(b"lock", b"ann", version)
    with pytest.raises(pyralog.ConditionError):
        table.put("lock", "bob", if_absent=True)
    assert table.put("lock", "bob", if_version=version) > version
    with pytest.raises(pyralog.ConditionError):
        table.put("lock", "eve", if_version=version)
    assert [table.add("count"), table.add("count", -3)] == [1, -2]


def test_scan_and_watch(table):
    watch = table.watch("a", version=pyralog.FIRST)
    table.write({"a1": "x", "a2": "y", "b": "z"})
    assert keys(table.scan("a", reverse=True)) == [b"a2", b"a1"]
    assert keys(table.scan(first="a2", end="b")) == [b"a2"]
    assert keys(table.scan(limit=1)) == [b"a1"]
    table.write({"a1": None})
    changes = [next(watch) for _ in range(3)]
    assert [(change.key, change.value) for change in changes] == [(b"a1", b"x"), (b"a2", b"y"), (b"a1", None)]


def test_abandoned_scans_release_their_readers(store):
    table = store.table("users")
    table["a"] = "1"
    for _ in range(300):  # A table allows 256 readers.
        assert next(iter(table)) == b"a"


def test_index_of_a_served_table(client, name):
    client.create_table(name, partitions=2, table={"indexes": "city:text"})
    table = client.table(name, level="quorum")
    table.update(ada='{"city":"London"}', kurt='{"city":"Brno"}')
    assert keys(table.scan("Lon", index="city")) == [b"ada"]
    with pytest.raises(pyralog.NotFoundError):
        list(table.scan(index="age"))
