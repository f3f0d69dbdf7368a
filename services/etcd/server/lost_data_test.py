"""A member without its data never returns under its old ID."""

import asyncio
import shutil

import pytest

from services.etcd.client.options.sources import parse
from services.etcd.daemon.config import configure
from services.etcd.daemon.errors import PeerError
from services.etcd.member.ids import cluster_id, member_id
from services.etcd.member.startup import bootstrap, discovery_protocol
from services.etcd.member.startup.lost_data import LostDataError
from services.etcd.peers.rpc_client import call_url
from services.etcd.server.testkit import in_group, until
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.layout import DataDir

TOKEN = "http://127.0.0.1:1/token"
URLS = {name: f"http://127.0.0.1:{port}" for port, name in enumerate("abc", 2)}
IDS = {name: member_id([url], TOKEN) for name, url in URLS.items()}


async def fetch(url):
    return await call_url(url, {"ask": "members"}, None)


async def stop(group, *names):
    for name in names:
        await group.nodes.pop(name).stop()


@pytest.mark.parametrize("state", ["new", "existing"])
def test_a_running_peer_refuses_it(tmp_path, state):
    async def test(group):
        await until(lambda: all(n.periodic_tasks.published for n in group.nodes.values()))
        await until(lambda: len({n.machine.index for n in group.nodes.values()}) == 1)
        await stop(group, "b")
        shutil.rmtree(tmp_path / "b")
        group.options["initial-cluster-state"] = state
        with pytest.raises(LostDataError, match="knows that it ran"):
            await group.start("b", fetch)
        assert not DataDir(tmp_path / "b").exists

    in_group(tmp_path, test)


@pytest.mark.parametrize("restarts", [0, 1])
def test_a_peer_that_comes_later_refuses_it_before_it_votes(tmp_path, restarts):
    async def test(group):
        await until(lambda: all(n.periodic_tasks.published for n in group.nodes.values()))
        await until(lambda: len({n.machine.index for n in group.nodes.values()}) == 1)
        await stop(group, "a", "b", "c")
        shutil.rmtree(tmp_path / "b")
        for _ in range(restarts):
            await group.start("b", fetch)
            await stop(group, "b")
        await group.start("b", fetch)
        await group.start("c")
        lost = group.nodes["b"]
        await lost.ended
        assert "has already been bootstrapped" in lost.refusal.message
        assert lost.replica.term == 1 and lost.member_id not in group.nodes["c"].hub.received_bytes
        assert not DataDir(tmp_path / "b").exists

    in_group(tmp_path, test)


def have_published(group):
    nodes = group.nodes.values()
    return all(n.machine.cluster.get(each.member_id).client_urls for n in nodes for each in nodes)


def test_a_peer_that_never_saw_a_member_run_does_not_keep_it_out(tmp_path):
    async def test(group):
        await stop(group, "a", "b", "c")
        for name in "abc":
            shutil.rmtree(tmp_path / name)
        for running, lost in (("ab", "b"), ("c", "a")):
            for name in running:
                await group.start(name)
            await until(lambda: have_published(group))
            await stop(group, lost)
        await group.start("b")
        assert await group.nodes["b"].joined() and not group.nodes["c"].refusal

    in_group(tmp_path, test)


def test_a_survivor_stays_out_of_a_cluster_that_was_founded_again(tmp_path):
    async def test(group):
        await until(lambda: have_published(group))
        await until(lambda: len({n.machine.index for n in group.nodes.values()}) == 1)
        await stop(group, "a", "b", "c")
        for name in "ab":
            shutil.rmtree(tmp_path / name)
            await group.start(name, fetch)
        await until(lambda: have_published(group))
        await group.start("c")
        survivor = group.nodes["c"]
        await survivor.ended
        assert "founded under the old IDs" in survivor.refusal.message
        assert DataDir(tmp_path / "c").exists and not survivor.replica.leader

    in_group(tmp_path, test)


def test_a_mark_that_an_older_release_ignored_discards_nothing(tmp_path):
    async def test(group):
        own = group.nodes["b"].member_id
        await until(lambda: group.nodes["b"].periodic_tasks.published)
        await stop(group, "b")
        DataDir(tmp_path / "b").mark_unconfirmed(own)
        await group.start("b", fetch)
        assert await group.nodes["b"].joined()
        assert not DataDir(tmp_path / "b").unconfirmed()

    in_group(tmp_path, test)


class Token:
    """A discovery token in memory. A member that would wait for the others is killed."""

    def __init__(self, size):
        self.size, self.entries = size, {}

    def add(self, *names):
        self.entries |= {f"{IDS[name]:x}": f"{name}={URLS[name]}" for name in names}

    async def read(self):
        return self.size, dict(self.entries)

    async def register(self, member, entry):
        self.entries[member] = entry
        if len(self.entries) < self.size:
            raise InterruptedByTest

    async def aclose(self):
        pass


class InterruptedByTest(Exception):
    pass


@pytest.fixture
def token(monkeypatch):
    token = Token(3)
    monkeypatch.setattr(discovery_protocol, "_connect", lambda _: token)
    return token


def start_b(directory, up="", listed="abc", url=TOKEN, name="b"):
    """Bootstrap b. The peers in `up` list the members in `listed`, and know of none that ran."""

    async def respond(peer):
        if peer not in [URLS[each] for each in up]:
            raise PeerError("down")
        members = [{"id": f"{IDS[each]:x}"} for each in listed]
        return {"cluster": f"{cluster_id(IDS.values()):x}", "members": members}

    flags = [f"--name={name}", f"--initial-advertise-peer-urls={URLS['b']}", f"--discovery={url}"]
    data, config = DataDir(directory, fsync=False), configure(parse(flags, {}))
    try:
        started = bootstrap.prepare(
            config, data, StateMachine(), respond, discovery_protocol.discover
        )
        asyncio.run(started).wal.close()
    finally:
        data.unlock()


@pytest.mark.parametrize("up", ["", "c"])
def test_a_complete_token_refuses_it_every_time(tmp_path, token, up):
    token.add("a", "b", "c")
    for _ in range(2):
        with pytest.raises(LostDataError, match="registered under the discovery token"):
            start_b(tmp_path, up)
    assert not DataDir(tmp_path).exists


def test_the_only_member_of_a_token_is_refused_too(tmp_path, token):
    token.size = 1
    start_b(tmp_path / "first")
    with pytest.raises(LostDataError):
        start_b(tmp_path / "second")


def test_a_removed_member_writes_no_data(tmp_path, token):
    token.add("a", "b", "c")
    with pytest.raises(LostDataError, match="removed from the cluster"):
        start_b(tmp_path, "a", listed="ac")
    assert not DataDir(tmp_path).exists


@pytest.mark.parametrize(("directory", "up"), [("first", ""), ("blank", "ac")])
def test_a_restart_during_the_wait_works(tmp_path, token, directory, up):
    with pytest.raises(InterruptedByTest):
        start_b(tmp_path / "first")
    token.add("a", "c")
    start_b(tmp_path / directory, up)
    assert DataDir(tmp_path / directory).identity().member == IDS["b"]


def test_a_new_name_at_the_old_address_is_told_about_lost_data(tmp_path, token):
    token.add("a", "b", "c")
    with pytest.raises(bootstrap.BootstrapError, match="duplicate id") as raised:
        start_b(tmp_path, name="new")
    assert "data is lost" in raised.value.hint


@pytest.mark.parametrize("url", [f"{TOKEN}/", TOKEN.replace("127.0.0.1", "localhost")])
def test_another_spelling_of_the_token_is_refused_before_it_registers(tmp_path, token, url):
    token.add("a")
    with pytest.raises(bootstrap.BootstrapError, match="spells the discovery URL differently"):
        start_b(tmp_path, url=url)
    assert len(token.entries) == 1
