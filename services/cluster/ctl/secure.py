"""`fleetctl secure`: secure an open cluster while it runs.

Securing has two stages:

1. *Prepare*: every machine gets a certificate and moves to TLS. The ports without TLS still work,
   so the cluster is still open. `--keep-open` stops here, so that other clients can be moved too.
2. *Close*: etcd's authentication is enabled, and the ports without TLS are closed.

A survey before them checks that the cluster is ready, and an audit afterwards lists what strangers
may have added. `Procedure` orders the steps, and this module runs each on a machine over SSH.

`cluster init` writes the seed into the members' config, from which it is read here.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import textwrap
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from services.cluster.ca.seed import MemberSeed
from services.cluster.secure.facts import ClusterFacts, SecuringError
from services.cluster.secure.procedure import Procedure
from services.cluster.setup import env_file
from services.fleet import addresses
from services.fleet.client import ssh
from services.fleet.client.errors import FleetError
from services.fleet.ctl.flags import Arguments, UsageError
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.text import textfile
from services.lib.text.controls import printable

_TOO_OLD = 86
"""The exit status of `_REMOTE` on a release that lacks the program for the steps."""
_REMOTE = (
    "cd /usr/lib/strake/python/services &&"
    " if test -d cluster/securing; then"
    " exec sudo -n /usr/lib/strake/configure services.cluster.securing {step};"
    " elif test -d fleet/securing; then"
    " exec sudo -n /usr/lib/strake/configure services.fleet.securing {step};"
    " fi;"
    f" exit {_TOO_OLD}"
)
"""The command that runs a step. The last base that has the program in `fleet` is 2027-01-05."""
_SSH_OPTIONS = ("-T", "-o", "ServerAliveInterval=10")
_JSON_BLOCK = re.compile(r"^( +)\{\n.*?^\1\}$", re.MULTILINE | re.DOTALL)
"""A JSON object in a YAML block scalar. fleetctl may be installed without a YAML parser."""


def secure(flags: Arguments) -> int:
    """Survey, prepare, close and audit the cluster. Raises UsageError and FleetError."""
    if len(flags.args) != 1:
        raise UsageError("The directory that `cluster init` has written must be provided")
    directory = Path(flags.args[0])
    resume_hint = ""  # until the first change, there is nothing to resume
    try:
        seed = read_seed(directory)
        workers = [addresses.parse(host) for host in flags.workers.replace(",", " ").split()]
        procedure = Procedure(seed, workers, partial(_call, flags), _say)
        survey = procedure.survey(flags.allow_outage)
        for line in notes(survey.cluster, seed):
            _say(line)
        if flags.dry_run:
            _say("The cluster can be secured. Nothing was changed.")
            return 0
        _ensure_passphrase(directory / env_file.PASSPHRASE_FILE)
        resume_hint = "remove the cause, and run the same command again to continue"
        procedure.prepare(survey)
        requires_auth_already = survey.cluster.has_auth  # an earlier run has got that far
        if flags.keep_open and not requires_auth_already:
            _say(
                "All machines use TLS. The cluster is open until you run this without --keep-open."
            )
            return 0
        procedure.secure(survey)
        _report(procedure.audit(survey), directory, seed)
    except StrakeError as error:
        message = "\n".join(map(printable, error.message.split("\n")))
        hint = error.hint or resume_hint
        raise FleetError(f"Unable to secure the cluster: {message}", hint) from error
    return 0


def _ensure_passphrase(path: Path) -> None:
    """Give a passphrase for backups to a directory from the `cluster init` of an older release."""
    if os.path.lexists(path):
        return
    try:
        files.write(path, env_file.new_passphrase().encode(), mode=0o600)
    except OSError as error:
        raise SecuringError(f"cannot write {path}: {error.strerror}") from error
    _say(f"Wrote {path}. Keep a copy of it, because nothing else opens the cluster's backups.")


def read_seed(directory: Path) -> MemberSeed:
    """Return the seed in the members' config. Raises StrakeError."""
    hint = "create it with `cluster init DIRECTORY --members` and the addresses of etcd's members"
    configs = (directory / name for name in ("member.yaml", "member.bu"))
    config = next(filter(Path.exists, configs), None)
    if config is None:
        raise SecuringError(f"{directory} has no member.yaml", hint)
    blocks = (match[0] for match in _JSON_BLOCK.finditer(textfile.read(config)))
    # Of the config's JSON files, the seed is the one with the field "authority", which is the CA.
    seed = MemberSeed.decode(next((block for block in blocks if '"authority"' in block), ""))
    if not seed.members:
        raise SecuringError(f"{config} was made with --discovery", hint)
    return seed


def notes(cluster: ClusterFacts, seed: MemberSeed) -> Iterator[str]:
    """Yield what the owner should know before the cluster is secured."""
    granted = seed.bootstrap.grants
    if ungranted := [prefix for prefix in cluster.prefixes if not prefix.startswith(granted)]:
        yield "Applications on workers will need `fleetctl grant add PREFIX` for these keys:"
        yield from (f"  {prefix}" for prefix in ungranted)
    if cluster.absent:
        yield "These machines have left or are down. They can come back only with `fleetctl join`:"
        yield from (f"  {machine_id}" for machine_id in cluster.absent)


def _report(found: Mapping[str, list[str]], directory: Path, seed: MemberSeed) -> None:
    """Print the outcome. `found` has what the audit found in the cluster, by kind."""
    _say(f"The cluster is secure. To use it from here, run: . {directory / 'env'}")
    if any(found.values()):
        _say("Anybody could have added the following while it was open. Check that it is yours:")
    for kind, names in found.items():
        for name in names:
            _say(f"  {kind}: {name}")
    if seed.bootstrap.network:
        _say("To put a machine on the container network, run `systemctl enable --now flanneld`.")


def _call(flags: Arguments, host: str, step: str, arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Run one step on a host, with JSON as its input and output. Raises SecuringError."""
    remote = _REMOTE.format(step=step)
    argv = [*ssh.command(flags.options, host, flags.ssh_port, _SSH_OPTIONS), remote]
    try:
        done = subprocess.run(
            argv,
            input=json.dumps(arguments),
            capture_output=True,
            text=True,
            errors="replace",
            env={**os.environ, **ssh.askpass_environment()},
            check=False,
        )
    except OSError as error:
        raise SecuringError(f"cannot run ssh: {error.strerror}") from error
    return result_of(host, done)


def result_of(host: str, done: subprocess.CompletedProcess[str]) -> dict[str, Any]:
    """Return a step's result. Login scripts may print lines before it. Raises SecuringError."""
    last_line = done.stdout.strip().rpartition("\n")[2]
    try:
        result = dict(json.loads(last_line))
    except (ValueError, TypeError):
        reason = done.stderr.strip().rpartition("\n")[2] or f"exit status {done.returncode}"
        if done.returncode == _TOO_OLD:
            raise SecuringError(f"{host} runs a release that is too old: update it") from None
        verb = "cannot be reached with SSH" if done.returncode in ssh.CONNECT_FAILURES else "failed"
        raise SecuringError(f"{host} {verb}: {textwrap.shorten(reason, 300)}") from None
    if "error" in result:
        raise SecuringError(f"{host}: {result['error']}")
    return result


def _say(line: str) -> None:
    print(f"{printable(line)}\n", end="", flush=True)
