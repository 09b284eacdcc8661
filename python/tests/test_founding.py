"""Python founds nothing that may exist."""

import pytest

import mosaik_net as mosaik
from support import World


async def test_a_script_founds_no_copy_beside_a_stopped_service(world: World) -> None:
    async with world.node(data_dir="service") as service:
        await (await service.map("stock", str, int, keep=True)).insert("apple", 45)
    async with world.node() as script:
        with pytest.raises(mosaik.Error, match="service holds this name"):
            await script.map("stock", str, int, keep=True, timeout=2)


async def test_a_lock_takes_the_stated_number_of_voters(world: World) -> None:
    async with world.node() as network:
        for wrong in (0, 6, True):
            with pytest.raises(mosaik.InvalidValueError, match="min_voters"):
                await network.lock("billing", keep=True, min_voters=wrong)
        with pytest.raises(mosaik.Error, match="no node has served"):
            await network.locks("orders", keep=True, min_voters=2, timeout=4)
        lock = await network.lock("billing", keep=True, min_voters=1)
        await (await lock.acquire()).release()
        async with world.node() as other:
            await (await (await other.lock("billing")).acquire()).release()
            with pytest.raises(mosaik.Error, match="exists with min_voters=1"):
                await other.lock("billing", min_voters=2)
