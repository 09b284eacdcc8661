"""The fixtures that pytest loads from the package's entry point."""

from collections.abc import Iterator

import pytest

from . import blocking
from .testing import Server


@pytest.fixture
def mosaik_server() -> Iterator[Server]:
    """A temporary server on a network of its own. See `mosaik_net.testing.Server`."""
    with Server() as server:
        yield server


@pytest.fixture
def mosaik_network(mosaik_server: Server) -> blocking.Network:
    """A blocking client of `mosaik_server`."""
    return mosaik_server.blocking_network()
