"""`V2Store`, the entry point for v2 requests on one member."""

from __future__ import annotations

from collections.abc import Callable

from services.etcd.api.backend import Backend
from services.etcd.api.errors import EtcdError
from services.etcd.auth.model import AuthInfo
from services.etcd.v2.store.errors import V2Error
from services.etcd.v2.store.model import Event, Write

Outcome = Event | V2Error | EtcdError
Done = Callable[[Outcome], None]
Deliver = Callable[[Event | V2Error], bool]


class Watch:
    start_index: int

    def resume(self) -> None:
        raise NotImplementedError

    def cancel(self) -> None:
        raise NotImplementedError


class V2Store:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def get(self, path: bytes, recursive: bool = False) -> Event:
        raise NotImplementedError

    def quorum_get(self, path: bytes, recursive: bool, done: Done) -> None:
        raise NotImplementedError

    def write(self, request: Write, info: AuthInfo, done: Done) -> None:
        raise NotImplementedError

    def watch(self, path: bytes, recursive: bool, since: int, stream: bool, deliver: Deliver) -> Watch:
        raise NotImplementedError

    def stats(self) -> dict[str, int]:
        raise NotImplementedError
