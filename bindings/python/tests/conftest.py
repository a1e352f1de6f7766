# SPDX-License-Identifier: Apache-2.0
"""Fixtures. The tests use the installed package, and start the pyralog program of PYRALOG_BUILD."""

import sys
import uuid
from pathlib import Path

import pyralog
import pytest

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "test" / "harness"))
import harness


@pytest.fixture
def store(tmp_path):
    with pyralog.Store(tmp_path / "store", wal_file_bytes=1 << 20) as opened:
        yield opened


@pytest.fixture(scope="session")
def address():
    with harness.Cluster(1) as cluster:
        cluster.start()
        yield str(cluster.nodes[1].client)


@pytest.fixture
def client(address):
    with pyralog.Client(address, name="pytest", timeout_ms=120_000) as opened:
        yield opened


@pytest.fixture
def name():
    """A topic name that no other test uses."""
    return f"topic-{uuid.uuid4()}"
