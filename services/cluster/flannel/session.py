"""Runs the network in this process, with an etcd client, a lock and the health endpoint.

flanneld and fleetd take turns at running the network. The lock ensures that only one of them does.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, closing, suppress
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Address, IPv4Network

from services.cluster.ca.etcd_auth import EtcdAuth
from services.cluster.flannel import monitor
from services.cluster.flannel.allocation import Claim, ExhaustedError
from services.cluster.flannel.controller import Controller
from services.cluster.flannel.local import Local
from services.cluster.flannel.options import OptionError, Options
from services.cluster.flannel.state import PATHS, try_lock
from services.cluster.flannel.subnets import PREFIX, Acquired, Subnets, encode_claim
from services.cluster.member_client import MemberClient, MemberError
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.lib.machine.identity import Identity

LEASE_ROUTE = "flannel/lease"
NO_SUBNET = 409
"""The HTTP status with which a member says that it has no subnet to give."""
_LOCAL_ETCD = ("http://127.0.0.1:2379", "http://127.0.0.1:4001")
_LOCK_RETRY_S = 0.1
_HEALTH_TIMEOUT_S = 5.0


def etcd_config(options: Options, identity: Identity | None) -> GatewayConfig:
    """Return the settings for etcd. Those of a secure cluster are the defaults."""
    config = GatewayConfig(
        options.etcd_endpoints or (identity.etcd_urls if identity else _LOCAL_ETCD),
        cafile=options.etcd_cafile or (str(identity.paths.ca) if identity else ""),
        certfile=options.etcd_certfile,
        keyfile=options.etcd_keyfile,
        username=options.etcd_username,
        password=options.etcd_password,
    )
    if identity and not _has_credentials(options):
        paths = identity.paths
        return replace(config, certfile=str(paths.certificate), keyfile=str(paths.key))
    return config


def is_left_from_open_cluster(options: Options) -> bool:
    """Return whether etcd's endpoints are given, and are all plain HTTP.

    In a secure cluster, such endpoints are left over from the time before it used TLS.
    """
    urls = options.etcd_endpoints
    return bool(urls) and all(url.startswith("http://") for url in urls)


def _has_credentials(options: Options) -> bool:
    return bool(options.etcd_certfile or options.etcd_username)


def member_addresses(identity: Identity | None) -> list[IPv4Address]:
    """Return the IPv4 addresses of a secure cluster's members, this machine's first."""
    addresses = []
    for name in (identity.address, *identity.members) if identity else ():
        with suppress(ValueError):
            addresses.append(IPv4Address(name))
    return addresses


async def run(
    machine_id: str,
    options: Options,
    identity: Identity | None,
    say: Callable[[str], object],
    started: Callable[[Controller], object],
    shared: GatewayClient | None = None,
) -> None:
    """Run the network until cancelled, as soon as no other process does.

    Args:
        started: is given the controller before it runs.
        shared: fleetd's client in a secure cluster, which follows changes of the members.
    """
    if identity and is_left_from_open_cluster(options):
        say("warning: ignoring --etcd-endpoints: this machine is in a secure cluster, with HTTPS")
        options = replace(options, etcd_endpoints=(), etcd_username="", etcd_password="")
    config = etcd_config(options, identity)
    # In a secure cluster, only a member allocates subnets, and it gives each worker write access to
    # the key of its lease. That does not apply if the options have their own credentials or prefix:
    # the owner has then set up etcd's permissions, and each machine writes its own lease.
    is_owners_setup = _has_credentials(options) or options.etcd_prefix.rstrip("/") != PREFIX
    members_allocate = identity is not None and not is_owners_setup
    async with AsyncExitStack() as stack:
        stack.callback(os.close, await _await_lock())
        # fleetd's client is used only if the options change none of the settings for etcd.
        if shared and members_allocate and config == etcd_config(Options(), identity):
            etcd = shared
        else:
            etcd = stack.enter_context(closing(GatewayClient(config)))
        is_member = identity is not None and identity.is_member
        grants_access = members_allocate and is_member
        asks_member = members_allocate and not is_member
        subnets = Subnets(etcd, options.etcd_prefix, EtcdAuth(etcd) if grants_access else None)
        local = Local(machine_id, options, member_addresses(identity), PATHS, say)
        acquire: Callable[[Claim], Awaitable[Acquired]] = subnets.acquire
        if identity and asks_member:
            acquire = partial(_ask_member, MemberClient(identity.paths, etcd))
        controller = Controller(machine_id, options, subnets, acquire, local, PATHS, say)
        # A worker asks a member once in each boot, even if its lease is current, so that the member
        # gives it write access to the lease's key.
        controller.must_claim = asks_member and not PATHS.granted.exists()
        stack.enter_context(monitor.watching(controller.wake))
        if options.healthz_port:
            health_server = await serve_health(options.healthz_ip, options.healthz_port)
            stack.callback(health_server.close)
        started(controller)
        await controller.run()


async def _await_lock() -> int:
    while (lock := try_lock(PATHS.owner_lock)) is None:
        await asyncio.sleep(_LOCK_RETRY_S)
    return lock


async def _ask_member(members: MemberClient, claim: Claim) -> Acquired:
    try:
        response = await members.call("POST", LEASE_ROUTE, encode_claim(claim))
    except MemberError as error:
        if error.status == NO_SUBNET:
            raise ExhaustedError(error.message) from error
        raise
    PATHS.granted.touch()
    return Acquired(IPv4Network(response["subnet"]), response["revision"])


async def serve_health(address: str, port: int) -> asyncio.Server:
    """Serve flannel's `/healthz`. Raises OptionError."""

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, EOFError, asyncio.LimitOverrunError):
            async with asyncio.timeout(_HEALTH_TIMEOUT_S):
                request = await reader.readuntil(b"\r\n\r\n")
            found = request.split()[1:2] == [b"/healthz"]  # as in `GET /healthz HTTP/1.1`
            status, body = ("200 OK", "flanneld is running") if found else ("404 Not Found", "")
            head = f"HTTP/1.1 {status}\r\nContent-Length: {len(body)}\r\nConnection: close"
            writer.write(f"{head}\r\n\r\n{body}".encode())

    try:
        return await asyncio.start_server(respond, address, port)
    except OSError as error:
        raise OptionError(f"cannot serve /healthz: {error.strerror}") from error
