"""The command line's side of a channel's gate.

This module has the options that waive a requirement, and prints what admitted a release. It also
runs the gate's checks for a promotion, and for a cut directly into a gated channel.

The *gate* is what a channel requires of a release: checks, days of waiting and rebuilders. A *loss*
is something that the channel has and the release lacks. Its name is KIND:WHAT, as in
`package:podman`, and a waiver can accept it too.
"""

from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

import click

from cli.hints import suggest
from cli.options.completers import complete_checks
from cli.options.repository_reader import history_session
from release.assurance.qualification.evidence import RESULTS
from release.assurance.qualification.gate import TURN_ON
from release.errors import RefusedError
from release.manifest import Manifest
from release.repository import Repository
from release.rules.checks import Waiver
from release.rules.gates import stricter
from release.rules.policy import EXEMPT, QualificationPolicy
from release.rules.reasons import published_reason
from release.rules.record import Record
from release.rules.requests import ANY, LINE, LOSS_KINDS, variant_loss
from release.workflows.qualify import runs, subjects
from release.workflows.qualify.definitions import jobs_for, require_committed
from release.workflows.qualify.plan import Job
from release.workflows.qualify.signer import qualifier
from services.lib.release import flavors
from services.lib.release.version import Version

_Command = TypeVar("_Command", bound=Callable[..., object])


def waiver_options(function: _Command) -> _Command:
    """Add `--waive NAME` and `--why TEXT`."""
    why = click.option("--why", default="", help="The reason for a waiver, which is published.")
    return click.option(
        "--waive",
        metavar="NAME",
        multiple=True,
        shell_complete=complete_checks,
        help="Publish although a requirement is not met. NAME is a check's name, days (the "
        "waiting time), rebuilders, or all for those three. It can also name a loss to accept, "
        "such as package:podman. May be repeated.",
    )(why(function))


def parse_waiver(waive: Sequence[str], why: str, *, move_line: bool = False) -> Waiver:
    """Return the waiver for the values of `--waive` and `--why`.

    `move_line` also lets a long-term channel change its first version number, and needs no reason.

    Raises:
        click.UsageError, RefusedError: a loss is misspelled, or the reason is missing or needless.
    """
    if why and not (waive or move_line):
        raise click.UsageError("--why is the reason for --waive")
    given = (name.strip() for listed in waive for name in listed.split(","))
    # The lean flavor's published name is `default`, so this loss becomes `flavor:default`.
    names = tuple(variant_loss(flavors.LEAN) if name == "flavor:lean" else name for name in given)
    moves = [f"{LINE}:{ANY}"] if move_line else []
    waiver = Waiver((*names, *moves), published_reason(why))
    for name in names:
        _check_loss(name, waiver)
    return waiver


def _check_loss(name: str, waiver: Waiver) -> None:
    kind, colon, what = name.partition(":")
    if not colon:
        return  # a requirement such as `days`, and not a loss
    if kind not in LOSS_KINDS or not what:
        kinds = ", ".join(LOSS_KINDS)
        raise click.UsageError(f"{name!r} is not KIND:NAME of a loss; the kinds are {kinds}")
    if not waiver.reason:
        raise RefusedError("a waiver needs a reason", "give one with --why")


def staged_qualifier(
    repository: Repository, request: runs.Request, waiver: Waiver, *, verbose: bool
) -> Callable[[Path, Manifest], None]:
    """Return the function that qualifies a cut's staged files. Waived checks are not run.

    The staged files are the release, built but not yet published. Each result goes into the
    repository at once, even if the cut then fails, so that every clone knows of a failed check.

    The key that signs the results is opened by this call, and not by the returned function. A
    missing key is thus reported before the long build.
    """
    keys = repository.keys
    store = repository.store
    jobs = _jobs(repository, request)
    chosen = [job for job in jobs if not waiver.covers(job.name)]
    signer = qualifier(keys) if chosen else None

    def qualify(directory: Path, manifest: Manifest) -> None:
        root = keys.complete_roots()[-1].to_bytes()
        # Before the first release, there is no repository to read.
        opened = history_session(str(store.directory), "", root) if store.exists() else None
        with opened or nullcontext() as session:
            run, result_log, prepare = runs.of_staged(
                replace(request, jobs=jobs), directory, manifest, session
            )
            result_log.include(RESULTS.read(store, manifest.version))
            result_log.publish_to(store)
            if signer:
                result_log.sign_with(signer)
            replace(run, is_brief=not verbose).complete(chosen, retry=True, prepare=prepare)

    return qualify


def qualify_published(
    repository: Repository, request: runs.Request, version: Version, waiver: Waiver
) -> None:
    """Run the checks that a published release has no result for, except for the waived ones."""
    keys = repository.keys
    store = repository.store
    request = replace(request, jobs=_jobs(repository, request))
    location = str(store.directory)
    root = keys.complete_roots()[-1].to_bytes()
    with history_session(location, "", root) as session:
        release = subjects.find(session, version)
        run, result_log, prepare = runs.of_published(request, release, location)
        result_log.include(RESULTS.read(store, version))
        chosen = [job for job in request.jobs if not waiver.covers(job.name)]
        if pending := run.pending(chosen, retry=False):
            require_committed(request.root, request.brand, pending)
            result_log.publish_to(store)
            result_log.sign_with(qualifier(keys))
            replace(run, is_brief=True).complete(pending, retry=False, prepare=prepare)


def _jobs(repository: Repository, request: runs.Request) -> Sequence[Job]:
    published = repository.published(repository.state(), request.clock()).channel(request.channel)
    # The repository has a published gate, and this checkout's keyring proposes one. The release
    # must meet both, so a local edit cannot loosen the gate.
    gate = stricter(published=published.gate, proposed=repository.gates().get(request.channel))
    policy = repository.keys.keyring.qualification or QualificationPolicy()
    return jobs_for((check.name for check in gate.checks), policy, request.brand, gate)


def print_admission(record: Record | None, channel: str) -> None:
    """Say what admitted a release to a channel. Warn if nothing did, except in alpha (EXEMPT)."""
    if record:
        click.echo(f"qualification: {record.summary()}", err=True)
    elif channel not in EXEMPT:
        warning = "warning: nothing is qualified, because the keyring has no policy"
        suggest(f"{warning}; turn the gate on", command=TURN_ON, err=True)
