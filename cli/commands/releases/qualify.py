"""`./strake qualify`: run a channel's checks on a published release, or on the work tree.

A `Job` is one check, and its `row` is the entry in the table of checks. A `Run` executes jobs and
gives the `finding`, or state, of each. It comes with a `result_log`, which signs the results and
adds them to the repository, and with `prepare`, which lays out the files to test. A channel's
*gate* is what it requires of a release.
"""

import json
import os
import re
import shlex
import sys
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path

import click

from cli.builds import run_build
from cli.commands import schedule
from cli.hints import shell_path, suggest
from cli.options.channel_name import ChannelName, refuse_channel_as_version, require_channel
from cli.options.completers import complete_checks
from cli.options.release_options import (
    brand_dir,
    complete_versions,
    keys_option,
    now,
    open_keys,
    prompt_secret,
    source_location,
)
from cli.options.repository_reader import history_session, location_option
from cli.paths import CallerPath, assembled_product, resolve_from_caller
from cli.publication import passing_on_statements
from release.assurance.qualification.evidence import RESULTS
from release.assurance.qualification.gate import TURN_ON
from release.contents.artifacts import DEFAULT_BRAND
from release.repository import Repository, Store
from release.repository.bucket import BucketError, path_at
from release.repository.channel_log import read_published
from release.rules.checks import standing_failures
from release.rules.gates import GateRules, stricter
from release.rules.policy import GATED, LONG, SHORT, QualificationPolicy
from release.rules.record import Status
from release.signing.keys import KeyDirectory, open_signer
from release.signing.keys.keyring import QUALIFIERS
from release.source_tree.git import WorkTree
from release.workflows.qualify import needs, plan, report, runs, subjects
from release.workflows.qualify.definitions import checkout_gates, jobs_for, require_committed
from release.workflows.qualify.errors import QualifyError
from release.workflows.qualify.result_log import SignedResultLog
from release.workflows.qualify.runner import Run
from release.workflows.qualify.signer import qualifier, secret_variables
from services.lib.cli.table import table_lines
from services.lib.release.version import parse_version
from services.lib.trust import Session, is_url
from services.lib.trust.layout import CHANNELS, previous_channel
from tools.brand import load_brand
from tools.workspace import repo_root


@dataclass(frozen=True, slots=True)
class _Choice:
    """The options that choose checks, and what to do with them.

    Attributes:
        only: the names of the checks to run. If it is empty, those of the gate run.
        shard: this host's number, and the number of hosts that share the checks.
        retry: also run the checks that have failed.
        again: also run the checks that have passed.
    """

    only: tuple[str, ...]
    shard: tuple[int, int] | None
    retry: bool
    list_only: bool
    as_json: bool
    again: bool = False

    def apply(
        self,
        request: runs.Request,
        policy: QualificationPolicy,
        published: GateRules | None = None,
        failed: Sequence[str] = (),
    ) -> tuple[runs.Request, Sequence[plan.Job]]:
        """Return the request with the checks to report, and the checks to run here.

        The required checks are those of the repository's gate (`published`) and of this checkout's
        `policy`. The checks named in `failed` are added, because a failure keeps a release out of
        the channel even if no gate requires that check.

        `only` and `shard` narrow down the checks that run here. The report still covers all
        required checks, and any others that `only` names.
        """
        checkout_rules = checkout_gates(
            replace(request.keys.keyring, qualification=policy), request.brand
        )
        gate = stricter(published, checkout_rules.get(request.channel))
        names = [*(check.name for check in gate.checks), *plan.defined_names(policy, failed)]
        required = jobs_for(names, policy, request.brand, gate)
        chosen = jobs_for(self.only, policy, request.brand, gate) if self.only else required
        covered = tuple(dict.fromkeys((*required, *chosen)))
        for_this_host = plan.share(chosen, *self.shard) if self.shard else chosen
        if self.shard and not for_this_host:
            click.echo("this share is empty, because there are more hosts than checks", err=True)
        return replace(request, jobs=covered), for_this_host

    def options(self, request: runs.Request) -> list[str]:
        """Return the options that choose the same checks, directory and key, quoted for a shell."""
        values = {
            "--only": ",".join(self.only),
            "--shard": "/".join(map(str, self.shard or ())),
            "--output": shell_path(request.output) if request.output else "",
            # Any other URI, such as pkcs11:, may contain a PIN, which must not be printed.
            "--key": shlex.quote(request.key) if request.key.startswith(("file:", "env:")) else "",
        }
        return [f"{option} {value}" for option, value in values.items() if value]


def _parse_shard(
    context: click.Context, parameter: click.Parameter, text: str | None
) -> tuple[int, int] | None:
    if text is None:
        return None
    match = re.fullmatch(r"([0-9]{1,3})/([0-9]{1,3})", text)
    if match:
        number, count = map(int, match.groups())
        if 1 <= number <= count:
            return number, count
    raise click.BadParameter("expected this host's number and the count, such as 1/3")


@click.command()
@click.argument(
    "version", required=False, callback=refuse_channel_as_version, shell_complete=complete_versions
)
@click.argument("destination", required=False, type=ChannelName(GATED), metavar="[CHANNEL]")
@click.option(
    "--channel",
    type=ChannelName(GATED),
    help="Alternative to CHANNEL.  [default: the release's next one, or beta]",
)
@click.option("--newest", is_flag=True, help="Test the newest release of the previous channel.")
@click.option(
    "--only",
    metavar="NAME",
    multiple=True,
    shell_complete=complete_checks,
    help="Run only this check; may be repeated.",
)
@click.option(
    "--shard",
    metavar="I/N",
    callback=_parse_shard,
    help="Split the checks among N hosts, and run those of host I.",
)
@click.option("--retry", is_flag=True, help="Also run the checks that have failed.")
@click.option("--again", is_flag=True, help="Also run the checks that have passed.")
@click.option(
    "--changed-since",
    metavar="REV",
    help="For the work tree: run the checks that its changes since this commit can affect.",
)
@click.option("--list", "list_only", is_flag=True, help="Run nothing; show each check's state.")
@click.option(
    "--add",
    "additions",
    type=CallerPath(exists=True),
    multiple=True,
    help="Run nothing; add another host's result, or its --output directory; may be repeated.",
)
@click.option(
    "--output",
    type=CallerPath(file_okay=False),
    help=f"Where results, logs and reports go.  [default: {runs.OUTPUT}/BRAND_VERSION]",
)
@click.option("--key", metavar="URI", help="The key that signs results.  [default: the keyring's]")
@click.option(
    "--daily",
    "scheduler",
    type=click.Choice(list(schedule.TEMPLATES)),
    help="Run nothing; print a systemd timer, cron line or CI job that runs --newest daily.",
)
@location_option
@keys_option
@click.option("--json", "as_json", is_flag=True, help="Print each check's state as JSON.")
def qualify(
    version: str | None,
    destination: str | None,
    channel: str | None,
    newest: bool,
    only: tuple[str, ...],
    shard: tuple[int, int] | None,
    retry: bool,
    again: bool,
    changed_since: str | None,
    list_only: bool,
    additions: tuple[Path, ...],
    output: Path | None,
    key: str | None,
    scheduler: str | None,
    repository: str | None,
    keys: Path | None,
    brand: str,
    as_json: bool,
) -> None:
    """Run the checks of CHANNEL on the published files of VERSION, and sign the results.

    ./strake promote runs the missing checks by itself. Use this command to run them ahead of time,
    on other hosts, or again after a failure. Each result is added to the repository as soon as its
    check ends, so you can interrupt the command. Without VERSION or --newest, the checks test the
    work tree, and nothing is signed.

    \b
    ./strake qualify 401.0.0 beta
    ./strake qualify 401.0.0 beta --shard 1/3               on the first of three hosts
    ./strake qualify --channel beta --daily systemd | sh    install a timer
    ./strake qualify --changed-since origin/main            test a change

    Exits with status 1 unless every chosen check has passed or is not applicable. With --add, it
    does so only if a check has failed.
    """
    is_release = bool(version or newest or scheduler)
    channel = channel or destination
    for is_wrong, message in (
        (destination not in (None, channel), "CHANNEL and --channel name different channels"),
        (version and (newest or scheduler), "VERSION excludes --newest and --daily"),
        (changed_since is not None and is_release, "--changed-since is only for the work tree"),
        ((additions or key) and not is_release, "--add and --key need a VERSION"),
        (additions and list_only, "choose one of --add and --list"),
        (
            scheduler and (additions or list_only or retry or again),
            "--daily excludes --add, --list, --retry, --again",
        ),
    ):
        if is_wrong:
            raise click.UsageError(message)
    loaded_brand = load_brand(brand_dir(brand))
    key_directory = open_keys(keys, brand)
    if channel:
        require_channel(channel, loaded_brand, key_directory.keyring)
    request = runs.Request(
        repo_root(),
        loaded_brand,
        key_directory,
        channel or GATED[0],  # beta; for a release, `_default_channel` replaces it below.
        jobs=(),
        clock=now,
        output=output,
        key=key or "",
    )
    names = tuple(name for listed in only for name in listed.split(","))
    choice = _Choice(
        only=names,
        shard=shard,
        retry=retry,
        list_only=list_only,
        as_json=as_json,
        # `--retry --only NAME` runs that check whatever its last result was.
        again=again or (retry and bool(names)),
    )
    policy = key_directory.keyring.qualification
    if not is_release:
        # Without a policy, Strake itself gets the long list of checks, and any other brand the
        # short list.
        default = QualificationPolicy(LONG if brand == DEFAULT_BRAND else SHORT)
        _qualify_work_tree(request, policy or default, choice, changed_since)
        return
    if policy is None:
        message = "the keyring has no policy, and no key that signs test results"
        raise QualifyError(message, "turn the gate on", command=TURN_ON)
    location = source_location(repository, brand)
    if scheduler:
        choice.apply(request, policy)  # Report a misspelled check now, not when the timer fires.
        task = _daily_task(request, choice, location, keys)
        click.echo(schedule.TEMPLATES[scheduler](task), nl=False)
        return
    newest_root = key_directory.complete_roots()[-1].to_bytes()
    with history_session(location, brand, newest_root) as session:
        if release := _find(session, version, request.channel, choice):
            request = replace(request, channel=channel or _default_channel(release))
            with _passing_on_results(session, location, key_directory, choice):
                _qualify_release(request, policy, choice, release, location, additions)


def _default_channel(release: subjects.Published) -> str:
    """Return the channel after the release's own: beta for a release in alpha.

    A release in stable or in a long-term channel is tested for that same channel.
    """
    return dict(pairwise(CHANNELS)).get(release.channel, release.channel)


def _passing_on_results(
    session: Session, location: str, keys: KeyDirectory, choice: _Choice
) -> AbstractContextManager[None]:
    """Return a context that, on exit, sends new results to the copies that machines read.

    It does nothing if no result can be added: with --list, or for a URL or an exported repository.
    """
    if choice.list_only or is_url(location) or session.source.is_export:
        return nullcontext()
    return passing_on_statements(Repository(path_at(location), keys))


def _find(
    session: Session, version: str | None, channel: str, choice: _Choice
) -> subjects.Published | None:
    """Return the release `version`, or else the one that waits to enter `channel`.

    For beta, the waiting release is the newest one in alpha. If alpha is empty, or that release is
    already in a later channel, this prints that there is nothing to do, and returns None.
    """
    if version:
        return subjects.find(session, parse_version(version))
    release = subjects.newest_before(session, channel)
    if release and release.channel == previous_channel(channel):
        return release
    click.echo(
        f"nothing to do: no release of {previous_channel(channel)} awaits {channel}", err=True
    )
    if choice.as_json:
        click.echo(json.dumps({"version": None, "channel": channel, "checks": []}, indent=2))
    return None


def _qualify_release(
    request: runs.Request,
    policy: QualificationPolicy,
    choice: _Choice,
    release: subjects.Published,
    location: str,
    additions: Sequence[Path],
) -> None:
    """Run the chosen checks on a published release, or add the result files in `additions`.

    Then print the state of all checks, and say what is left to do before a promotion.
    """
    run, result_log, prepare = runs.of_published(request, release, location)
    gate = read_published(release.session, now(), [request.channel]).channel(request.channel).gate
    # A check that has failed keeps the release out, so it is added to the required checks. With
    # --shard it is not added. A host that starts after the failure would otherwise divide a longer
    # list than the hosts before it, and the shares would not fit together.
    failures = () if choice.shard else standing_failures(result_log.results)
    request, chosen = choice.apply(request, policy, gate, [failure.name for failure in failures])
    run = replace(run, jobs=request.jobs, again=choice.again)
    version = release.manifest.version
    channel = request.channel
    for text in result_log.rejected:
        click.echo(f"not counted: {text}", err=True)
    store = None if choice.list_only else _writable_store(release.session, location)
    # The repository's index of results may be incomplete. Where the files can be listed, read them
    # all, as `promote` does.
    if store or os.path.isdir(location):
        result_log.include(RESULTS.read(store or Store(Path(location)), version))
    if choice.list_only:
        _print(run, chosen, choice, str(version), channel)
        return
    if store:
        result_log.publish_to(store)
    elif additions:
        raise QualifyError(
            f"cannot add results to {location}", "pass a writable directory or bucket"
        )
    if additions:
        _add(result_log, additions)
        run.add_logs(additions)
        chosen = ()  # --add runs nothing.
    elif run.pending(chosen, choice.retry):
        require_committed(request.root, request.brand, chosen)
        _choose_signer(result_log, request)
    run.complete(chosen, choice.retry, prepare)
    if store:  # Other shards may have added results meanwhile.
        result_log.include(RESULTS.read(store, version))
        result_log.publish_to(store)
        run.write_reports()
    _print(run, request.jobs, choice, str(version), channel)
    this_command = f"./strake qualify {version} --channel {channel}"
    if result_log.unpublished:
        add = f"{this_command} --add {shell_path(run.directory)}"
        click.echo(f"copy the results to the repository's host, and add them: {add}", err=True)
    if additions:
        # After --add, only a failed check is an error. Other hosts may still be running the rest.
        chosen = [job for job in request.jobs if run.finding(job).status is Status.FAILED]
    _exit_unless_met(run, chosen, " ".join([this_command, *choice.options(request)]))
    _advise_next_step(run, result_log, release, channel, this_command)


def _choose_signer(result_log: SignedResultLog, request: runs.Request) -> None:
    here = resolve_from_caller(Path())
    given = open_signer(request.key, here, prompt_secret) if request.key else None
    result_log.sign_with(qualifier(request.keys, given))


def _advise_next_step(
    run: Run,
    result_log: SignedResultLog,
    release: subjects.Published,
    channel: str,
    this_command: str,
) -> None:
    """After the chosen checks have passed, say what else keeps the release out of `channel`.

    That may be a check of the repository's gate that this run has left out, as with --only. Or it
    may be a failed check that this checkout does not have, which raises QualifyError. If nothing
    is left and all results are in the repository, the advice is to promote the release.
    """
    version = release.manifest.version
    required = [job for job in run.jobs if job.published]  # These are in the repository's gate.
    if left := sum(run.finding(job).blocks for job in required):
        suggest(f"{channel} requires {left} more", command=this_command, err=True)
    elif failed := ", ".join(failure.name for failure in standing_failures(result_log.results)):
        raise QualifyError(
            f"{version} has also failed {failed}, which keeps it out of {channel}",
            "retry that in a checkout that has the check",
        )
    elif not result_log.unpublished and release.channel != channel:
        promote = f"./strake promote {version} {channel}"
        suggest(f"{version} has passed the checks of {channel}", command=promote, err=True)


def _writable_store(session: Session, location: str) -> Store | None:
    """Return the repository's store, or None if this host cannot add results to it."""
    if is_url(location) or session.source.is_export:
        return None
    store = Store(path_at(location))
    try:
        store.probe()
    except BucketError as error:
        click.echo(f"warning: the results cannot be added: {error.message}", err=True)
        return None
    return store if store.is_bucket or os.access(location, os.W_OK) else None


def _qualify_work_tree(
    request: runs.Request, policy: QualificationPolicy, choice: _Choice, since: str | None
) -> None:
    _, chosen = choice.apply(request, policy)
    if since is not None:
        count = len(chosen)
        chosen = plan.affected(chosen, WorkTree(request.root).changed_since(since))
        click.echo(f"the changes since {since} affect {len(chosen)} of {count} checks", err=True)
        # Some checks need data that released versions have stored, which is not in git. On a host
        # without it, they are named and left out, so that they do not fail the run.
        if lack := needs.missing("released-samples"):
            unrunnable = [job for job in chosen if "released-samples" in job.row.needs]
            for job in unrunnable:
                click.echo(f"NOT CHECKED: {job.name}, because {lack}", err=True)
            chosen = tuple(job for job in chosen if job not in unrunnable)
    request = replace(request, jobs=chosen)
    run, prepare = runs.of_work_tree(request, lambda targets: run_build(*targets))
    run = replace(run, again=choice.again)
    if not choice.list_only:
        run.complete(chosen, retry=True, prepare=prepare)
    _print(run, chosen, choice, version=None, channel=request.channel)
    if not choice.list_only:
        _exit_unless_met(run, chosen, this_command="")


def _add(result_log: SignedResultLog, paths: Sequence[Path]) -> None:
    before = len(result_log.results)
    result_log.add_files(paths)
    click.echo(f"added {len(result_log.results) - before} new results", err=True)


def _print(
    run: Run, jobs: Sequence[plan.Job], choice: _Choice, version: str | None, channel: str
) -> None:
    if choice.as_json:
        checks = replace(run, jobs=jobs).record().as_json()["checks"]
        click.echo(json.dumps({"version": version, "channel": channel, "checks": checks}, indent=2))
    else:
        rows = [
            (job.name, f"{job.row.cpu_minutes} min", run.finding(job).describe()) for job in jobs
        ]
        if choice.list_only:
            lines = table_lines(rows, min_widths=(0, 7), right=(1,))
        else:
            lines = table_lines((name, result) for name, _, result in rows)
        for line in lines:
            click.echo(line)
    if not choice.list_only:
        click.echo(f"report: {shell_path(run.directory / report.PAGE)}", err=True)


def _exit_unless_met(run: Run, jobs: Sequence[plan.Job], this_command: str) -> None:
    """Exit with status 1 if one of these checks would keep the release out of the channel.

    `this_command` is used for the hint to retry. It is "" for the work tree, which gets no such
    hint.
    """
    unmet = replace(run, jobs=[job for job in jobs if run.finding(job).blocks]).record()
    if not unmet.findings:
        return
    click.echo(f"error: {run.title}: {unmet.summary()}", err=True)
    if not any(finding.status is Status.FAILED for finding in unmet.findings):
        click.echo("hint: run the skipped checks on a host that has what they need", err=True)
    elif this_command:
        hint = "hint: a failure stays on record; if the release is not its cause, retry"
        suggest(hint, command=f"{this_command} --retry", err=True)
    sys.exit(1)


def _daily_task(
    request: runs.Request, choice: _Choice, location: str, keys: Path | None
) -> schedule.Task:
    """Return this invocation with absolute paths, so that it can run anywhere."""
    brand = request.brand.directory.name
    channel = request.channel
    argv = [str((assembled_product() or request.root) / "strake"), "qualify", "--newest"]
    key = request.key
    if key.startswith("file:"):
        key = f"file:{resolve_from_caller(Path(key.removeprefix('file:')))}"
    for option, value in (
        ("--channel", channel),
        ("--brand", brand),
        ("--repository", location),
        ("--keys", keys.resolve() if keys else ""),
        ("--key", key),
        ("--output", request.output),
        ("--shard", "/".join(map(str, choice.shard or ()))),
        ("--only", ",".join(choice.only)),
    ):
        if value:
            argv += [option, str(value)]
    uris = [key] if key else [entry.uri for entry in request.keys.keyring.keys_for(QUALIFIERS)]
    purpose = f"Qualify the newest {brand} release for {channel}"
    return schedule.Task(argv, f"qualify-{brand}-{channel}", purpose, secret_variables(uris))
