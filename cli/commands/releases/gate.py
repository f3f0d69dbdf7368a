"""The gate of a channel, as `cut` and `promote` use it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import TypeVar

import click

from cli.hints import suggest
from cli.options.repository_reader import history_session
from release.assurance.qualification.decision import Waiver
from release.assurance.qualification.gate import TURN_ON, Gate
from release.assurance.qualification.record import Record
from release.manifest import Manifest
from release.repository import RefusedError, Repository
from release.signing.keys import Keyring
from release.signing.keys.policy import EXEMPT
from services.lib.text.controls import replace_unprintable
from tests.runner import plan, runs
from tests.runner.signer import qualifier

_Command = TypeVar("_Command", bound=Callable[..., object])


def waiver_options(function: _Command) -> _Command:
    """Add `--waive NAME` and `--why TEXT`."""
    why = click.option("--why", default="", help="The reason for --waive, which is published.")
    return click.option(
        "--waive",
        metavar="NAME",
        multiple=True,
        help="For an urgent fix: let a check, days, rebuilders or all go unmet; may be repeated.",
    )(why(function))


def open_gate(repository: Repository, channel: str, waive: Sequence[str], why: str) -> Gate | None:
    """Return the gate of a channel, or None if it has none. Raises RefusedError, QualifyError."""
    if why and not waive:
        raise click.UsageError("--why is the reason for --waive")
    keyring = repository.keys.keyring
    if not keyring.gates(channel):
        if waive:
            raise RefusedError(
                f"{channel} requires no qualification, so there is nothing to waive",
                "leave out --waive",
            )
        return None
    requirements = tuple(job.requirement for job in _required(keyring, channel))
    names = tuple(name for each in waive for name in each.split(","))
    reason = " ".join(replace_unprintable(why).split())
    return Gate(repository, channel, requirements, Waiver(names, reason))


def staged_qualifier(
    gate: Gate, request: Callable[[Sequence[plan.Job]], runs.Request]
) -> Callable[[Path, Manifest], Sequence[bytes]]:
    """Return the function that qualifies a cut's staged files. Waived checks are not run.

    The key is opened now, so that its absence does not show only after a long build.
    """
    repository = gate.repository
    jobs = _required(repository.keys.keyring, gate.channel)
    chosen = [job for job in jobs if not gate.waiver.covers(job.name)]
    signer = qualifier(repository.keys) if chosen else None

    def qualify(directory: Path, manifest: Manifest) -> Sequence[bytes]:
        root, place = repository.keys.complete_roots()[-1].to_bytes(), repository.store
        opened = history_session(str(place.directory), "", root) if place.exists() else None
        with opened or nullcontext() as session:
            run, ledger, prepare = runs.of_staged(request(jobs), directory, manifest, session)
            if signer:
                ledger.sign_with(signer)
            run.complete(chosen, True, prepare)
        return tuple(ledger.bundles.values())

    return qualify


def print_admission(record: Record | None, channel: str) -> None:
    """Say what admitted a release to a channel, or warn that nothing did."""
    if record:
        click.echo(f"qualification: {record.summary()}", err=True)
    elif channel not in EXEMPT:
        warning = "warning: nothing is qualified, because the keyring has no policy"
        suggest(f"{warning}; turn the gate on", command=TURN_ON, err=True)


def _required(keyring: Keyring, channel: str) -> tuple[plan.Job, ...]:
    assert keyring.qualification is not None
    return plan.required(keyring.qualification, channel)
