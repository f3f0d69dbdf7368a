"""Controllers and `Subnets` against a real etcd, with machines that only record their state."""

import asyncio
import itertools
from contextlib import AsyncExitStack
from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from services.cluster.flannel import controller, leases, state
from services.cluster.flannel.allocation import Claim, ExhaustedError
from services.cluster.flannel.controller import Controller
from services.cluster.flannel.leases import Lease
from services.cluster.flannel.local import Outcome, Survey
from services.cluster.flannel.network_config import ConfigError
from services.cluster.flannel.options import Options
from services.cluster.flannel.state import Paths
from services.cluster.flannel.subnets import TTL_S, Subnets, decode_claim, encode_claim
from services.cluster.flannel.testkit import HOST, UPLINK, config_text, endpoint, lease
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.registry import testkit
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.store import Change
from services.lib.runtime.retry import Backoff
from services.lib.runtime.tasks import cancel
from tests.harness import ports


class FakeMachine:
    """Stands in for `Local`."""

    def __init__(self, number, root):
        self.name, self.own, self.paths = f"m{number}", endpoint(number), Paths(root / str(number))
        self.said, self.subnet, self.peers, self.fewest_peers = [], None, [], 0

    def survey(self):
        return Survey(HOST, UPLINK)

    def endpoint(self, backend, found):
        return self.own

    def apply(self, current, survey):
        own = Lease(current.subnet, self.own)
        peers, notes = leases.select_peers(current.leases, current.config, own, ())
        self.subnet, self.peers = current.subnet, peers
        self.fewest_peers = min(self.fewest_peers, len(peers))
        return Outcome(peers, notes)

    def start(self, subnets):
        self.paths.run.mkdir(parents=True, exist_ok=True)
        self.paths.settled.unlink(missing_ok=True)
        self.controller = Controller(
            self.name, Options(), subnets, subnets.acquire, self, self.paths, self.said.append
        )
        self.task = asyncio.create_task(self.controller.run())
        return self

    async def stop(self):
        await cancel(self.task)

    def has_said(self, text):
        return any(text in message for message in self.said)


class Network:
    """A prefix of its own in etcd, and the machines that use it."""

    def __init__(self, client, prefix, root, stack):
        self.client, self.subnets = client, Subnets(client, prefix)
        self.store, self._root, self._stack = GatewayStore(client, f"{prefix}/"), root, stack

    async def put(self, key, value):
        await self.store.commit([Change(puts=((key, value),))])

    async def delete(self, *keys):
        await self.store.commit([Change(deletes=keys)])

    def start(self, number):
        machine = FakeMachine(number, self._root).start(self.subnets)
        self._stack.push_async_callback(machine.stop)
        return machine

    async def pair(self):
        await self.put("config", config_text())
        one, two = self.start(1), self.start(2)
        await until(lambda: one.peers and two.peers)
        return one, two


async def until(condition):
    async with asyncio.timeout(30):
        while not condition():
            await asyncio.sleep(0.01)


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with asyncio.Runner() as runner:
        stack = AsyncExitStack()
        url = runner.run(stack.enter_async_context(testkit.node(tmp_path_factory.mktemp("etcd"))))
        yield runner, url, itertools.count()
        runner.run(stack.aclose())


@pytest.fixture
def run(server, tmp_path, monkeypatch):
    monkeypatch.setattr(controller, "_PAUSE_S", 0.0)
    monkeypatch.setattr(controller, "_RETRY", Backoff(0.02, 5.0))
    runner, url, numbers = server

    async def with_network(test):
        async with AsyncExitStack() as stack:
            client = GatewayClient(GatewayConfig((url,), request_timeout=30.0))
            stack.callback(client.close)
            await test(Network(client, f"/net{next(numbers)}", tmp_path, stack))

    return lambda test: runner.run(with_network(test))


def scenario(test):
    """Make a test out of a coroutine function that takes a `Network`."""

    def run_test(run):
        run(test)

    return run_test


def key(machine):
    return f"subnets/{leases.name_of(machine.subnet)}"


@scenario
async def test_waits_for_the_config_and_then_writes_only_its_lease(network):
    one = network.start(1)
    await until(lambda: one.has_said("waiting for the network config"))
    assert not one.controller.ready.is_set()
    await network.put("config", b'{"Network": "10.1.0.0/16"}')
    await until(one.controller.ready.is_set)
    before = await network.subnets.read()
    assert await network.subnets.renew(before.entries[key(one)].lease) == TTL_S
    await one.stop()
    await until(one.start(network.subnets).controller.ready.is_set)
    assert await network.subnets.read() == before and one.has_said("using vxlan")


@scenario
async def test_racing_machines_get_different_subnets_until_none_is_left(network):
    await network.put("config", config_text(SubnetMax="10.1.4.0"))
    claims = [Claim(f"m{n}", endpoint(n), lease(1).subnet) for n in range(1, 5)]
    results = await asyncio.gather(*map(network.subnets.acquire, claims))
    assert len({result.subnet for result in results}) == 4
    with pytest.raises(ExhaustedError):
        await network.start(5).task


@scenario
async def test_an_invalid_config_fails_a_first_start_but_no_running_machine(network):
    one, _ = await network.pair()
    await network.put("config", b"{")
    with pytest.raises(ConfigError, match="/config is invalid: it is not JSON"):
        await network.start(3).task
    await until(lambda: one.has_said("is invalid"))
    assert len(one.peers) == 1 and not one.task.done()


@scenario
async def test_peers_follow_an_address_change_and_a_release(network):
    one, two = await network.pair()
    subnet, two.own = two.subnet, replace(two.own, address=IPv4Address("192.0.2.99"))
    two.controller.wake()
    await until(lambda: one.peers == [Lease(subnet, two.own)])
    await two.stop()
    await network.subnets.release("m2")
    await until(lambda: not one.peers)


@scenario
async def test_an_emptied_etcd_costs_no_subnet_and_no_route(network):
    one, two = await network.pair()
    before, one.fewest_peers = (await network.subnets.read()).entries.keys(), 1
    await two.stop()
    await network.delete(*before)
    await until(lambda: one.has_said("waiting for the network config"))
    await network.put("config", config_text())
    await until(lambda: one.has_said("acquired again"))
    await until(two.start(network.subnets).controller.ready.is_set)
    assert (await network.subnets.read()).entries.keys() == before
    assert one.fewest_peers == 1


@scenario
async def test_a_subnet_that_was_given_away_is_replaced(network):
    one, two = await network.pair()
    lost = one.subnet
    await one.stop()
    await network.delete(key(one))
    await network.put(key(one), endpoint(3).encode())
    one.start(network.subnets)
    await until(lambda: Lease(lost, endpoint(3)) in one.peers and len(two.peers) == 2)
    assert one.has_said(f"the subnet changes from {lost}")


@scenario
async def test_a_new_network_waits_for_a_restart(network):
    one, _ = await network.pair()
    old = one.subnet
    await network.put("config", config_text(Network="10.2.0.0/16"))
    await until(lambda: one.has_said("systemctl restart flanneld"))
    assert (one.subnet, len(one.peers)) == (old, 1)
    old_key = key(one)
    await one.stop()
    await until(one.start(network.subnets).controller.ready.is_set)
    assert str(one.subnet).startswith("10.2.")
    assert old_key not in (await network.subnets.read()).entries


@scenario
async def test_a_machine_starts_without_etcd_from_its_saved_state(network):
    one, _ = await network.pair()
    await one.stop()
    expected, one.subnet, one.peers = (one.subnet, one.peers), None, []
    (port,) = ports.reserve(1)
    one.start(Subnets(GatewayClient(GatewayConfig((f"http://127.0.0.1:{port}",)))))
    await until(lambda: one.controller.ready.is_set() and one.has_said("waiting for etcd"))
    assert (one.subnet, one.peers) == expected
    assert one.paths.state.stat().st_mode & 0o777 == 0o600


@scenario
async def test_a_damaged_state_and_a_full_disk_stop_nothing(network):
    one, _ = await network.pair()
    await one.stop()
    subnet = one.subnet
    one.paths.state.unlink()
    one.paths.state.mkdir()  # It can be neither read nor written.
    with pytest.raises(state.StateError):
        state.load(one.paths)
    one.start(network.subnets)
    await until(lambda: one.controller.ready.is_set() and one.has_said("cannot save"))
    assert one.subnet == subnet


@scenario
async def test_a_lease_is_renewed_and_a_reservation_stays_one(network):
    await network.put("config", config_text())
    await network.put("subnets/10.1.7.0-24", b'{"PublicIP": "192.0.2.1"}')
    renewals = []

    async def renew(lease_id):
        renewals.append(lease_id)
        await asyncio.sleep(0.05)  # The next renewal is due before this pass ends.
        return 0.05

    network.subnets.renew = renew
    one, two = network.start(1), network.start(2)
    await until(lambda: len(renewals) > 2 and two.peers)
    entries = (await network.subnets.read()).entries
    assert (one.subnet, entries[key(one)].lease) == (lease(7).subnet, 0)
    assert set(renewals) == {entries[key(two)].lease}


@scenario
async def test_only_the_present_holder_may_write_a_key(network):
    class Permissions(set):
        async def grant_key(self, machine, key):
            self.add((machine, key))

        async def revoke_key(self, machine, key):
            self.discard((machine, key))

    granted = Permissions()
    member = Subnets(network.client, network.subnets.prefix, granted)
    await network.put("config", config_text(SubnetMax="10.1.1.0"))
    name = f"{member.prefix}subnets/10.1.1.0-24"
    await member.acquire(decode_claim("m1", encode_claim(Claim("m2", endpoint(1)))))
    assert granted == {("m1", name)}
    await network.delete("subnets/10.1.1.0-24")
    await member.acquire(Claim("m2", endpoint(2)))
    await member.release("m1")
    assert granted == {("m2", name)}
    await member.release("m2")
    assert (granted, [*(await member.read()).entries]) == (set(), ["config"])


@pytest.mark.parametrize(
    "fields",
    [{}, {"lease": {"PublicIP": "192.0.2.1"}}, {"lease": endpoint(1).to_json(), "avoid": [1]}],
)
def test_an_invalid_claim_is_refused(fields):
    with pytest.raises(ValueError, match="its "):
        decode_claim("m1", fields)
