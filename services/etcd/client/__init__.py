"""An asyncio client for the etcd v3 API. It works with any etcd v3 cluster.

    from services.etcd.client import Client, ClientConfig, Compare, Put, Txn

    async with Client(ClientConfig(endpoints=("10.0.0.1:2379", "10.0.0.2:2379"))) as etcd:
        await etcd.kv.put("config/color", "blue")
        async with etcd.watch("config/", prefix=True) as watch:
            await watch.created()  # Every change from here on is delivered.
            async for batch in watch: ...
        async with etcd.session(ttl=10) as session, etcd.lock(session, "reboot"): ...

Guarantees:
1. A request is retried, on the same or another endpoint, only if a retry cannot change the outcome.
   Otherwise a lost response raises `OutcomeUnknownError`.
2. A watch delivers every event exactly once and in order, across reconnects and member failures. If
   the history has been compacted, it raises `CompactedError`.
3. The client considers a lease lost no later than the server expires it.
4. Every wait is bounded, either by a timeout or by the caller.

A watch begins when the server has created it, not when `etcd.watch()` returns or its block is
entered. A change before that is missed. Await `created()` before you cause or expect a change, or
read the keys first and pass the revision of that response plus 1 as `start_revision`.

The parts, from top to bottom:

    client                         the `Client` class
    lock, election, queue_key, session
                                   concurrency recipes, with the same key layout as etcd's Go client
    kv, leases, watch, cluster, maintenance, auth
                                   one module for each etcd service
    watch_state                    tracks where a watch resumes
    calls                          executes RPCs
    links, credentials, diagnosis  connections; TLS; finding out why an endpoint is unusable
    methods, retry                 the table of gRPC methods, and the retry policy
    decode, results                the conversion from protobuf, and the result types
    ops                            builds key-value operations
    config, endpoints              the client's configuration, and the parsing of endpoints
    gateway                        a client of the JSON gateway, for daemons that must stay small
    json_api                       single requests to one member over HTTP, blocking or not
    discovery                      a client of a discovery service
    options                        the server's settings, for programs that check them or look for
                                   the local server
    errors                         the exceptions

`gateway`, `json_api`, `discovery` and `options` load neither gRPC nor protobuf.

The exported names are imported lazily, because importing gRPC is slow.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from services.etcd.client.client import Client as Client
    from services.etcd.client.config import ClientConfig as ClientConfig
    from services.etcd.client.config import Credentials as Credentials
    from services.etcd.client.config import Tls as Tls
    from services.etcd.client.election import Election as Election
    from services.etcd.client.errors import AuthenticationError as AuthenticationError
    from services.etcd.client.errors import AuthError as AuthError
    from services.etcd.client.errors import CompactedError as CompactedError
    from services.etcd.client.errors import ConfigError as ConfigError
    from services.etcd.client.errors import DeadlineError as DeadlineError
    from services.etcd.client.errors import EtcdError as EtcdError
    from services.etcd.client.errors import LeaseLostError as LeaseLostError
    from services.etcd.client.errors import LeaseNotFoundError as LeaseNotFoundError
    from services.etcd.client.errors import OutcomeUnknownError as OutcomeUnknownError
    from services.etcd.client.errors import ServerError as ServerError
    from services.etcd.client.lock import Lock as Lock
    from services.etcd.client.ops import Compare as Compare
    from services.etcd.client.ops import Delete as Delete
    from services.etcd.client.ops import Get as Get
    from services.etcd.client.ops import Put as Put
    from services.etcd.client.ops import SortOrder as SortOrder
    from services.etcd.client.ops import SortTarget as SortTarget
    from services.etcd.client.ops import Txn as Txn
    from services.etcd.client.results import Event as Event
    from services.etcd.client.results import EventType as EventType
    from services.etcd.client.results import KeyValue as KeyValue
    from services.etcd.client.results import WatchBatch as WatchBatch
    from services.etcd.client.session import Session as Session
    from services.etcd.client.watch import Watch as Watch

_MODULE_BY_NAME = {
    "AuthError": "errors",
    "AuthenticationError": "errors",
    "Client": "client",
    "ClientConfig": "config",
    "CompactedError": "errors",
    "Compare": "ops",
    "ConfigError": "errors",
    "Credentials": "config",
    "DeadlineError": "errors",
    "Delete": "ops",
    "Election": "election",
    "EtcdError": "errors",
    "Event": "results",
    "EventType": "results",
    "Get": "ops",
    "KeyValue": "results",
    "LeaseLostError": "errors",
    "LeaseNotFoundError": "errors",
    "Lock": "lock",
    "OutcomeUnknownError": "errors",
    "Put": "ops",
    "ServerError": "errors",
    "Session": "session",
    "SortOrder": "ops",
    "SortTarget": "ops",
    "Tls": "config",
    "Txn": "ops",
    "Watch": "watch",
    "WatchBatch": "results",
}

__all__ = tuple(_MODULE_BY_NAME)


def __getattr__(name: str) -> object:
    module = _MODULE_BY_NAME.get(name)
    if module is None:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{module}"), name)
