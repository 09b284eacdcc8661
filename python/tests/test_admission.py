"""Whom a node admits: its own user, the holders of a key, or everybody."""

import secrets
import socket
import tempfile
from pathlib import Path
from typing import Any

import pytest

import mosaik_net as mosaik
from support import TIMEOUT, World, eventually

KEY, OTHER_KEY = secrets.token_hex(32), secrets.token_hex(32)


def write(name: str, text: str, mode: int = 0o600) -> Path:
    file = Path(name)
    file.write_text(text)
    file.chmod(mode)
    return file


def is_refused(node: Any) -> bool:
    return any("network key" in it["detail"] for it in node.inspect()["problems"])


def test_a_key_admits_its_holders_from_every_source(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.tool("key create shop.key").finish()
    (key,) = (it for it in Path("shop.key").read_text().splitlines() if not it.startswith("#"))
    host = world.node(network_key_file="shop.key")
    host.serve("answer", lambda: 42)

    holders = [world.node(network_key=key), world.node(network_key_file=Path("shop.key"))]
    for variable, value in {
        "MOSAIK_NETWORK_KEY": key,
        "MOSAIK_NETWORK_KEY_FILE": "shop.key",
    }.items():
        with monkeypatch.context() as patch:
            patch.setenv(variable, value)
            holders.append(world.node())
    with monkeypatch.context() as patch:
        patch.setenv("MOSAIK_NETWORK_KEY", OTHER_KEY)
        holders.append(world.node(network_key=key))
    for holder in holders:
        assert holder.caller("answer", timeout=TIMEOUT).call() == 42

    for settings in ({}, {"open": True}, {"network_key": OTHER_KEY}):
        stranger = world.node(**settings)
        eventually(lambda node=stranger: is_refused(node))
        assert stranger.peers() == []
        assert stranger.id not in host.peers()
        assert key not in f"{host.inspect()}{stranger.inspect()}"
        # The strangers without a key are one user's, and would find each other.
        stranger.close()


def test_a_consumer_without_settings_says_why_it_is_alone(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    consumer = world.node().consumer("readings", float)
    eventually(lambda: "mosaik key create" in caplog.text)
    consumer.close()


def test_another_runtime_directory_needs_a_key_or_an_open_network(world: World) -> None:
    def meet(settings: dict[str, Any], expected: str) -> None:
        world.name, port = secrets.token_hex(8), free_port()
        world.node(port=port, **settings).serve("answer", lambda: 42)
        with tempfile.TemporaryDirectory() as runtime:
            script = f"""
                os.environ["MOSAIK_RUNTIME_DIR"] = {runtime!r}
                net = mosaik.blocking.Network(NAME, peers="127.0.0.1:{port}", **{settings!r})
                while not net.peers():
                    if any("network key" in it["detail"] for it in net.inspect()["problems"]):
                        print("refused")
                        sys.exit()
                    time.sleep(0.05)
                print(net.caller("answer").call())
            """
            assert world.script(script).finish() == [expected]

    meet({}, "refused")
    meet({"open": True}, "42")
    meet({"network_key": KEY}, "42")


def free_port() -> int:
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def test_unsafe_settings_are_refused_with_the_cause(world: World) -> None:
    # Below the test's own directory, no file is within other users' reach.
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as public,
        socket.create_server(("127.0.0.1", 0)) as listener,
    ):
        relay = f"http://127.0.0.1:{listener.getsockname()[1]}"
        Path(public).chmod(0o755)
        readable = write(f"{public}/readable", KEY, 0o644)
        for settings, cause in [
            ({"network_key": ""}, "empty"),
            ({"network_key": KEY[:31]}, "32"),
            ({"network_key": "${" + "NETWORK_KEY" * 3 + "}"}, "expand"),
            ({"network_key": KEY.encode()}, "invalid network_key"),
            ({"network_key_file": "absent"}, "absent"),
            ({"network_key_file": write("blank", "# no key\n")}, "blank"),
            ({"network_key_file": readable}, "chmod"),
            ({"identity_file": readable}, "chmod"),
            ({"open": "no"}, "invalid open"),
            ({"relays": relay}, "(?s)mosaik key create.*network_key_file="),
        ]:
            with pytest.raises(mosaik.InvalidValueError, match=cause) as refused:
                world.node(**settings)
            assert KEY[:31] not in str(refused.value)
        with pytest.raises(mosaik.InvalidValueError, match="chmod"):
            mosaik.issue_ticket(readable, world.node().id, expires_in=60)
