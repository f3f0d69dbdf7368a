"""Tests of the Cluster page's etcd client, against a real etcd."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from services.console.cluster import keys, members, settings, text
from services.console.cluster.permissions import Range, intersect
from services.console.cluster.session import Json, Session
from services.etcd.client import Client, ClientConfig, ConfigError, Put, Txn
from services.etcd.client.results import Permission, PermissionType
from services.etcd.client.testkit import cluster, python_env
from services.fleet.registry.store import PREFIX
from services.lib.machine.identity import Paths


class Page:
    def __init__(self) -> None:
        self.received: asyncio.Queue[Json] = asyncio.Queue()
        self.session = Session(self.received.put_nowait)

    async def ask(self, op: str, **arguments: object) -> Any:
        await self.session.handle(json.dumps({"id": 1, "op": op, **arguments}).encode())
        response = self.received.get_nowait()
        return response["error"]["message"] if "error" in response else response["result"]

    async def names(self, prefix: str) -> list[tuple[str, int | None]]:
        rows, start = [], ""
        while start is not None:
            page = await self.ask("list", key=prefix, start=start)
            rows, start = rows + page["entries"], page["next"]
        return [(row["key"], row.get("keys")) for row in rows]


@asynccontextmanager
async def connected(endpoint: str, **fields: str) -> AsyncIterator[tuple[Page, Client]]:
    page = Page()
    await page.ask("connect", endpoints=endpoint, **fields)
    try:
        async with Client(ClientConfig((endpoint,), timeout=60)) as etcd:
            yield page, etcd
    finally:
        await page.session.close()


@pytest.fixture(scope="module")
def endpoint(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with cluster(tmp_path_factory.mktemp("etcd")) as running:
        yield running.endpoints[0]


@given(st.binary() | st.text().map(str.encode))
def test_bytes_survive_the_text_form(data: bytes) -> None:
    assert text.show_key(data).isprintable()
    assert text.read_key(text.show_key(data)) == data
    assert text.read_value(*text.show_value(data)) == data


def test_ranges_are_cut_and_merged() -> None:
    permitted = [Range(b"b", b"d"), Range(b"c", b"e"), Range(b"x", b"\0"), Range(b"a", b"a\0")]
    assert intersect(Range.under(b""), permitted) == [(b"a", b"a\0"), (b"b", b"e"), (b"x", b"\0")]
    assert intersect(Range.under(b"y/"), permitted) == [(b"y/", b"y0")]
    assert intersect(Range.under(b"f"), permitted) == []


def test_folders_are_counted_and_paged(endpoint: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keys, "PAGE_SIZE", 2)
    monkeypatch.setattr(keys, "_BATCH", 3)
    sizes = {"a": 7, "b": 1, "c": 3, "z": 9}
    names = [f"l/{name}/{n}" for name, size in sizes.items() for n in range(size)]

    async def scenario() -> None:
        async with connected(endpoint) as (page, etcd):
            await etcd.kv.do(Txn().then(*map(Put, [*names, "l/", "l/a", "l/a0", b"l/d\xff\n"])))
            assert await page.names("l/") == [
                *(("l/", None), ("l/a", None), ("l/a/", 7), ("l/a0", None), ("l/b/", 1)),
                *(("l/c/", 3), (r"l/d\xff\x0a", None), ("l/z/", 9)),
            ]
            assert await page.names("l/z") == [("l/z/", 9)]
            assert ("l/", 24) in await page.names("")

    asyncio.run(scenario())


def test_edits_never_overwrite_newer_changes(endpoint: str) -> None:
    async def scenario() -> None:
        async with connected(endpoint) as (page, etcd):
            lease = (await etcd.leases.grant(600)).id
            await etcd.kv.put("e/k", b"a\r\n", lease=lease)
            seen = await page.ask("read", key="e/k")
            assert (seen["value"], seen["encoding"]) == ("YQ0K", "base64")
            edit = {"key": "e/k", "value": "né", "encoding": "text", "revision": seen["revision"]}
            assert "already exists" in await page.ask("write", **edit | {"revision": 0})
            assert "Base64" in await page.ask("write", **edit | {"encoding": "base64"})
            assert await page.ask("write", **edit) is None
            assert "nothing was saved" in await page.ask("write", **edit)
            folder = {"key": "e/", "folder": True, "revision": seen["revision"]}
            assert "nothing was deleted" in await page.ask("delete", **folder)
            assert "only a key" in await page.ask("delete", **folder | {"key": ""})
            (kv,) = (await etcd.kv.get("e/k")).kvs
            (entry,) = (await page.ask("list", key="e/", start=""))["entries"]
            assert (entry["preview"], entry["size"]) == ("né", 3)
            assert (kv.value, kv.lease) == ("né".encode(), lease)
            await page.ask("delete", **folder | {"revision": kv.mod_revision})
            assert await page.names("e/") == []

    asyncio.run(scenario())


def test_fleets_values_are_not_previewed(endpoint: str) -> None:
    async def scenario() -> None:
        async with connected(endpoint) as (page, etcd):
            await etcd.kv.put(f"{PREFIX}key", "secret")
            (entry,) = (await page.ask("list", key=PREFIX, start=""))["entries"]
            assert "secret" not in str(entry)
            assert (await page.ask("read", key=entry["key"]))["value"] == "secret"

    asyncio.run(scenario())


def test_a_user_sees_and_watches_only_what_is_permitted(tmp_path: Path) -> None:
    async def scenario(endpoint: str) -> None:
        async with connected(endpoint, user="ann", password="pw") as (page, etcd):
            await etcd.kv.do(Txn().then(*map(Put, ["/app/a", "/app/b", "/rw/x", "/secret/s"])))
            for user in ("root", "ann"):
                await etcd.auth.add_role(user)
                await etcd.auth.add_user(user, "pw")
                await etcd.auth.grant_role(user, user)
            for kind, name in ((PermissionType.READ, b"app"), (PermissionType.READWRITE, b"rw")):
                await etcd.auth.grant_permission(
                    "ann", Permission(kind, *Range.under(b"/%s/" % name))
                )
            await etcd.auth.enable()
            assert await page.names("/") == [("/app/", 2), ("/rw/", 1)]
            assert "permission denied" in await page.ask("list", key="/secret/", start="")
            new = {"value": "", "encoding": "text", "revision": 0}
            assert "permission denied" in await page.ask("write", key="/app/c", **new)
            listed = await page.ask("list", key="/", start="")
            await page.ask("write", key="/rw/y", **new)
            await page.ask("watch", key="/", revision=listed["revision"])
            report = await asyncio.wait_for(page.received.get(), 60)
            assert listed["partial"]
            assert [change["key"] for change in report["changes"]] == ["/rw/y"]

    with cluster(tmp_path, options={"bcrypt-cost": "4"}) as running:
        asyncio.run(scenario(running.endpoints[0]))


@pytest.mark.costly
def test_health_without_a_quorum(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(members, "_TIMEOUT_S", 60)

    async def scenario() -> None:
        async with connected(running.endpoints[0]) as (page, _):
            health = await page.ask("health")
            assert sorted(member["leader"] for member in health["members"]) == [False, True]
            assert (health["alarms"], list(health["quorum"])) == ([], ["latency"])
            running[1].stop()
            monkeypatch.setattr(members, "_TIMEOUT_S", 4)
            health = await page.ask("health")
            assert ["error" in member for member in health["members"]] == [False, True]
            assert "error" in health["quorum"]

    with cluster(tmp_path, 2) as running:
        asyncio.run(scenario())


def test_the_machine_certificate_stays_in_its_cluster(tmp_path: Path) -> None:
    (tmp_path / "cluster.json").touch()
    (tmp_path / "etcd-endpoints").write_text("https://192.0.2.1:2379,https://192.0.2.2:2379\n")
    with pytest.raises(ConfigError, match="only root"):
        settings.client_config({}, {}, Paths(tmp_path))
    (tmp_path / "machine.key").touch()
    own = settings.client_config({}, {}, Paths(tmp_path))
    assert own.tls and own.tls.key == tmp_path / "machine.key" and len(own.endpoints) == 2
    other = settings.client_config(
        {"endpoints": "192.0.2.9"}, {"ETCDCTL_USER": "a:b"}, Paths(tmp_path)
    )
    assert (other.tls, other.credentials) == (None, None)


def test_the_program_survives_bad_requests() -> None:
    done = subprocess.run(
        [sys.executable, "-m", "services.console.cluster"],
        input=b'nonsense\n[]\n{"id": 7, "op": "health"}\n',
        env=python_env(),
        capture_output=True,
        check=True,
    )
    responses = [json.loads(line) for line in done.stdout.splitlines()]
    assert [(each["id"], "error" in each) for each in responses] == [(None, True)] * 2 + [(7, True)]


def test_no_task_outlives_the_session(endpoint: str) -> None:
    async def scenario() -> None:
        async with connected(endpoint) as (page, etcd):
            listed = await page.ask("list", key="/owned/", start="")
            for _ in range(2):
                await page.ask("watch", key="/owned/", revision=listed["revision"])
            await etcd.kv.put("/owned/key", "")
            await asyncio.wait_for(page.received.get(), 60)
        names = [task.get_coro().__qualname__ for task in asyncio.all_tasks()]
        assert [name for name in names if "_watch" in name or "collect" in name] == []

    asyncio.run(scenario())
