"""The node, which opens all other handles."""

import json
from collections.abc import Callable
from typing import Any, Literal

from .. import _native, _session
from .._arguments import File, Several, at_least, named, not_empty, several
from .._exclusions import guard
from .._functions import Dispatcher, Function, Signature
from .._hints import ANY, A, K, Q, R, T, TypeForm
from .._predecessor import Predecessor
from .._shapes import codec
from .._tickets import Rules, validators
from ._calls import Caller, Handler
from ._locks import Lock, Locks
from ._machines import Machine
from ._maps import Map
from ._opening import collection, opened
from ._queues import Queue
from ._streams import Consumer, Producer
from ._topics import Topic, topic_settings
from ._waiting import IS_ASYNC, handler_loop, run


def _erasure(text: str) -> dict[str, list[str]]:
    # Only servers with a backup location add "backups", and only machines "histories".
    found = json.loads(text).items()
    return {key: places for key, places in found if places or key in ("pending", "set_aside")}


class Network:
    """A node in the network with this name. It runs until it is closed or the interpreter exits.

    By default, the node admits only this user's processes on this machine. With `network_key`, or
    a `network_key_file` from `mosaik key create`, it admits the key's holders on any machine. The
    file is reloaded when it changes. `open` admits everybody, unless there is a key or a rule.
    Without these three, the node reads `MOSAIK_NETWORK_KEY`, `MOSAIK_NETWORK_KEY_FILE` and
    `MOSAIK_OPEN`, even if `from_env` is false.

    `preset` says how far the node looks for peers. The default is "internet" with a key or `open`,
    "lan" with `credentials` or `require_ticket`, and otherwise "local". `peers` adds addresses.

    With the role "client", `mosaik server` creates and keeps the node's collections. `data_dir`
    stores the identity, and the collections that are opened with `keep`. Unless `from_env` is
    false, the `MOSAIK_*` variables supply the defaults. All times are in seconds.

    With `cluster`, an id that `mosaik ls` prints, the node uses no other cluster's servers.

    `credentials` is a file from `mosaik credentials issue`, which is reloaded when it changes, and
    implies the role "client". The peers of a stream or function then need a grant for it, unless
    `require_service` or a ticket rule says who they are.
    """

    def __init__(
        self,
        name: str,
        *,
        network_key: str | None = None,
        network_key_file: File | None = None,
        open: bool = False,
        preset: Literal["local", "lan", "internet", "isolated"] | None = None,
        role: Literal["client"] | None = None,
        cluster: str | None = None,
        credentials: File | None = None,
        peers: Several[str] = (),
        relays: Several[str] = (),
        port: int | None = None,
        location: str | None = None,
        node_name: str | None = None,
        data_dir: File | None = None,
        identity_file: File | None = None,
        ticket_file: Several[File] = (),
        require_ticket: Rules = (),
        require_keeper_ticket: Rules = (),
        keeper_ids: Several[str] = (),
        allow_inspection: Rules = (),
        from_env: bool = True,
    ) -> None:
        settings: dict[str, object] = {
            "network_key": network_key,
            "network_key_file": network_key_file,
            "open": open,
            "preset": preset,
            "role": role,
            "cluster": cluster,
            "credentials": credentials,
            "peers": several(peers),
            "relays": several(relays),
            "port": port,
            "location": location,
            "node_name": node_name or _session.program_name(),
            "data_dir": data_dir,
            "identity_file": identity_file,
            "ticket_file": several(ticket_file),
            "require_ticket": validators(require_ticket),
            "require_keeper_ticket": validators(require_keeper_ticket),
            "keeper_ids": several(keeper_ids),
            "allow_inspection": validators(allow_inspection),
            "from_env": from_env,
        }
        self._session = _session.Session(named(name), settings)
        self._node = self._session.node
        self.name = name
        self.id = self._node.id()
        """This node's public key, to which its tickets are issued."""

    def producer(
        self,
        name: str,
        item: TypeForm[T] = ANY,
        *,
        lossless: bool = True,
        min_consumers: int = 1,
        history: int = 0,
        buffer: int | None = None,
        require_ticket: Rules = (),
        require_service: Several[str] = (),
    ) -> Producer[T]:
        """Opens this node's producer of a stream, which buffers 1,024 items by default.

        The slowest consumer sets the pace, or is disconnected if `lossless` is false. The last
        `history` items are kept for later consumers.
        """
        at_least(0, min_consumers=min_consumers, history=history)
        at_least(1, buffer=buffer)
        settings: dict[str, object] = {
            "name": named(name),
            "lossless": lossless,
            "min_consumers": min_consumers,
            "history": history,
            "buffer": buffer,
            "services": self._node.services(several(require_service)),
            "require_ticket": validators(require_ticket),
        }
        producer: Producer[T] = Producer(
            _native.Producer(self._node, codec(item), IS_ASYNC, settings)
        )
        self._session.producers.add(producer)
        return producer

    def consumer(
        self,
        name: str,
        item: TypeForm[T] = ANY,
        *,
        where: str | None = None,
        history: int = 0,
        share: str | None = None,
        until_end: bool = False,
        allow_gaps: bool = False,
        require_ticket: Rules = (),
        require_service: Several[str] = (),
    ) -> Consumer[T]:
        """Subscribes to the producers of a stream on other nodes.

        `where` selects items, as in "level > 2", and consumers with the same `share` divide them.
        With `until_end`, the consumer ends when its producers have. Lost items raise `GapError`,
        or are only logged with `allow_gaps`.
        """
        at_least(0, history=history)
        items = codec(item)
        settings: dict[str, object] = {
            "name": named(name),
            "where": where,
            "history": history,
            "share": share,
            "until_end": until_end,
            "services": self._node.services(several(require_service)),
            "require_ticket": validators(require_ticket),
        }
        return Consumer(
            _native.Consumer(self._node, items, IS_ASYNC, settings), name, items, allow_gaps
        )

    def caller(
        self,
        name: str,
        request: TypeForm[T] = ANY,
        response: TypeForm[R] = ANY,
        *,
        error: object = Any,
        timeout: float = 30,
        idempotent: bool = False,
        prefer: Literal["least_loaded", "nearest"] = "least_loaded",
        require_ticket: Rules = (),
        require_caller_ticket: Rules = (),
        require_handler_ticket: Rules = (),
        require_service: Several[str] = (),
    ) -> Caller[T, R]:
        """Opens a caller. An `idempotent` call goes to another handler even if it may have run.

        `prefer` chooses among handlers: the one with the fewest running calls, or the nearest.
        """
        signature = Signature(
            name,
            request,
            response,
            error,
            require_ticket,
            require_caller_ticket,
            require_handler_ticket,
            services=self._node.services(several(require_service)),
        )
        return Caller(_native.Caller(self._node, signature, idempotent, prefer), signature, timeout)

    def serve(
        self,
        name: str,
        function: Callable[..., Any],
        *,
        error: object = Any,
        concurrency: int = 64,
        require_ticket: Rules = (),
        require_caller_ticket: Rules = (),
        require_handler_ticket: Rules = (),
        require_service: Several[str] = (),
    ) -> Handler:
        """Serves a function of one argument or none, whose hints give the types.

        Coroutines run as tasks and other functions in threads, up to `concurrency` at a time. A
        generator answers with a stream. `error` is the type of an `ApplicationError`'s value.
        """
        at_least(1, concurrency=concurrency)
        _session.check_threads()
        code = Function(function)
        signature = Signature(
            name,
            code.request,
            code.response,
            error,
            require_ticket,
            require_caller_ticket,
            require_handler_ticket,
            services=self._node.services(several(require_service)),
        )
        handle = _native.Handler(self._node, signature, code.is_streaming, concurrency)
        Dispatcher(handle, signature, code, concurrency).start(handler_loop())
        return Handler(handle, self._session)

    def machine(
        self,
        name: str,
        command: TypeForm[T] = ANY,
        outcome: TypeForm[R] = ANY,
        query: TypeForm[Q] = ANY,
        answer: TypeForm[A] = ANY,
        *,
        timeout: float = 30,
        require_ticket: Rules = (),
    ) -> Machine[T, R, Q, A]:
        """Refers to a Rust program's machine. Its operations wait up to `timeout` for a member.

        With `require_ticket`, only members that have such a ticket are used.
        """
        codecs = [codec(hint) for hint in (command, outcome, query, answer)]
        rules = validators(require_ticket)
        return Machine(_native.Machine(self._node, named(name), codecs, timeout, rules), codecs)

    def topic(
        self,
        name: str,
        item: TypeForm[T] = ANY,
        *,
        max_bytes: int | None = None,
        max_age: float | None = None,
        drop_oldest: bool | None = None,
        timeout: float = 30,
        require_ticket: Rules = (),
        require_publisher_ticket: Rules = (),
        require_reader_ticket: Rules = (),
        require_worker_ticket: Rules = (),
    ) -> Topic[T]:
        """Refers to a topic. Its operations wait up to `timeout` for a server.

        The first program that states a limit sets it. With `drop_oldest`, the limits also remove
        items that a consumer group has not finished, or that wait for a first group.
        """
        settings = topic_settings(
            named(name),
            (max_bytes, max_age, drop_oldest),
            timeout,
            (
                require_ticket,
                require_publisher_ticket,
                require_reader_ticket,
                require_worker_ticket,
            ),
        )
        items = codec(item)
        return Topic(_native.Topic(self._node, items, settings), items)

    async def topics(self) -> list[dict[str, Any]]:
        """Returns the `status` of each topic that this node may use."""
        return list(json.loads(await run(_native.list_topics(self._node))))

    async def map(
        self,
        name: str,
        key: TypeForm[K] = ANY,
        value: TypeForm[T] = ANY,
        *,
        version: int | None = None,
        migrating_from: Predecessor | None = None,
        keep: bool = False,
        secret: str | None = None,
        require_ticket: Rules = (),
        require_writer_ticket: Rules = (),
        timeout: float = 30,
    ) -> Map[K, T]:
        """Opens a map, and waits up to `timeout` until a node serves it.

        Types that are left out are those of the existing map. With `keep`, this node holds a
        replica and serves it, so that no server is needed.

        With a `version`, only that one is opened; without, the current one. `migrating_from` fills
        the map from its predecessor, once, and makes that one's version the default. A migration
        that is under way may exceed `timeout`.
        """
        keys, values = codec(key, is_key=True), codec(value)
        settings = collection(
            name, version, keep, secret, require_ticket, require_writer_ticket, timeout
        )
        handle, form = await opened(
            _native.Map.open, self._node, keys, values, settings, migrating_from
        )
        return Map(handle, [keys, *keys.nested][form], values, guard(value))

    async def queue(
        self,
        name: str,
        job: TypeForm[T] = ANY,
        *,
        key: TypeForm[K] = ANY,
        version: int | None = None,
        migrating_from: Predecessor | None = None,
        keep: bool = False,
        secret: str | None = None,
        require_ticket: Rules = (),
        require_writer_ticket: Rules = (),
        timeout: float = 30,
    ) -> Queue[T, K]:
        """Opens a queue. The settings are those of `map`."""
        keys, values = codec(key, is_key=True), codec(job)
        settings = collection(
            name, version, keep, secret, require_ticket, require_writer_ticket, timeout
        )
        handle, form = await opened(
            _native.Queue.open, self._node, keys, values, settings, migrating_from, is_queue=True
        )
        return Queue(handle, [keys, *keys.nested][form], values)

    async def lock(
        self,
        name: str,
        *,
        lease: float = 10,
        version: int | None = None,
        keep: bool = False,
        min_voters: int | None = None,
        secret: str | None = None,
        require_ticket: Rules = (),
        require_writer_ticket: Rules = (),
        timeout: float = 30,
    ) -> Lock:
        """Opens a lock without acquiring it. A dead holder loses it after `lease`. See `map`.

        Without servers, a network that reaches other machines needs `keep`, a `data_dir` and
        `min_voters`: more than half of all voters on each of them, or 1 on the only founder.
        """
        at_least(1, lease=lease)
        settings = collection(
            name, version, keep, secret, require_ticket, require_writer_ticket, timeout, min_voters
        )
        return Lock(await run(_native.Lock.open(self._node, False, lease, settings)), self._session)

    async def locks(
        self,
        name: str,
        *,
        lease: float = 10,
        version: int | None = None,
        keep: bool = False,
        min_voters: int | None = None,
        secret: str | None = None,
        require_ticket: Rules = (),
        require_writer_ticket: Rules = (),
        timeout: float = 30,
    ) -> Locks:
        """Opens a collection of named locks. The settings are those of `lock`."""
        at_least(1, lease=lease)
        settings = collection(
            name, version, keep, secret, require_ticket, require_writer_ticket, timeout, min_voters
        )
        return Locks(await run(_native.Lock.open(self._node, True, lease, settings)), self._session)

    async def objects(
        self,
        name: str | None = None,
        *,
        kind: str | None = None,
        secret: str | None = None,
        timeout: float = 30,
    ) -> list[dict[str, Any]]:
        """Lists the servers' topics and collections, or those of a `name`, as `mosaik ls` does."""
        not_empty(name=name, kind=kind, secret=secret)
        cluster = _native.Cluster(self._node, secret, timeout)
        return list(json.loads(await run(cluster.objects(name, kind))))

    async def drop(
        self,
        name: str,
        *,
        kind: str | None = None,
        id: str | None = None,
        secret: str | None = None,
        timeout: float = 30,
    ) -> dict[str, list[str]]:
        """Removes a name with all of its data from the servers, for good.

        `kind` and `id` choose among the name's `objects`. The result is that of `purge`.
        """
        not_empty(kind=kind, id=id and id.strip(), secret=secret)
        cluster = _native.Cluster(self._node, secret, timeout)
        return _erasure(await run(cluster.remove(named(name), kind, id)))

    async def purge(self, *, timeout: float = 30) -> dict[str, list[str]]:
        """Erases deleted, overwritten and expired values from the servers' files.

        Returns where they may remain: on "pending" servers, and in copies that are "set_aside".
        If the servers have a backup location, the result also has their "backups".
        If they have machines, it has their names as "histories", which a purge does not erase.
        """
        return _erasure(await run(_native.Cluster(self._node, None, timeout).purge()))

    def add_ticket(self, token: str) -> None:
        """Presents a JSON Web Token to all peers. To renew one, add the new one first."""
        self._node.add_ticket(token)

    def remove_ticket(self, token: str) -> None:
        """Stops presenting a token."""
        self._node.remove_ticket(token)

    def peers(self) -> list[str]:
        """Returns the ids of the other nodes that this node knows of."""
        return self._node.peers()

    def inspect(self) -> dict[str, Any]:
        """Returns this node's report, whose "problems" are those that `mosaik inspect` shows."""
        return dict(json.loads(self._node.inspect()))

    async def inspect_peer(self, peer: str, timeout: float = 5) -> dict[str, Any]:
        """Returns the report of a node on this machine, or of one that allows inspection."""
        return dict(json.loads(await run(self._node.inspect_peer(peer), timeout)))

    async def wait_closed(self) -> None:
        """Waits until the node is closed, as a program that only serves functions does."""
        await run(self._node.closed())

    async def close(self) -> None:
        """Finishes running calls, hands back jobs and locks, delivers sent items, and leaves."""
        try:
            for stopped in self._session.stop_handlers():
                await run(stopped)
        finally:
            self._node.close()
        await self.wait_closed()
        _session.running.discard(self._session)

    async def __aenter__(self) -> "Network":
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if _session.is_forked():
            return
        if _session.is_failure(error):
            self._session.abort_streams()
        await self.close()

    def __repr__(self) -> str:
        return f"<Network {self.name!r}, node {self.id[:10]}>"
