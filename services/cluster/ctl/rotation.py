"""`fleetctl rotate-ca`, and waiting for a rotation while the caller's credentials follow it.

The cluster replaces its CA by itself, and the route `ca` reports the phase. In `distributing`, the
machines learn to trust the new CA. In `reissuing`, they get certificates from it. In `idle`, the
rotation is over, although some machines may be lagging: they have not caught up yet.

If the caller uses a person's certificate (`credentials.user_name`), that is from the old CA too.
So it is renewed during the wait, or the caller would be locked out.
"""

from __future__ import annotations

import getpass
import sys
import time
from collections.abc import Iterator, Sequence

from services.cluster.ca import own_ca
from services.cluster.ctl import arguments, credentials
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.ctl.flags import Arguments, UsageError
from services.lib.errors import StrakeError

POLL_S = 0.5
EXPLAIN_AFTER_S = 10.0
_MAX_OUTAGE_S = 60.0
_LAST_WORKERS_S = 5.0
"""How long to wait for workers to drop the old CA, once the members have."""
_PHASES = {
    "distributing": "Distributing the new CA",
    "reissuing": "Reissuing the machines' certificates",
}


def rotate(client: Client, flags: Arguments) -> int:
    """Start a rotation, unless one is running, and wait for it."""
    arguments.expect(flags)
    wants_own_ca = flags.ca_cert or flags.ca_key or flags.ca_dedicated
    if wants_own_ca and not (flags.ca_cert and flags.ca_key):
        raise UsageError("your own CA needs both --ca-cert and --ca-key")
    if flags.ca_cert and flags.self_signed:
        raise UsageError("--self-signed cannot be used with --ca-cert")
    current = arguments.call(client, "GET", "ca")
    # A rotation that is already running does not use --ca-cert. With that flag the request is
    # therefore always sent, so that the server refuses it.
    if current["phase"] == "idle" or flags.ca_cert:
        if credentials.user_name(flags):  # A person who cannot renew would be locked out.
            credentials.check(flags)
        authority = _own_authority(flags, current["cluster"]) if flags.ca_cert else ""
        request = {"authority": authority, "selfSigned": flags.self_signed}
        print_revoked(arguments.call(client, "POST", "ca/rotate", request)["revokedTokens"])
    else:
        print("A rotation is in progress")
    if flags.no_block:
        print("Triggered the rotation of the CA; when it is done, run `fleetctl user renew`")
    else:
        await_rotation(client, flags)
    return 0


def print_revoked(tokens: Sequence[str]) -> None:
    if tokens:
        print(f"Revoked the join tokens of the old CA: {', '.join(tokens)}", flush=True)


def _own_authority(flags: Arguments, cluster: str) -> str:
    certificates = arguments.read_file(flags.ca_cert)
    key = arguments.read_file(flags.ca_key)
    password = None
    if own_ca.is_encrypted(key):
        prompt = f"Passphrase of {flags.ca_key}: "
        typed = getpass.getpass(prompt) if sys.stdin.isatty() else sys.stdin.readline()
        password = typed.rstrip("\r\n").encode()
    try:
        now = time.time()
        dedicated = flags.ca_dedicated
        return own_ca.adopt(cluster, certificates, key, now, password, dedicated=dedicated).encode()
    except StrakeError as error:
        raise FleetError(f"Cannot use {flags.ca_cert}: {error.message}", error.hint) from error


def poll(client: Client, flags: Arguments, path: str) -> Iterator[Json]:
    """Yield a route's response again and again. Raises FleetError.

    Three failures are retried for up to `_MAX_OUTAGE_S`: 503, as during an election; 401; and no
    response at all, which has the code 0. The last two can mean that a rotation has replaced the
    CA of the caller's credentials.
    """
    started = answered = time.monotonic()
    while True:
        try:
            response = arguments.call(client, "GET", path)
        except ApiError as error:
            if error.code not in (0, 401, 503) or time.monotonic() > answered + _MAX_OUTAGE_S:
                raise
            if not error.code:  # There was no response, perhaps because the TLS handshake failed.
                _renew(client, flags)
        else:
            answered = time.monotonic()
            yield response
        # An attempt is two seconds, and 0 attempts mean no limit.
        limit_s = 2 * flags.block_attempts
        if limit_s > 0 and time.monotonic() - started > limit_s:
            hint = "the cluster goes on with it: see `fleetctl list-certificates`"
            raise FleetError("Timed out", hint)
        time.sleep(POLL_S)


def await_rotation(client: Client, flags: Arguments) -> None:
    """Wait until the members have dropped the old CA. Raises FleetError."""
    phase = ""
    phase_started = 0.0
    explained = False
    for progress in poll(client, flags, "ca"):
        members = progress["laggingMembers"]
        workers = progress["laggingWorkers"]
        if progress["phase"] != phase:
            phase = progress["phase"]
            phase_started = time.monotonic()
            explained = False
            if phase in _PHASES:
                print(_PHASES[phase], flush=True)
                _renew(client, flags)
        waited = time.monotonic() - phase_started
        awaits_workers = workers and waited <= _LAST_WORKERS_S
        if phase == "idle" and not members and not awaits_workers:
            break
        if waited > EXPLAIN_AFTER_S and (members or workers) and not explained:
            explained = True
            _print_awaited(members, workers)
    _conclude(progress, flags)


def _print_awaited(members: Sequence[str], workers: Sequence[str]) -> None:
    who = f"the members {', '.join(members)}" if members else f"{len(workers)} workers"
    print(f"Waiting for {who}; see `fleetctl list-certificates`", file=sys.stderr)


def _conclude(progress: Json, flags: Arguments) -> None:
    """Report the end of a rotation, and renew the caller's credentials."""
    print(f"The cluster has a new CA, with the fingerprint {progress['issuer']}")
    if workers := progress["laggingWorkers"]:
        print(f"WARNING: these workers have not caught up: {', '.join(workers)}", file=sys.stderr)
    if credentials.user_name(flags):
        credentials.renew(flags)
        print(f"Updated {flags.options.cert_file} and {flags.options.ca_file}")
    print("Everybody else who has credentials must run `fleetctl user renew`")
    print("New machines need `fleetctl token create --config` or `fleetctl member config`")


def _renew(client: Client, flags: Arguments) -> None:
    """Try to bring the caller's credentials up to date, and reconnect with them.

    A failure is ignored here. `await_rotation` renews them once more at its end, and reports the
    error if that fails too.
    """
    try:
        if credentials.user_name(flags):
            credentials.renew(flags)
    except FleetError:
        return
    client.close()
