"""The `endpoint health`, `endpoint status` and `endpoint hashkv` commands."""

from __future__ import annotations

import asyncio
import time

from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import methods
from services.etcd.client.client import Client
from services.etcd.client.errors import AuthError, EtcdError
from services.etcd.client.methods import Method, Q, R
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.commands.endpoints import selected_endpoints
from services.etcd.ctl.error_text import error_message, to_ctl_error
from services.etcd.ctl.errors import CtlError, ExitCode
from services.etcd.ctl.output.results import HashList, Health, HealthList, StatusList
from services.lib.cli.durations import format_duration

PROBED_KEY = b"health"
"""The key is arbitrary. Any linearizable read needs a quorum."""


async def health(ctx: CommandContext) -> None:
    """Check all endpoints concurrently, with a linearizable read and a query for alarms."""
    endpoints = await selected_endpoints(ctx)
    checked = await asyncio.gather(*(_health(ctx, endpoint) for endpoint in endpoints))
    rows = [row for row, _ in checked]
    if ctx.is_simple:  # The default output format, as opposed to a table or JSON.
        for row in rows:
            if row.error:
                ctx.warn(f"{row.endpoint} is unhealthy: failed to commit proposal: {row.error}")
    ctx.show(HealthList(tuple(rows)))
    if any(row.error for row in rows):
        raise CtlError("unhealthy cluster")
    # If members were restored from a snapshot with different settings, each may form a healthy
    # cluster of its own. With --cluster they should all be in one, so compare their cluster IDs.
    if ctx.invocation.get_bool("cluster") and len({cluster for _, cluster in checked}) > 1:
        found = ", ".join(f"{row.endpoint} is in {cluster:x}" for row, cluster in checked)
        raise CtlError(f"unhealthy cluster: the members have different cluster IDs: {found}")


async def _health(ctx: CommandContext, endpoint: str) -> tuple[Health, int]:
    """Return an endpoint's health, and the ID of its cluster, or 0 if a request has failed."""
    async with ctx.client(ctx.config((endpoint,))) as client:
        started = time.monotonic()
        try:
            await client.call(methods.RANGE, pb.RangeRequest(key=PROBED_KEY))
        except AuthError as error:
            # "permission denied" counts as healthy, because that response also needed a quorum.
            failure = "" if "permission denied" in error.message else error_message(error)
        except EtcdError as error:
            failure = error_message(error)
        else:
            failure = ""
        took = format_duration(time.monotonic() - started)
        cluster = 0
        if not failure:
            failure, cluster = await _alarms(client)
    return Health(endpoint, not failure, took, failure), cluster


async def _alarms(client: Client) -> tuple[str, int]:
    """Return an error text, which is "" if no alarm is active, and the cluster ID or 0."""
    request = pb.AlarmRequest(action=pb.AlarmRequest.GET)
    try:
        response = await client.call(methods.ALARM_LIST, request)
    except EtcdError:
        return "Unable to fetch the alarm list", 0
    names = "".join(f"{pb.AlarmType.Name(alarm.alarm)} " for alarm in response.alarms)
    return f"Active Alarm(s): {names}" if names else "", response.header.cluster_id


async def status(ctx: CommandContext) -> int:
    """Show the status of each reachable endpoint."""
    rows, failure = await _call_each(ctx, methods.STATUS, pb.StatusRequest(), "status")
    ctx.show(StatusList(tuple(rows)))
    return ExitCode.OK if failure is None else ExitCode.ERROR


async def hashkv(ctx: CommandContext) -> None:
    """Show the hash of the key-value history of each reachable endpoint."""
    request = pb.HashKVRequest(revision=ctx.invocation.get_int("rev"))
    rows, failure = await _call_each(ctx, methods.HASH_KV, request, "hash")
    ctx.show(HashList(tuple(rows)))
    if failure is not None:
        raise to_ctl_error(failure)


async def _call_each(
    ctx: CommandContext, method: Method[Q, R], request: Q, what: str
) -> tuple[list[tuple[str, R]], EtcdError | None]:
    """Send a request to each endpoint. Return the (endpoint, response) pairs and the last error."""
    rows = []
    failure: EtcdError | None = None
    async with ctx.client() as client:
        for endpoint in await selected_endpoints(ctx):
            try:
                rows.append((endpoint, await client.call(method, request, endpoint=endpoint)))
            except EtcdError as error:
                failure = error
                ctx.warn(
                    f"Failed to get the {what} of endpoint {endpoint} ({error_message(error)})"
                )
    return rows, failure
