"""Test helpers: this server and upstream etcd with `--enable-v2`, and a plain HTTP client."""

from __future__ import annotations

import http.client
import json
import sys
from collections.abc import Mapping
from contextlib import AbstractContextManager, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from services.etcd.client.testkit import TestCluster, cluster

OURS = (sys.executable, "-m", "services.etcd.server", "--unsafe-no-fsync")
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
TIMEOUT = 30.0


def ours(
    directory: Path, size: int = 1, options: Mapping[str, str] | None = None, scheme: str = "http"
) -> AbstractContextManager[TestCluster]:
    """Run a cluster of this server. BUILD must list services/etcd/server as a dependency."""
    return _cluster(directory / "ours", size, OURS, options, scheme)


def upstream(
    directory: Path, size: int = 1, options: Mapping[str, str] | None = None, scheme: str = "http"
) -> AbstractContextManager[TestCluster]:
    """Run a cluster of upstream etcd."""
    return _cluster(directory / "upstream", size, (), options, scheme)


def _cluster(
    directory: Path,
    size: int,
    program: tuple[str, ...],
    options: Mapping[str, str] | None,
    scheme: str,
) -> AbstractContextManager[TestCluster]:
    directory.mkdir(parents=True, exist_ok=True)
    flags = {"enable-v2": "true", **(options or {})}
    return cluster(directory, size, program, flags, scheme=scheme)


@dataclass(frozen=True, slots=True)
class Answer:
    """An HTTP response. Header names are lowercase."""

    status: int
    headers: dict[str, str]
    body: bytes

    def json(self) -> Any:
        """Parse the body."""
        return json.loads(self.body)


def send(
    endpoint: str,
    method: str,
    target: str,
    body: str | bytes | None = None,
    headers: Mapping[str, str] | None = None,
) -> Answer:
    """Send one request to `host:port`. A body is a form, unless `headers` give another type."""
    fields = dict(headers or {})
    if body is not None and "content-type" not in map(str.lower, fields):
        fields |= FORM
    with closing(http.client.HTTPConnection(endpoint, timeout=TIMEOUT)) as connection:
        connection.request(method, target, body.encode() if isinstance(body, str) else body, fields)
        response = connection.getresponse()
        received = {name.lower(): value for name, value in response.getheaders()}
        return Answer(response.status, received, response.read())
