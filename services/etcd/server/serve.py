"""Server startup and graceful shutdown."""

from __future__ import annotations

import asyncio
import logging
import math
import os
import platform
import time
from collections.abc import Awaitable, Callable
from itertools import chain
from pathlib import Path
from typing import Any

from services.etcd.auth.tokens import create_token_provider
from services.etcd.client.errors import OptionError
from services.etcd.daemon.config import Compaction, Config
from services.etcd.daemon.errors import ClusterFullError
from services.etcd.daemon.listeners import bind_url
from services.etcd.daemon.process import stop_signal, unless_stopped
from services.etcd.member.node import Node
from services.etcd.member.startup import bootstrap, discovery_protocol, force_new_cluster
from services.etcd.mvcc.lessor import Lessor
from services.etcd.mvcc.store import Store
from services.etcd.peers.rpc_client import call_url
from services.etcd.ports import certificates, open_access, tls
from services.etcd.ports.client_ports import ClientPorts
from services.etcd.state.backend import Settings
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.layout import DataDir
from services.lib.runtime import compiled, tasks
from services.lib.systemd.notify import sd_notify

log = logging.getLogger("strake.etcd.server")

_GRACE = 3.0


def _min_lease_ttl(config: Config) -> int:
    """Return the minimum lease TTL in seconds.

    As in upstream etcd, it is 1.5 election timeouts, so that a lease survives an election.
    """
    election_ticks = int(config.election / config.heartbeat + 0.5)
    ttl_ticks = 3 * election_ticks // 2
    return math.ceil(ttl_ticks * config.heartbeat)


async def serve(config: Config) -> int:
    """Run a member or a proxy until it receives a signal, is removed or fails.

    Return the exit status, which is 0 after a signal or a removal from the cluster.

    Raises ServerError, StorageError, TransportError.
    """
    stopped = stop_signal()
    config = certificates.ensure_auto_tls(config)
    data = DataDir(config.data_dir, config.wal_dir, fsync=not config.extra["unsafe_no_fsync"])
    ports = ClientPorts(config, tls.client_tls_config(config.client_tls, config.extra))
    discovered: tuple[str, ...] = ()
    if not _starts_as_proxy(config, data):
        try:
            return await _serve_member(config, data, ports, stopped)
        except ClusterFullError as full:
            if not config.falls_back_to_proxy:
                raise
            discovered = full.peer_urls
        log.warning("discovery cluster is full, falling back to proxy")
        data.remove_unused_member()
    elif data.cluster_file.exists():
        data.remove_unused_member()  # left by a release without proxy mode, after a rollback
    if config.extra["strict_cert_auth"]:
        raise OptionError(
            "--strict-cert-auth cannot be used by a proxy, which does not know the users",
            "let the clients connect to the members",
        )
    # Imported lazily, because a member does not need it.
    from services.etcd.proxy.http.serve import Proxy

    await unless_stopped(Proxy(config, ports).run(discovered), stopped)
    return 0


def _starts_as_proxy(config: Config, data: DataDir) -> bool:
    """Decide the role. As in upstream etcd, the data directory takes precedence over the flags."""
    wants_proxy = config.extra["proxy"] != "off"
    was_proxy = data.cluster_file.exists()
    if data.exists:
        if wants_proxy or was_proxy:
            log.warning("%s holds a member's data; starting as a member, not a proxy", data.path)
        return False
    if was_proxy and not wants_proxy:
        text = "%s belongs to a proxy; starting as a proxy (to start a member, delete %s)"
        log.warning(text, data.path, data.cluster_file.parent)
    return wants_proxy or was_proxy


async def _serve_member(
    config: Config, data: DataDir, ports: ClientPorts, stopped: asyncio.Future[str]
) -> int:
    contexts = tls.peer_contexts(config.peer_tls, config.extra)
    machine = new_state_machine(config)
    peer_sockets = {url: bind_url(url) for url in config.peer_listeners}
    discover = discovery_protocol.discover if config.uses_discovery else None
    preparing = bootstrap.prepare(config, data, machine, _member_fetcher(contexts.client), discover)
    try:
        # Discovery can wait indefinitely for other members, so a signal must cancel it.
        start_state = await unless_stopped(preparing, stopped)
    except ClusterFullError:
        for sock in chain.from_iterable(peer_sockets.values()):
            sock.close()
        raise
    if start_state is None:  # A signal arrived first.
        return 0
    if config.extra["force_new_cluster"]:
        start_state = force_new_cluster.force_single_member(data, machine, start_state)
    node = Node(config, settings_of(config), data, machine, start_state, contexts, ports.flush)
    if runtime_directory := os.environ.get("RUNTIME_DIRECTORY"):
        node.alarm_report.directory = Path(runtime_directory)
    _warn_if_v2_lacks_compaction(config)
    await node.start(peer_sockets)
    try:
        return await _run_node(config, node, ports, stopped)
    finally:
        await node.stop()


def _warn_if_v2_lacks_compaction(config: Config) -> None:
    compaction_is_off = config.compaction == Compaction()
    if config.extra["enable_v2"] and compaction_is_off:
        log.warning(
            "automatic compaction is off, so every v2 write and TTL refresh is kept until the "
            "store is full",
            extra={"fields": {"hint": "set --auto-compaction-retention, for example to 1h"}},
        )


async def _run_node(
    config: Config, node: Node, ports: ClientPorts, stopped: asyncio.Future[str]
) -> int:
    """Serve clients once the member has joined, then shut down and return the exit status.

    The member ends on a signal (`stopped`), or by itself (`node.ended`) after a removal or a fatal
    error. `node.refusal` is the error that forbids it to take part in Raft, and is raised.
    """
    await ports.open_metrics(node)
    ends: tuple[asyncio.Future[Any], ...] = (stopped, node.ended)
    async with tasks.running(node.joined()) as (joining,):
        await asyncio.wait((*ends, joining), return_when=asyncio.FIRST_COMPLETED)
        if joining.done():
            open_access.report(config, node.machine, os.environ.get("RUNTIME_DIRECTORY", ""))
            await ports.open_clients()
            if joining.result():  # False if the member failed before it had caught up.
                _report_ready(node)
            await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
    stop_reason = node.ended.result() if node.ended.done() else None
    if node.refusal is not None:
        await ports.close(0.0)
        raise node.refusal
    if stop_reason is None:
        log.info("received signal; shutting down", extra={"fields": {"signal": stopped.result()}})
    elif stop_reason.removed:
        log.warning("server error", extra={"fields": {"error": stop_reason.reason}})
        hint = "if a peer was started with --force-new-cluster, it may lack writes that are here"
        log.warning(
            "data-dir used by this member must be removed", extra={"fields": {"hint": hint}}
        )
    else:
        log.error("stopping after a fatal error: %s", stop_reason.reason)
    sd_notify("STOPPING=1")
    await node.transfer_leadership()
    await ports.close(_GRACE if stop_reason is None else 0.0)
    return 0 if stop_reason is None or stop_reason.removed else 1


def _report_ready(node: Node) -> None:
    """Report readiness in the log and to systemd.

    Dependent units and rolling restarts wait for the notification, and scripts match the log
    message.
    """
    modules = "with compiled modules" if compiled.is_active() else "without compiled modules"
    log.info("running on Python %s, %s", platform.python_version(), modules)
    log.info(
        "ready to serve client requests",
        extra={"fields": {"member": f"{node.member_id:x}", "cluster": f"{node.cluster_id:x}"}},
    )
    sd_notify("READY=1")


def new_state_machine(config: Config) -> StateMachine:
    """Return an empty state machine for a member."""
    flags = config.extra
    tokens = create_token_provider(flags["auth_token"], float(flags["auth_token_ttl"]), time.time)
    return StateMachine(Store(Lessor(_min_lease_ttl(config))), tokens)


def settings_of(config: Config) -> Settings:
    """Return the limits and options of a member's services."""
    flags = config.extra
    return Settings(
        max_request_bytes=flags["max_request_bytes"],
        max_txn_ops=flags["max_txn_ops"],
        quota_bytes=config.quota,
        progress_interval=flags["experimental_watch_progress_notify_interval"],
        bcrypt_cost=flags["bcrypt_cost"],
        client_cert_auth=config.client_tls.client_auth,
        strict_cert_auth=flags["strict_cert_auth"],
        strict_cert_auth_deferred=flags["strict_cert_auth_deferred"],
    )


def _member_fetcher(context: Any) -> Callable[[str], Awaitable[dict[str, Any]]]:
    async def fetch_members(url: str) -> dict[str, Any]:
        return await call_url(url, {"ask": "members"}, context)

    return fetch_members
