"""The `cluster-health` command."""

from __future__ import annotations

import time

from services.etcd.client.errors import CORRUPT_HINT, NO_SPACE_HINT
from services.etcd.ctl.v2.commands.interrupt import exit_on_interrupt
from services.etcd.ctl.v2.errors import ExitCode, failure
from services.etcd.ctl.v2.invocation import Invocation
from services.etcd.ctl.v2.output import print_err, print_out
from services.etcd.ctl.v2.settings import connect
from services.etcd.v2.client import wire
from services.etcd.v2.client.errors import ClientError, TransportError
from services.etcd.v2.client.members import Member, Members
from services.etcd.v2.client.transport import Request, Transport

_INTERVAL_S = 10
_HINTS = {"ALARM NOSPACE": NO_SPACE_HINT, "ALARM CORRUPT": CORRUPT_HINT}


def cluster_health(invocation: Invocation) -> ExitCode:
    """Ask every member for its health, once or until interrupted."""
    if not invocation.get_bool("forever"):
        return _check_cluster(invocation, forever=False)
    with exit_on_interrupt():
        return _check_cluster(invocation, forever=True)


def _check_cluster(invocation: Invocation, *, forever: bool) -> ExitCode:
    try:
        cluster = connect(invocation, sync=False)
    except ClientError as error:
        raise failure(error) from error
    try:
        members = Members(cluster).all()
    except ClientError as error:
        print_out("cluster may be unhealthy: failed to list members")
        raise failure(error) from error
    # A member without a quorum reports that only after its own request has timed out.
    timeout = 2 * invocation.get_duration("total-timeout")
    while True:
        healthy = [_check_member(cluster.transport, member, timeout) for member in members]
        if all(healthy):
            state = "healthy"
        elif any(healthy):
            state = "degraded"
        else:
            state = "unavailable"
        print_out(f"cluster is {state}")
        if not forever:
            return ExitCode.OK if all(healthy) else ExitCode.UNHEALTHY
        print_out("", f"next check after {_INTERVAL_S} second...", "")
        time.sleep(_INTERVAL_S)


def _check_member(transport: Transport, member: Member, timeout: float) -> bool:
    """Print the verdict of the member's first URL that responds. Return whether it is healthy."""
    for url in member.client_urls:
        try:
            healthy, reason = _health(transport, f"{url}/health", timeout)
        except ClientError as error:
            print_out(f"failed to check the health of member {member.id} on {url}: {error.message}")
            continue
        state = "healthy" if healthy else "unhealthy"
        cause = f" ({reason})" if reason else ""
        print_out(f"member {member.id} is {state}: got {state} result from {url}{cause}")
        if hint := _HINTS.get(reason):
            print_err(f"hint: {hint}")
        return healthy
    reason = "no available published client urls"
    if member.client_urls:
        reason = f"[{' '.join(member.client_urls)}] are all unreachable"
    print_out(f"member {member.id} is unreachable: {reason}")
    return False


def _health(transport: Transport, url: str, timeout: float) -> tuple[bool, str]:
    """Return whether a member is healthy, and the reason that it gives if it is not."""
    deadline = time.monotonic() + timeout
    try:
        response = transport.send(url, Request("GET", ""), "", deadline, deadline)
    except TimeoutError as error:
        raise ClientError(f'Get "{url}": context deadline exceeded') from error
    except TransportError as error:
        raise ClientError(f'Get "{url}": {error.message}') from error
    document = wire.decode(response)
    return document.get("health") in ("true", True), wire.field(document, "reason", "")
