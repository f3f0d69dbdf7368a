import asyncio

import pytest

from services.fleet.model import Unit
from services.fleet.registry import MemoryStore, StoreError, changes
from services.fleet.registry.feed import Feed, decode_unit
from services.lib.runtime import tasks


def test_a_feed_that_cannot_start_leaves_no_watch_behind():
    class Store(MemoryStore):
        async def read(self, prefix):
            if prefix == "holder/":
                raise StoreError("down")
            return await super().read(prefix)

    async def main():
        with pytest.raises(StoreError):
            await Feed(Store()).__aenter__()
        assert asyncio.all_tasks() == {asyncio.current_task()}

    tasks.run(main())


def _requirements(name, text):
    return decode_unit(name, changes.encode_unit(Unit(name, text))).requirements


def test_instances_with_one_volume_are_kept_apart_although_their_text_is_parsed_once():
    text = "[Service]\nExecStart=/usr/bin/podman run -v data:/data image\n"
    assert not _requirements("db.service", text).shares_volume
    assert _requirements("db@2.service", text).shares_volume


@pytest.mark.parametrize("section", ["X-Fleet", "x-fleet"])
def test_each_instance_gets_its_own_peer(section):
    text = f"[Service]\nExecStart=/bin/true\n[{section}]\nMachineOf=db@%i.service\n"
    assert _requirements("web@2.service", text).machine_of == ("db@2.service",)
