import asyncio
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from services.cluster.dns import resolver
from services.cluster.dns.testkit import until
from services.lib.runtime import tasks
from services.lib.runtime.tasks import cancel

STUB = "nameserver 127.0.0.53\n"


def test_search_domains_are_routed_only_behind_a_domain_of_several_labels():
    conf = "search example.com .\n"
    assert resolver.routed_domains("a.b", conf) == ["~a.b", "~a.b.example.com"]
    assert resolver.routed_domains("prod", conf) == ["~prod"]


@pytest.mark.parametrize(
    ("host", "upstream", "expected"),
    [
        (STUB, "nameserver 192.0.2.1\nnameserver ::1\nnameserver 127.0.0.1\n", ["192.0.2.1"]),
        (STUB, "", list(resolver._ENGINE_DEFAULTS)),
        ("nameserver 192.0.2.9\n", "nameserver 192.0.2.1\n", []),
    ],
)
def test_upstream_servers(host, upstream, expected):
    assert resolver.upstream_servers(host, upstream) == expected


def test_the_table_keeps_earlier_servers_and_is_restored_after_a_flush(tmp_path, monkeypatch):
    kernel = SimpleNamespace(table="", loads=0, notify=None)

    async def run(*argv, stdin="", check=True):
        if argv[:2] == ("nft", "--file"):
            kernel.table, kernel.loads = stdin, kernel.loads + 1
            kernel.notify()
        return SimpleNamespace(returncode=0, text=kernel.table)

    @contextmanager
    def watching(concerns, changed):
        assert concerns(b"fleet-dns\0") and not concerns(b"netavark\0")
        kernel.notify = changed
        yield

    for name in ("_HOST_CONF", "_STUB_CONF", "_UPSTREAM_CONF", "_DROP_IN"):
        (tmp_path / name).write_text(STUB)
        monkeypatch.setattr(resolver, name, tmp_path / name)
    monkeypatch.setattr(resolver, "_PAUSE_S", 0)
    monkeypatch.setattr(resolver, "_run", run)
    monkeypatch.setattr(resolver, "_tell_resolved", run)
    monkeypatch.setattr(resolver.monitor, "watching_firewall", watching)

    async def start():
        applied = asyncio.Event()
        task = asyncio.create_task(resolver.maintain("a.b", tmp_path / "servers", applied))
        await until(applied.is_set)
        return task

    async def scenario():
        resolver._UPSTREAM_CONF.write_text("nameserver 192.0.2.1\n")
        task = await start()
        resolver._UPSTREAM_CONF.write_text("nameserver 192.0.2.2\n")
        await until(lambda: "{ 192.0.2.1, 192.0.2.2 }" in kernel.table)
        await cancel(task)
        task = await start()
        kernel.table = ""
        kernel.notify()
        await until(lambda: "{ 192.0.2.1, 192.0.2.2 }" in kernel.table)
        await asyncio.sleep(0.02)
        assert kernel.loads == 4
        await cancel(task)

    tasks.run(scenario())
