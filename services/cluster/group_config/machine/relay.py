"""Reads from etcd for the jobs of the config service; see `services.config.group_config.agent`.

A job sends one line of JSON, and gets one line back:

    {"keys": ["/app"]}           returns the values of `/app` and of all keys below it. If they
                                 cannot be read, a message takes the place of the values
    {"keys": []}                 tests that etcd is reachable. `is_member` in the response says
                                 whether a healthy etcd runs on this machine
    {"keys": [], "paths": true}  also tests the connections that the cluster needs, such as those to
                                 a member's ports, which a config's firewall rules might block

If etcd cannot be reached, the response has only `error`.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path
from urllib.parse import urlsplit

from services.cluster.group_config import keys
from services.cluster.group_config.machine import ranges
from services.cluster.hosting import FeatureHost
from services.etcd.client.json_api import Json
from services.fleet.registry import StoreError
from services.lib.runtime.tasks import until_first_error

_LOOPBACK = ("127.0.0.1", "::1", "localhost")
_MAX_KEYS = 20_000


async def serve(host: FeatureHost, directory: Path) -> None:
    """Serve requests on a socket in a directory that only root can enter, until cancelled."""

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, *keys.DECODE_ERRORS):
            request = json.loads(await reader.readline())
            try:
                names = request["keys"]
                response = await _read(host, names) if names else await _probe(host)
                if request.get("paths"):
                    from services.cluster.group_config.machine import reach

                    response["paths"] = await reach.examine(host, response["is_member"])
            except StoreError as error:
                response = {"error": error.message}
            writer.write(json.dumps(response).encode() + b"\n")
            await writer.drain()

    directory.mkdir(0o700, parents=True, exist_ok=True)
    with closing(await asyncio.start_unix_server(handle, directory / "agent.sock")):
        await asyncio.Event().wait()


async def _probe(host: FeatureHost) -> Json:
    """Read over a new connection, because a firewall rule may spare the established ones."""
    host.etcd.close()
    await host.registry.store.get([keys.TARGETS + host.machine_id])
    own = (*_LOOPBACK, host.machine().address)
    local = [url for url in host.etcd.servers if urlsplit(url).hostname in own]
    problems = await until_first_error(*map(host.etcd.health, local))
    return {"keys": {}, "is_member": "" in problems}  # A healthy etcd has the problem "".


async def _read(host: FeatureHost, names: Sequence[str]) -> Json:
    """Read all keys at one revision, so that a template never mixes old values with new ones."""
    results: dict[str, dict[str, str] | str] = {}
    options = {"limit": str(_MAX_KEYS)}
    for name in names:
        try:
            _, response = await ranges.read(host.etcd, name, options)
        except ranges.DeniedError as error:
            results[name] = error.message
            continue
        # The first successful read fixes the revision for all later ones.
        options.setdefault("revision", response["header"]["revision"])
        values = {ranges.decode(kv["key"]): kv.get("value", "") for kv in response.get("kvs", ())}
        if response.get("more"):
            results[name] = f"there are more than {_MAX_KEYS} keys below {name}"
        else:
            results[name] = {
                key: ranges.decode(value)
                for key, value in values.items()
                if ranges.covers(name, key)
            }
    # Only `_probe` finds out whether this is a member.
    return {"keys": results, "is_member": False}
