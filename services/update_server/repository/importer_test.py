import asyncio
import time

import pytest

from release import testkit as release_testkit
from release.manifest import Policy
from release.repository import add, move, refresh, settings, withdraw
from release.testkit import DAY, bootable_files, make_keys, make_release
from services.lib import trust
from services.lib.release.version import parse_version
from services.update_server.context import Server
from services.update_server.errors import InvalidError
from services.update_server.model import OS_APP_ID, Application, Offer
from services.update_server.model.files import ServedFiles
from services.update_server.policy.catalog import Catalog
from services.update_server.repository import reader
from services.update_server.repository.importer import ReleaseImporter
from services.update_server.repository.location import Location
from services.update_server.store import catalog, groups, restore_history, schema
from services.update_server.store.database import Database
from services.update_server.testkit import now, publish, signed_repository


@pytest.mark.costly
def test_the_catalog_follows_the_repository(tmp_path):
    repository = signed_repository(tmp_path, "1.0.0")
    directory, later = repository.store.directory, 0

    async def run():
        nonlocal later
        db = await Database.open(tmp_path / "server.db")
        server = Server(db, lambda: time.time() + later)
        importer = ReleaseImporter(server, Location(str(directory)), None, tmp_path / "cache")

        async def refreshed(importer=importer):
            await importer.refresh()
            async with db.read() as conn:
                return await catalog.load(conn, OS_APP_ID)

        async with db.write() as conn:
            await restore_history.change(conn, pause_new_groups=True)
        await importer.start()
        async with db.read() as conn:
            assert (await groups.get(conn, OS_APP_ID, "alpha")).paused_at
            assert not (await restore_history.load(conn)).pause_new_groups
        assert (await refreshed()).head("alpha") == "1.0.0"
        async with db.write() as conn:
            await conn.execute(schema.groups.delete())
        timestamp = directory / "metadata/timestamp.json"
        stale = timestamp.read_bytes()

        publish(repository, "2.0.0", Policy(parse_version("1.0.0"), 10))
        assert (await refreshed()).offer("alpha", "2.0.0") == Offer(10, "1.0.0")
        async with db.read() as conn:
            assert not (await conn.execute(schema.groups.select())).all()

        current = timestamp.read_bytes()
        timestamp.write_bytes(stale)
        lagging = ReleaseImporter(server, Location(str(directory)), None, tmp_path / "replica")
        assert (await refreshed(lagging)).head("alpha") == "2.0.0"
        assert server.files == ServedFiles(
            frozenset({("alpha", "1.0.0")}), problem="the repository's copy is behind"
        )
        timestamp.write_bytes(b"damaged")
        assert (await refreshed()).head("alpha") == "2.0.0"
        assert (server.files.served, server.files.problem) == (
            set(),
            "the repository cannot be read",
        )
        assert "cannot read" in server.files.outage
        timestamp.write_bytes(current)

        withdraw(repository, parse_version("2.0.0"), "it eats disks", now())
        known = await refreshed()
        assert known.head("alpha") == "1.0.0"
        assert known.refusal("alpha", "2.0.0").text.endswith("it eats disks")

        later = 3 * 86400
        assert "expired" in (await refreshed()).application.problem
        refresh(repository, now() + 3 * DAY)
        assert (await refreshed()).application.problem == ""

        move.retire(repository.store, tmp_path / "elsewhere")
        await importer.catch_up()
        assert server.files.moved and "has moved" in server.files.problem
        await db.close()

    asyncio.run(run())


def test_a_pinned_root_rejects_another_repository(tmp_path):
    directory = signed_repository(tmp_path).store.directory
    root = make_keys(tmp_path / "other", now()).path / "1.root.json"
    with pytest.raises(trust.TrustError):
        reader.read(Location(str(directory)), root, tmp_path / "cache", time.time())


def test_notes_are_read_and_a_release_without_its_files_is_not_served(tmp_path):
    repository = signed_repository(tmp_path, "1.0.0")
    version = parse_version("2.0.0")
    files = bootable_files(version) | {"notes.md": b"Fixes a leak."}
    add(
        repository,
        make_release(tmp_path, version, repository.keys, files),
        "alpha",
        Policy(),
        now(),
    )
    next(repository.store.directory.glob("targets/alpha/1.0.0/*.efi")).unlink()
    location = Location(str(repository.store.directory))
    contents = reader.read(location, None, tmp_path / "cache", time.time())
    assert (contents.served, contents.missing) == ({("alpha", "2.0.0")}, {("alpha", "1.0.0")})
    assert contents.packages["2.0.0"].release_notes == "Fixes a leak."


def test_a_site_without_a_network_accepts_metadata_up_to_an_age(tmp_path):
    place, later = (
        str(signed_repository(tmp_path, "1.0.0").store.directory),
        time.time() + 9 * 86400,
    )
    assert reader.read(Location(place, 10 * 86400), None, tmp_path / "cache", later).served
    with pytest.raises(trust.ExpiredError) as raised:
        reader.read(Location(place, 8 * 86400), None, tmp_path / "cache", later)
    assert "--max-metadata-age" in raised.value.hint


def test_files_are_checked_for_each_flavor(tmp_path, monkeypatch):
    repository, version = signed_repository(tmp_path), parse_version("1.0.0")
    files = bootable_files(version)
    for end, kind in ((".root.erofs", "metal-slot"), (".efi", "metal-uki")):
        monkeypatch.setitem(release_testkit._OPTIONAL_KINDS, f"strake-metal{end}", kind)
        files[f"strake-metal{end}"] = files[f"strake{end}"]
    add(
        repository,
        make_release(tmp_path, version, repository.keys, files),
        "alpha",
        Policy(),
        now(),
    )
    directory = repository.store.directory
    next(directory.glob("targets/alpha/1.0.0/*-metal.root.erofs")).unlink()
    contents = reader.read(Location(str(directory)), None, tmp_path / "cache", time.time())
    assert contents.served == {("alpha", "1.0.0", "default")}


def test_a_pruned_release_cannot_be_chosen(tmp_path):
    repository = signed_repository(tmp_path, "1.0.0", "2.0.0", "3.0.0")
    settings.change(repository.store, lambda _: settings.Settings(keep_releases=2))
    refresh(repository, now())
    location = Location(str(repository.store.directory))
    contents = reader.read(location, None, tmp_path / "cache", time.time())
    known = Catalog(Application(OS_APP_ID, signed=True), contents.packages, {})
    known.require("alpha", "2.0.0")
    with pytest.raises(InvalidError, match="1.0.0 was pruned"):
        known.require("alpha", "1.0.0")
