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


def test_delete_range(table):
    table.update({"a1": "", "a2": "", "b": "", "c": "", "d": ""})
    assert [table.delete_range("a"), table.delete_range("a"), table.delete_range(first="b1", end="d")] == [2, 0, 1]
    assert list(table) == [b"b", b"d"]
    table.clear()
    assert not table


def test_leases(table):
    with table.transaction() as txn:
        txn.put("lease", "ann", ttl=3600)
        assert txn.ttl("lease") == 3600
        with pytest.raises(KeyError):
            txn.ttl("other")
    table.transact(lambda txn: txn.put("lease", "bob", keep_ttl=True))
    table.put("lease", "eve", keep_ttl=True)
    assert 3000 < table.ttl("lease") <= 3600
    table["lease"] = "ann"
    assert table.ttl("lease") is None
    with pytest.raises(pyralog.InvalidError):
        table.put("lease", "ann", ttl=1, keep_ttl=True)
    for ttl in (9e15, float("inf"), float("nan")):
        with pytest.raises(pyralog.InvalidError):
            table.put("lease", "ann", ttl=ttl)
    watch = table.watch(version=table.put("lease", "ann", ttl=0.01))
    assert [next(watch).value, next(watch).value] == [b"ann", None]
    with pytest.raises(KeyError):
        table.ttl("lease")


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
    client.create_table(name, partitions=2, configs={"pyralog.table.indexes": "city:text"})
    table = client.table(name, level="quorum")
    table.update(ada='{"city":"London"}', kurt='{"city":"Brno"}')
    assert keys(table.scan("Lon", index="city")) == [b"ada"]
    with pytest.raises(pyralog.NotFoundError):
        list(table.scan(index="age"))


@pytest.mark.parametrize("is_served", [False, True])
def test_each_kind_of_index(store, client, name, is_served):
    indexes = [
        pyralog.Index("city", field="home.city"),
        pyralog.Index("age", "number"),
        pyralog.Index("digit", "bytes", offset=7, length=1),
    ]
    if is_served:
        client.create_table(name, indexes=indexes)
    table = client.table(name) if is_served else store.table(name, indexes=indexes)
    table.update(a='{"age":10,"home":{"city":"London"}}', b='{"age":9}', c='{"age":2}')
    assert table.indexes == indexes
    assert keys(table.scan("Lon", index="city")) == [b"a"]
    assert keys(table.scan(first="3", index="age")) == [b"b", b"a"]
    assert keys(table.scan(index="digit")) == [b"a", b"c", b"b"]
    for wrong in {"kind": "float"}, {"length": 4}, {"field": "a,b:text"}:
        with pytest.raises(pyralog.InvalidError):
            client.create_table(name, indexes=[pyralog.Index("wrong", **wrong)])


def test_transaction_commits_or_aborts(table):
    table.update(a="1", b="2")
    with table.transaction() as txn:
        txn["c"] = txn.pop("a")
        txn["b"] = ""
        txn.publish("moved")
        assert txn == {b"b": b"", b"c": b"1"} and "c" not in table
        assert keys(txn.scan(reverse=True, limit=1)) == [b"c"]
    with pytest.raises(pyralog.ClosedError):
        txn.commit()
    with pytest.raises(KeyError), table.transaction() as txn:
        txn["d"] = "lost"
        del txn["missing"]
    with table.transaction() as txn:
        txn["d"] = "lost"
        txn.abort()
    assert table == {b"b": b"", b"c": b"1"}
    event = next(change for change in table.watch(version=pyralog.FIRST, timeout=60) if change.key is None)
    assert event.value == b"moved"
    table.release_events(event.offset + 1)
    with pytest.raises(pyralog.ClosedError), table.transaction() as txn:
        txn["d"] = "lost"
        table.close()


def test_transact_retries_only_its_own_conflicts(table):
    table["a"] = "0"
    seen = []

    def copy(txn):
        seen.append(txn["a"])
        if len(seen) < 4:
            table["a"] = str(len(seen))
        txn["b"] = txn["a"]
        return len(seen)

    with pytest.raises(pyralog.ConditionError):
        table.transact(copy, attempts=2)
    assert len(seen) == 2 and "b" not in table
    assert table.transact(copy) == 4 and table["b"] == b"3"
    with pytest.raises(pyralog.ConditionError):
        table.transact(lambda _: (seen.append(None), table.put("a", "", if_absent=True)))
    assert len(seen) == 5


def test_failed_and_abandoned_transactions(store):
    table = store.table("users", is_ordered=False)
    with pytest.raises(pyralog.UnsupportedError):
        table.transaction().scan()
    for _ in range(300):  # A table allows 256 readers.
        table.transaction()["a"] = "lost"
    assert "a" not in table


def test_backup(store, client, name, tmp_path):
    table, log = store.table("users", compression="auto"), store.log("events")
    digits = str(7**4000).encode()  # Only zstd can compress these.
    table.update(a="1", b=digits)
    table.backup(tmp_path / "backup")
    del table["a"]
    log.append("x")
    for source in table, log:
        source.backup(tmp_path / "backup")
    table["c"] = "too late"
    with pyralog.Store(tmp_path / "backup") as restored:
        assert restored.table("users") == {b"b": digits}
        assert [record.value for record in restored.log("events")] == [b"x"]
    client.create_table(name)
    with pytest.raises(pyralog.UnsupportedError, match="pyralog backup"):
        client.table(name).backup(tmp_path / "backup")


def test_a_store_remembers_its_tables_and_can_be_read_while_in_use(tmp_path):
    with pyralog.Store(tmp_path) as store:
        with store.table("people", indexes=[pyralog.Index("city")]) as people:
            people["ada"] = '{"city": "London"}'
        people = store.table("people")
        people["alan"] = '{"city": "Wilmslow"}'
        assert store.tables() == pyralog.list_tables(tmp_path) == ["people"]

        with pyralog.read_table(tmp_path, "people") as copy:
            assert [entry.key for entry in copy.scan("W", index="city")] == [b"alan"]
            with pytest.raises(pyralog.UnsupportedError):
                copy["grace"] = "{}"
        people.close()
        with pytest.raises(pyralog.InvalidError, match="replace_options"):
            store.table("people", indexes=[pyralog.Index("name")])
        with pytest.raises(pyralog.InvalidError, match="is a table"):
            store.log("people", retention_bytes=1)
        with store.table("people", replace_options=True) as people:
            assert people.indexes == []

        store.drop_table("people")
        with pytest.raises(pyralog.NotFoundError):
            store.table("people", must_exist=True)


def test_a_scan_returns_entries_of_any_size_across_pages(tmp_path):
    expected = {b"%04d" % number: b"v" * (400_000 if number % 300 == 7 else number % 5) for number in range(700)}
    with pyralog.Store(tmp_path) as store:
        table = store.table("sizes")
        first = table.write(expected).offset
        assert list(table.scan()) == [pyralog.Entry(key, value, first + int(key)) for key, value in expected.items()]
        assert all(table[key] == value for key, value in expected.items())
