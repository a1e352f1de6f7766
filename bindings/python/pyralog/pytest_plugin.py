# SPDX-License-Identifier: Apache-2.0
"""The fixture that pytest offers once this package is installed."""

from collections.abc import Iterator

import pytest
from .testing import Node, temporary_node


@pytest.fixture
def pyralog_node() -> Iterator[Node]:
    """An empty Pyralog node for one test. Kafka clients connect to its `kafka_address`."""
    with temporary_node() as node:
        yield node
