# SPDX-License-Identifier: Apache-2.0
"""The throwaway node."""

import os
import subprocess
import sys

import harness
import pyralog
import pytest
import rdkafka
from pyralog.pytest_plugin import pyralog_node  # noqa: F401
from pyralog.testing import temporary_node


@pytest.fixture(autouse=True)
def environment(monkeypatch, tmp_path):
    monkeypatch.setenv("PYRALOG_PROGRAM", str(harness.program()))
    monkeypatch.setenv("TMPDIR", str(tmp_path))


def test_fixture_serves_both_protocols(pyralog_node):  # noqa: F811
    rdkafka.kcat(pyralog_node.kafka_address, "-P", "-t", "new", lines="hello\n")
    assert rdkafka.kcat(pyralog_node.kafka_address, "-C", "-t", "new", "-c1") == "hello\n"
    pyralog.Client(pyralog_node.client_address).close()


def test_nodes_leave_nothing_behind(tmp_path):
    with temporary_node({"kafka.auto_create_topics": False}) as one, temporary_node() as other:
        assert one.kafka_address != other.kafka_address and len(os.listdir(tmp_path)) == 2
    with pytest.raises(RuntimeError, match="did not start"), temporary_node({"no.such.key": 1}):
        pass
    assert os.listdir(tmp_path) == []


def test_node_ends_with_a_killed_owner(tmp_path):
    script = "import os, pyralog.testing\nwith pyralog.testing.temporary_node(): os.kill(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-c", script], check=False).returncode == -9
    harness.wait_for("the node removes its directory", lambda: not os.listdir(tmp_path))
