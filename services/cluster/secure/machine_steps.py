"""The steps that examine or change one machine. They raise StrakeError or OSError.

`fleetctl secure` runs them over SSH, to give a running cluster TLS and authentication. A member's
etcd gets its new settings as variables in a drop-in. One of them, `etcd_overrides.DEFERRED`, shows
the progress: it is absent at first, `true` while etcd serves clients both with and without TLS, and
`false` once it requires certificates.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Mapping
from contextlib import closing
from dataclasses import asdict
from pathlib import Path
from typing import Any

from services.cluster.ca import etcd_members, records
from services.cluster.ca import token as tokens
from services.cluster.ca.bootstrap import SECURING
from services.cluster.ca.seed import MemberSeed
from services.cluster.secure import local
from services.cluster.secure.facts import MachineFacts, SecuringError
from services.cluster.secure.local import ETCD, FLEET, Process
from services.cluster.setup import etcd_overrides, etcd_settings, member, system, worker
from services.etcd.client.gateway import GatewayClient
from services.fleet.client import settings
from services.fleet.registry.gateway import GatewayStore
from services.lib import files
from services.lib.machine import identity
from services.lib.machine.identity import MACHINE_PREFIX, PATHS, PEER_PORT, Identity, member_url
from services.lib.systemd import systemctl
from services.lib.systemd.machine_id import read as read_machine_id

_SURVEY_TIMEOUT_S = 15.0
_UNSUPPORTED = {
    "ETCD_CONFIG_FILE": "etcd reads a config file: move its settings to ETCD_* variables",
    "ETCD_ADDR": "etcd has the setting addr of etcd 0.4: use the current ones",
    "ETCD_PEER_ADDR": "etcd has the setting peer-addr of etcd 0.4: use the current ones",
    "ETCD_LISTEN_CLIENT_HTTP_URLS": "etcd has listen-client-http-urls: remove that setting",
}


async def describe(member: bool) -> dict[str, Any]:
    """Return this machine's `MachineFacts`. `member` says that it is meant to run etcd."""
    running = local.process(ETCD) if member else None
    problem = obstacle(running) if member else ""
    etcd_id = ""
    if member and not problem:
        await local.with_retries(_check_etcd, _SURVEY_TIMEOUT_S)
        with closing(local.etcd()) as etcd:
            etcd_id = await etcd_members.own_id(etcd)
    facts = MachineFacts(
        machine_id=read_machine_id(),
        origin=PATHS.origin.read_text() if identity.load() else "",
        runs_fleet=local.process(FLEET) is not None,
        runs_engine=not local.fleet_settings().disable_engine,
        obstacle=problem,
        is_closed=running is not None and running.variables.get(etcd_overrides.DEFERRED) == "false",
        etcd_id=etcd_id,
    )
    return asdict(facts)


def obstacle(etcd: Process | None) -> str:
    """Return why this etcd cannot be secured by overriding its variables, or "" if it can."""
    if etcd is None:
        return f"{ETCD} is not running"
    variables = etcd.variables
    if etcd_overrides.DEFERRED in variables:
        return ""  # An earlier attempt has passed these checks, and has added TLS.
    if variables.get("ETCD_STRICT_CERT_AUTH") == "true":
        return "it is a member of a secure cluster already"
    # /usr/bin/etcd runs this Python module, so any flags would follow the module's name.
    if etcd.arguments[-1:] != ["services.etcd.entry_point"]:
        return f"{ETCD} must run /usr/bin/etcd without flags: move them to ETCD_* variables"
    listeners = (variables.get(f"ETCD_LISTEN_{side}_URLS", "") for side in ("CLIENT", "PEER"))
    if any("https:" in urls or "unixs:" in urls for urls in listeners):
        return "etcd uses TLS already, and its clients would not trust the new certificates"
    return next((text for name, text in _UNSUPPORTED.items() if variables.get(name)), "")


async def await_etcd() -> None:
    await local.with_retries(_check_etcd)


async def _check_etcd() -> None:
    """Raise StrakeError unless this member has a leader and has applied all that is committed."""
    with closing(local.etcd()) as etcd:
        if problem := await etcd.health(etcd.servers[0]):
            raise SecuringError(f"etcd is unhealthy: {problem}")


async def add_tls(seed: str, address: str) -> None:
    """Make this machine a member whose etcd still serves clients and peers without TLS.

    `seed` is the JSON from `cluster init` with the cluster's CA and settings. The file `SECURING`
    keeps fleetd from enabling etcd's authentication before all machines are ready.
    """
    SECURING.parent.mkdir(parents=True, exist_ok=True)
    files.write(SECURING, b"", mode=0o644)
    own = identity.load() or member.prepare(
        MemberSeed.decode(seed), address, read_machine_id(), time.time(), PATHS
    )
    resolved = socket.getaddrinfo(address, None, type=socket.SOCK_STREAM)
    addresses = sorted(str(socket_address[0]) for *_, socket_address in resolved)
    secure = etcd_settings.environment(own)
    await _override(etcd_overrides.transitional(secure, local.etcd_variables(), addresses))
    own.save()  # From now on fleetd uses TLS, so this comes after etcd has it.
    await _restart_fleet(own)


async def join(token: str) -> None:
    """Make this machine a worker."""

    async def attempt() -> Identity:
        if own := identity.load():
            return own
        joined, _has_network = worker.join(tokens.parse(token), read_machine_id())
        return joined

    await _restart_fleet(await local.with_retries(attempt))


async def move_peer_url() -> None:
    """Tell the other members to connect to this one with TLS."""
    peer_urls = [member_url(_identity().address, PEER_PORT)]

    async def attempt() -> None:
        with closing(local.etcd()) as etcd:
            request = {"ID": await etcd_members.own_id(etcd), "peerURLs": peer_urls}
            await etcd.call("cluster/member/update", request)

    await local.with_retries(attempt)


async def require_tls() -> None:
    """Give etcd the settings that it has in a cluster that was secure from the start."""
    await _override(etcd_overrides.final(etcd_settings.environment(_identity())))
    SECURING.unlink(missing_ok=True)


async def finish() -> None:
    """Turn off a worker's etcd proxy, and check that the worker can still reach the registry.

    A proxy cannot pass its clients' certificates on. It is recognized by the directory `proxy` in
    its data directory.
    """
    running = local.process(ETCD)
    if running and Path(running.variables.get("ETCD_DATA_DIR", "/"), "proxy").is_dir():
        etcd_overrides.write_drop_in(etcd_overrides.NO_PROXY)
        systemctl.run("daemon-reload")
        local.change("stop", ETCD)
    await _await_registration(_identity())


async def _override(variables: Mapping[str, str]) -> None:
    """Give etcd these variables, and restart it unless it runs with them already."""
    etcd_overrides.write(variables)
    etcd_overrides.write_drop_in(etcd_overrides.MEMBER)
    systemctl.run("daemon-reload")
    if not _etcd_runs_with(variables):
        await local.restart(ETCD)
    if not _etcd_runs_with(variables):  # Something else in the unit overrides the drop-in.
        raise SecuringError(f"etcd ignores {etcd_overrides.DROP_IN}: see `systemctl cat {ETCD}`")


def _etcd_runs_with(variables: Mapping[str, str]) -> bool:
    return variables.items() <= local.etcd_variables().items()


async def _restart_fleet(own: Identity) -> None:
    system.guard_against_rollback()
    await local.restart(FLEET)
    await _await_registration(own)


async def _await_registration(own: Identity) -> None:
    """Wait until the machine has an etcd user, and its fleetd has reported in with it."""
    machine_id = read_machine_id()
    config = settings.in_cluster(local.fleet_settings(), own, machine_id)
    keys = records.STATUS + machine_id, f"machines/{machine_id}"

    async def attempt() -> None:
        with closing(GatewayClient(config.etcd)) as etcd:
            # This raises an error until the user exists.
            await etcd.call("auth/user/get", {"name": MACHINE_PREFIX + machine_id})
            if len(await GatewayStore(etcd, config.etcd_key_prefix).get(keys)) < len(keys):
                raise SecuringError(f"fleetd has not registered: see `journalctl -u {FLEET}`")

    await local.with_retries(attempt)


def _identity() -> Identity:
    if (own := identity.load()) is None:
        raise SecuringError("this machine has no certificate yet")
    return own
