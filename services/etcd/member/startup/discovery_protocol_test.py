"""Discovery by URL, with upstream etcd's v2 API on loopback as the service."""

from __future__ import annotations

import asyncio
import time
import urllib.request
import uuid
from collections.abc import Iterator, Mapping
from pathlib import Path
from urllib.parse import urlencode

import pytest

from services.etcd.client.errors import OptionError
from services.etcd.client.options.sources import parse
from services.etcd.daemon.config import Config, configure
from services.etcd.daemon.errors import BootstrapError
from services.etcd.member.ids import member_id
from services.etcd.member.startup.discovery_protocol import discover
from tests.faults.processes import LocalCluster, Member, Program, our_server
from tests.harness import ports
from tests.harness.programs import programs

PEER = "http://127.0.0.1:1"


def upstream() -> Program:
    return Program("etcd", (str(programs("peers") / "etcd"),))


@pytest.fixture(scope="module")
def service(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with LocalCluster(upstream(), tmp_path_factory.mktemp("v2"), 1, ["--enable-v2"]) as cluster:
        cluster.wait_healthy()
        yield cluster.members[0].client_url


@pytest.fixture
def url(service: str) -> str:
    return f"{service}/v2/keys/{uuid.uuid4().hex}"


def put(url: str, keys: Mapping[str, str]) -> None:
    for key, value in keys.items():
        body = urlencode({"value": value}).encode()
        urllib.request.urlopen(urllib.request.Request(f"{url}/{key}", body, method="PUT")).close()


def config(url: str, *more: str, name: str = "me", peer: str = PEER) -> Config:
    flags = [f"--name={name}", f"--initial-advertise-peer-urls={peer}", f"--discovery={url}"]
    return configure(parse([*flags, *more], {}))


def discovering(program: Program, directory: Path, size: int, url: str) -> LocalCluster:
    return LocalCluster(program, directory, size, ["--initial-cluster=", f"--discovery={url}"])


def wait_for_log(member: Member, text: str) -> None:
    while text not in member.log.read_text():
        assert member.alive, member.log.read_text()
        time.sleep(0.05)


def test_bootstrap_and_restart_without_the_service(url: str, tmp_path: Path) -> None:
    put(url, {"_config/size": "2"})
    with discovering(our_server(), tmp_path, 2, url) as cluster:
        cluster.wait_healthy()
        put(url, {"_config/size": "spoilt"})
        cluster.members[0].kill()
        cluster.start(cluster.members[0])
        cluster.wait_healthy()


def test_upstream_registers_under_the_same_id(url: str, tmp_path: Path) -> None:
    put(url, {"_config/size": "1"})
    with discovering(upstream(), tmp_path, 1, url) as cluster:
        cluster.wait_healthy()
        (member,) = cluster.members
    found = asyncio.run(discover(config(url, name=member.name, peer=member.peer_url)))
    assert found.initial_cluster == {member.name: (member.peer_url,)}


def test_first_members_win_when_too_many_register(url: str) -> None:
    async def race() -> list[Config | BaseException]:
        configs = [config(url, name=f"n{n}", peer=f"{PEER}{n}") for n in range(5)]
        return await asyncio.gather(*map(discover, configs), return_exceptions=True)

    put(url, {"_config/size": "3"})
    results = asyncio.run(race())
    founders = [one for one in results if isinstance(one, Config)]
    expected = {one.name: one.advertise_peer_urls for one in founders}
    assert [one.initial_cluster for one in founders] == [expected] * 3
    assert sum("cluster is full" in str(one) for one in results) == 2


def test_signal_stops_waiting_for_an_unreachable_service(tmp_path: Path) -> None:
    with discovering(
        our_server(), tmp_path, 1, f"http://127.0.0.1:{ports.reserve_one()}/x"
    ) as cluster:
        wait_for_log(cluster.members[0], "trying again")
        assert cluster.members[0].stop() == 0


def test_through_a_proxy(service: str, url: str) -> None:
    """Go's HTTP server accepts proxy-style requests, so the service can act as the proxy."""
    put(url, {"_config/size": "1"})
    closed = url.replace(service, f"http://127.0.0.1:{ports.reserve_one()}")
    found = asyncio.run(discover(config(closed, f"--discovery-proxy={service}")))
    assert found.initial_cluster == {"me": (PEER,)}


REFUSED = {
    "size key not found": {},
    "size key is bad": {"_config/size": "three"},
    "bad discovery endpoint": {"_config/size/below": "3"},
    "cluster is full": {"_config/size": "1", "1": f"other={PEER}0"},
    "duplicate name": {"_config/size": "3", "1": f"me={PEER}0"},
    "duplicate id": {"_config/size": "3", "{own}": f"other={PEER}"},
    "invalid URL": {"_config/size": "3", "1": "nonsense"},
}


@pytest.mark.parametrize(("message", "keys"), REFUSED.items(), ids=REFUSED)
def test_refused(url: str, message: str, keys: Mapping[str, str]) -> None:
    own = f"{member_id([PEER], url):x}"
    put(url, {key.format(own=own): value for key, value in keys.items()})
    with pytest.raises(BootstrapError, match=message):
        asyncio.run(discover(config(url)))


@pytest.mark.parametrize(
    ("flag", "message"),
    [
        (f"--initial-cluster=me={PEER}", "mutually exclusive"),
        ("--discovery-srv=example.test", "mutually exclusive"),
        ("--discovery=token", "not an http or https URL"),
        ("--discovery=http://127.0.0.1:port/token", "not an http or https URL"),
        ("--discovery=http://127.0.0.1/<your token>", "not an http or https URL"),
    ],
)
def test_invalid_flags(flag: str, message: str) -> None:
    with pytest.raises(OptionError, match=message):
        config(f"{PEER}/token", flag)
