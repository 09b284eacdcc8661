"""A network with a temporary server, for the tests of an application.

pytest finds the fixtures `mosaik_server` and `mosaik_network` by itself.
"""

from typing import Any

from . import Network, _logs, _native, _session, blocking

__all__ = ["Server"]


class Server:
    """A server in this process, on a network with a random name that stays on loopback.

    Closing it removes its data.
    """

    def __init__(self) -> None:
        _session.check_threads()
        _logs.start()
        self._handle = _native.TestServer.start().wait()
        self._nodes: list[Network | blocking.Network] = []
        self.name = self._handle.name
        """The network's name, with which other processes on this machine can join it."""

    @staticmethod
    def _settings(given: dict[str, Any]) -> dict[str, Any]:
        return {"preset": "local", "role": "client", "from_env": False, **given}

    def network(self, **settings: Any) -> Network:
        """Starts a client for asyncio, with the settings of `Network`."""
        self._nodes.append(node := Network(self.name, **self._settings(settings)))
        return node

    def blocking_network(self, **settings: Any) -> blocking.Network:
        """Starts a client for a program without an event loop."""
        self._nodes.append(node := blocking.Network(self.name, **self._settings(settings)))
        return node

    def close(self) -> None:
        """Closes the clients that are still open, and then the server."""
        try:
            for node in self._nodes:
                node._session.close()
        finally:
            self._handle.close().wait()

    def __enter__(self) -> "Server":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
