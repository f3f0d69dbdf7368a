"""The API and the engine, which every machine runs unless it is a worker of a secure cluster.

A member of a secure cluster serves the API twice: on the cluster's port, where certificates decide
the access, and on its other sockets.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import math
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from services.cluster.daemon import serving
from services.cluster.daemon.worker_routes import WorkerRoutes
from services.cluster.hosting import FeatureHost
from services.cluster.supervision import supervise
from services.etcd.client.gateway import GatewayClient
from services.fleet.agent.agent import RETRY_DELAY_S, Agent
from services.fleet.api.access import Access
from services.fleet.api.gates import ClusterGate
from services.fleet.api.handler import Api
from services.fleet.api.registry_backend import RegistryBackend
from services.fleet.api.routes import Route
from services.fleet.api.server import Listener
from services.fleet.client import settings
from services.fleet.engine.leader import TTL_S, Engine
from services.fleet.registry import Registry, Store, StoreError, variables
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.members import Members
from services.fleet.registry.migration import PREFIX as OLD_PREFIX
from services.fleet.registry.migration import V2Keys, migrate
from services.fleet.registry.retry import Retry
from services.fleet.registry.store import PREFIX

log = logging.getLogger("strake.fleet")


async def run(
    host: FeatureHost,
    agent: Agent,
    etcd_members: Members,
    access: Callable[[], Access],
    routes: Sequence[Route],
    listeners: list[Listener],
) -> None:
    """Serve the API and run the engine, after the agent's first attempt to join the cluster."""
    config = host.settings()
    registry = host.registry
    backend = RegistryBackend(registry, etcd_members.health)
    make_api = partial(Api, backend, access, host.metrics, lambda: agent.join_error)
    await agent.join_attempted.wait()
    async with asyncio.TaskGroup() as group:
        gate = None
        if host.identity:
            gate = serving.shared_gate(host.users, access, host.identity.paths)
            cluster_listeners = list(filter(serving.is_cluster_port, listeners))
            listeners = [listener for listener in listeners if listener not in cluster_listeners]
            secure_routes = (*routes, *WorkerRoutes(registry.store).routes)
            cluster_api = make_api(secure_routes, ClusterGate(host.users, access))
            group.create_task(
                serving.serve_cluster(cluster_api, cluster_listeners, host.identity.paths)
            )
        group.create_task(
            serving.serve_until_cancelled(make_api(routes, gate), listeners, config.api_tls)
        )
        if not config.disable_engine:
            # A dead machine's units move after `agent_ttl`, say 30 s. That machine may have been
            # the leader. So leadership expires within 15 s, and a new leader is there in time.
            ttl = min(TTL_S, math.ceil(config.agent_ttl / 2))
            engine = Engine(registry, host.machine_id, ttl, host.metrics, host.leadership)
            old_registry = GatewayStore(host.etcd, _old_prefix(config))
            group.create_task(_lead(registry, old_registry, engine, agent, config))
            sweep = partial(host.leadership.run, partial(variables.sweep, registry.store))
            group.create_task(supervise("variables", sweep))


async def _lead(
    registry: Registry, old_registry: Store, engine: Engine, agent: Agent, config: settings.Settings
) -> None:
    """Open the registry and run the engine.

    This first waits while `agent.join_error` is set, as when another machine has this machine's ID.
    """
    while agent.join_error:
        await asyncio.sleep(RETRY_DELAY_S)
    retry = Retry(RETRY_DELAY_S)
    while True:
        try:
            await registry.open(old_registry)
            break
        except StoreError as error:
            if retry.is_news(error):
                log.info("engine is waiting for the registry: %s", error)
            await asyncio.sleep(RETRY_DELAY_S)
    async with asyncio.TaskGroup() as group:
        group.create_task(_migrate_v2(registry.store, config), name="fleet-migration")
        await engine.run()


async def _migrate_v2(store: Store, config: settings.Settings) -> None:
    """Migrate fleet 1.0's units from an etcd v2 store.

    The setting `take_over_from` may name the endpoints of another etcd, which is then retried until
    it responds. Without it, the cluster's own etcd is read, with as many attempts as it has
    configured endpoints.
    """
    endpoints = config.take_over_from
    last_error = ""
    client = GatewayClient(replace(config.etcd, servers=endpoints or config.etcd.servers))
    attempts = itertools.count() if endpoints else range(len(config.etcd.servers))
    for _ in attempts:
        try:
            count = await migrate(store, V2Keys(client, _old_prefix(config)))
        except StoreError as error:
            if error.message != last_error:
                log.warning("cannot read the fleet 1.0 registry: %s", error.message)
            last_error = error.message
            await asyncio.sleep(RETRY_DELAY_S)
        else:
            if count or endpoints:
                log.info("migrated %d units from fleet 1.0", count)
            return


def _old_prefix(config: settings.Settings) -> str:
    """Return fleet 1.0's key prefix. A custom `etcd_key_prefix` applies to both versions."""
    return OLD_PREFIX if config.etcd_key_prefix == PREFIX else config.etcd_key_prefix
