# SPDX-License-Identifier: Apache-2.0
"""Producers and consumers, and the examples of the README."""

import contextlib
import re
import subprocess
import sys
from pathlib import Path

import pyralog
import pytest
import setting_rows

SECONDS_MAX = 120


def test_profile(address, name, tmp_path):
    profile = tmp_path / "client.json"
    profile.write_text(f'{{"servers": "{address}"}}')
    with pyralog.Client(profile=profile) as client:
        client.create_topic(name)
    with pytest.raises(pyralog.InvalidError, match="a user and a password"):
        pyralog.Client(profile=profile, user="alice")


@pytest.mark.parametrize("row", setting_rows.ROWS, ids=lambda row: row.name)
def test_topic_setting(client, name, row, recwarn):
    """This also checks the C functions that the methods call."""
    client.create_topic(name, configs={row.name: row.value})
    settings = client.topic_settings(name)
    values = {key: setting.value for key, setting in settings.items()}
    assert settings[row.name] == pyralog.Setting(row.value, True, setting_rows.applies(row, values))
    assert any("no effect" in str(warning.message) for warning in recwarn) != row.has_effect
    client.configure_topic(name, {row.name: None})
    assert not client.topic_settings(name)[row.name].is_set
    client.configure_topic(name, {row.name: row.value})
    assert client.topic_settings(name)[row.name].value == row.value
    client.delete_topic(name)


def test_consumer_and_watch_notice_a_recreated_topic(client, name):
    def fill(count):
        client.create_table(name, partitions=1)
        with client.table(name) as table:
            for number in range(count):
                table[str(number)] = str(count)

    fill(3)
    consumer, watch = client.consumer(), client.table(name).watch(timeout=SECONDS_MAX)
    consumer.subscribe(name, group=name)
    assert [consumer.poll(SECONDS_MAX).value for _ in range(3)] == [b"3"] * 3
    client.delete_topic(name)
    fill(5)

    with pytest.raises(pyralog.GapError):
        for _ in range(100):
            with contextlib.suppress(pyralog.NotFoundError):
                assert consumer.poll(SECONDS_MAX) is None
    assert [consumer.poll(SECONDS_MAX).offset for _ in range(5)] == list(range(5))
    for _ in range(10):
        with pytest.raises(pyralog.ClosedError):
            next(watch)


def test_produce_and_consume(client, name):
    client.create_topic(name, partitions=2)
    with client.producer(name, linger_ms=60_000) as producer:
        receipt = producer.append("first", key="k", headers=[("h", b"v")], timestamp_ms=17, partition=1)
        assert (receipt.partition, receipt.offset, receipt.replicas_durable) == (1, 0, 1)
        with pytest.raises(pyralog.ConditionError):
            producer.append_batch(["late"], partition=1, expected_end=0)
        for number in range(500):
            producer.send(str(number), partition=0)
    consumer = client.consumer()
    consumer.assign(name)
    records = sorted((consumer.poll(SECONDS_MAX) for _ in range(501)), key=lambda record: record.partition)
    assert [int(record.value) for record in records[:500]] == list(range(500))
    assert records[500] == pyralog.Record(b"first", b"k", (("h", b"v"),), 17, 0, 1, name)
    assert consumer.poll(0.01) is None


def test_topic_errors(client, name):
    client.create_topic(name)
    client.create_topic(name, exist_ok=True)
    with pytest.raises(pyralog.ExistsError):
        client.create_topic(name)
    client.delete_topic(name)
    with pytest.raises(pyralog.NotFoundError, match=f"no-{name}"):
        client.producer(f"no-{name}")


def test_closing_the_client_reports_a_failed_send(client, name):
    client.create_topic(name, configs={"cleanup.policy": "compact"})
    producer = client.producer(name)
    producer.send("a compacted topic refuses a record without a key")
    with pytest.raises(pyralog.InvalidError):
        client.close()
    assert client.closed and producer.closed


def test_commit_covers_only_the_returned_records(client, name):
    client.create_topic(name)
    client.producer(name).append_batch("abc")
    for expected in (b"a", b"b"):
        with client.consumer() as consumer:
            consumer.subscribe(name, group=name, commit_ms=pyralog.OFF)
            assert consumer.poll(SECONDS_MAX).value == expected
            consumer.commit()
            assert consumer.poll(SECONDS_MAX)  # This one is not committed, so the next member gets it again.


def test_closing_a_consumer_reports_a_failed_commit(client, name):
    client.create_topic(name)
    client.producer(name).append_batch("ab")
    consumer = client.consumer()
    consumer.subscribe(name, group=name)
    assert consumer.poll(SECONDS_MAX) and consumer.poll(SECONDS_MAX)
    client.cancel()
    with pytest.raises(pyralog.CanceledError, match="commit"):
        consumer.close()
    assert consumer.closed


def test_gap_is_reported(client, name):
    client.create_topic(name)
    client.producer(name).append_batch("abc")
    client.delete_before(name, 0, 2)
    consumer = client.consumer()
    consumer.assign(name, 0, 0)
    with pytest.raises(pyralog.GapError) as raised:
        consumer.poll(SECONDS_MAX)
    gap = raised.value
    assert (gap.topic, gap.partition, gap.offset, gap.offset_next, gap.is_lost) == (name, 0, 0, 2, False)
    assert consumer.poll(SECONDS_MAX).value == b"c"


def test_readme_examples_print_what_their_comments_say(address, tmp_path):
    examples = re.findall(r"^```python\n(.*?)^```", (Path(__file__).parents[1] / "README.md").read_text(), re.M | re.S)
    assert len(examples) == 4
    for example in examples:
        output = subprocess.check_output(
            [sys.executable, "-c", example.replace("127.0.0.1:9192", address)], cwd=tmp_path, text=True, timeout=SECONDS_MAX
        )
        assert output.splitlines() == re.findall(r"print\(.*  # (.*)", example)
