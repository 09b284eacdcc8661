"""What a type checker must infer from hints. mypy checks this file, and nothing runs it."""

from typing import Any

from typing_extensions import assert_type

import mosaik_net as mosaik


async def with_asyncio(net: mosaik.Network) -> None:
    assert_type(await net.consumer("s").recv(), Any)
    assert_type(await net.caller("f", str, list[mosaik.f32]).call("a"), list[float])
    prices = await net.map("m", str, mosaik.u64)
    assert_type(await prices.get("tea"), int | None)
    await prices.insert("tea", "free")  # type: ignore[arg-type]
    assert_type(await net.machine("m", str, int, None, float).execute("a"), int)
    async for job in net.topic("t", int | str).worker("g"):
        assert_type(job.value, int | str)


def blocking(net: mosaik.blocking.Network) -> None:
    net.producer("s", bytes).send("text")  # type: ignore[arg-type]
    with net.queue("q", float, key=str).worker().recv() as job:
        assert_type((job.key, job.value), tuple[str, float])
