"""`fleetctl join`: make the machine that runs the command a worker of a secure cluster."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path

from services.cluster.ca import seed, token
from services.cluster.ca.token import Token
from services.cluster.ctl import local
from services.cluster.setup import markers, system, worker
from services.fleet.ctl.flags import Arguments, UsageError
from services.lib.errors import StrakeError
from services.lib.machine import identity
from services.lib.machine.identity import PATHS
from services.lib.systemd import systemctl
from services.lib.systemd.machine_id import read as read_machine_id
from services.lib.text import textfile

_TOKEN_LINE = re.compile(r"^\s*(fleet1\.\S+)\s*$", re.MULTILINE)


def join(flags: Arguments) -> int:
    if len(flags.args) != 1:
        raise UsageError("One file with a join token must be provided, or - for standard input")
    with local.reporting("join"):
        given = read_token(flags.args[0])
        local.require_root("the machine that joins")
        with system.exclusive():
            _check_state(given, flags.force)
            before = identity.load()
            joined, network = worker.join(given, read_machine_id())
            # The markers are files that later boots read. The machine's config may have a *seed*, a
            # file that names the cluster to join. After `fleetctl leave` or with --force, that may
            # be another cluster than the one just joined, so later boots must ignore the seed.
            if markers.LEFT.get(PATHS) or flags.force:
                markers.OVERRIDES_SEED.set(PATHS)
                markers.LEFT.clear(PATHS)
            system.show_problem(PATHS, "")  # Remove any message about joining from the login.
            _start_units(network)
            worker.confirm(joined)
            markers.JOINING.clear(PATHS)
    print(f"This machine has joined the cluster {joined.name} as a worker")
    if before and (lost := sorted(before.metadata.items() - joined.metadata.items())):
        pairs = ", ".join(f"{key}={value}" for key, value in lost)
        print(
            f"WARNING: the new token lacks the metadata {pairs}, so units that need it move away."
            " To restore it, use `fleetctl metadata set`.",
            file=sys.stderr,
        )
    return 0


def read_token(source: str) -> Token:
    """Read a token, or a worker's config that contains one. Raises StrakeError."""
    if "fleet1." in source and not os.path.exists(source):
        raise StrakeError(
            "other users can see a token on the command line",
            "revoke this one, and pass the next in a file or on standard input",
        )
    if source == "-":
        text = textfile.decode(sys.stdin.buffer.read(), "standard input")
    else:
        text = textfile.read(Path(source))
    # A worker's config begins with a comment, and has the token on a line of its own.
    line = _TOKEN_LINE.search(text) if text.lstrip().startswith("#") else None
    return token.parse(line[1] if line else text)


def _check_state(given: Token, force: bool) -> None:
    """Raise StrakeError unless the machine is in no cluster, or is a worker of the token's cluster.

    A machine whose config has a member's seed counts as a member even before it has joined, unless
    it has left that cluster. A worker recognizes its own cluster by the token's CA. With `force`,
    a worker accepts a token with any CA.
    """
    own = identity.load()
    will_be_member = (
        not (own or markers.LEFT.get(PATHS)) and (seed.DIRECTORY / seed.MEMBER_FILE).exists()
    )
    if (own and own.is_member) or will_be_member:
        hint = "use `fleetctl member demote` or `fleetctl leave`, or reset it"
        raise StrakeError("this machine is a member of a cluster", hint)
    if systemctl.value("etcd.service", "MainPID") != "0":
        raise StrakeError("this machine runs etcd", "remove its member and stop etcd.service first")
    if own and not force and given.ca_fingerprint not in token.fingerprints(PATHS.ca.read_text()):
        raise StrakeError(
            f"this machine is a worker of the cluster {own.name}, and the token has another CA",
            "if that cluster was restored from before a rotation of its CA, pass --force; to join"
            " another, first run `sudo fleetctl leave`, or reset the machine",
        )


def _start_units(network: bool) -> None:
    """Start fleetd, and flanneld if the cluster has a container `network`.

    The units that were skipped at boot, because the machine had not joined, are started too.
    `JOIN_UNIT`, which joins automatically, is no longer needed: it is stopped, and any failure of
    it is cleared.
    """
    units = ("fleet.service", "flanneld.service") if network else ("fleet.service",)
    if not (seed.DIRECTORY / seed.WORKER_FILE).exists():  # Otherwise the config starts them.
        systemctl.run("enable", *units)
    systemctl.run("stop", system.JOIN_UNIT)
    system.start_skipped()
    systemctl.run("restart", *units)
    if systemctl.value(system.JOIN_UNIT, "ActiveState") == "failed":
        systemctl.run("reset-failed", system.JOIN_UNIT)
