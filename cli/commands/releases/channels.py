"""`./strake channels`, `promote`, `rollout`, `withdraw` and `refresh`: manage channels.

A *line* is a brand's own long-term channel, such as lts2027. An *offer* is a release in a channel,
with its percentage of machines. A *barrier* is a version that older machines must install before
they get a later release. The `Guard` compares releases, to find the fixes and packages that one of
them lacks. The *served copies* are the mirrors that machines read, and `repo.deliver` updates them.
"""

from __future__ import annotations

import datetime
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path

import click

from cli.commands import schedule
from cli.commands.releases.effects import (
    effect_options,
    log_without_repeats,
    offer_fields,
    report_change,
    time_left,
)
from cli.commands.releases.gate import parse_overrides, print_admission, waiver_options
from cli.hints import suggest, with_caller_options
from cli.options.architectures import drop_option
from cli.options.channel_name import refuse_channel_as_version, require_channel
from cli.options.checkout import open_checkout, regressions_option, warn_if_unsupported
from cli.options.quantities import Percentage
from cli.options.release_options import (
    CHANNEL,
    barrier_option,
    brand_dir,
    complete_versions,
    keys_option,
    now,
    open_repository,
    repository_option,
)
from cli.paths import assembled_product
from cli.progress.builds import log
from cli.progress.byte_bar import DelayedProgressBar
from release import repository as repositories
from release.assurance.advisories import publish as advisories
from release.assurance.qualification.published import in_directory
from release.assurance.verify.rules import violations_in_directory
from release.contents.delta.sandboxed import generate_delta
from release.errors import FIRST_CUT
from release.manifest import Policy
from release.repository import DeltaGenerator, Repository, RepositoryError, State, retention, served
from release.repository.garbage import require_grace_period
from release.rules.policy import EXEMPT
from release.rules.record import Record
from release.signing.keys import KeysError
from release.workflows import promotion as promotions
from release.workflows.comparison.guard import Guard, Lack
from release.workflows.comparison.regressions import listing
from release.workflows.cut.boot import boot_problems
from services.lib.cli.table import table_lines
from services.lib.errors import StrakeError
from services.lib.release.version import Version, parse_version
from services.lib.text.plural import counted
from services.lib.text.sizes import mebibytes, megabytes
from services.lib.text.times import rfc3339
from services.lib.trust.layout import Channel
from services.lib.trust.vulnerabilities import STALE_AFTER
from tools.brand import Brand, load_brand
from tools.workspace import repo_root


@click.command()
@repository_option
@keys_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def channels(repository: Path | None, keys: Path | None, brand: str, as_json: bool) -> None:
    """Show each channel's current release, its rollout, what it passed, and the expiry dates.

    Also lists the fixes that a newer release still lacks, such as a hotfix that is in stable but
    not in beta. It also names the rules that the repository breaks, and the served copies that are
    behind.

    Reads the repository directory without verifying it. To check the repository as a machine would,
    use ./strake verify.
    """
    repo = open_repository(repository, keys, brand)
    state = _state(repo)
    entries = [(name, state.channel(name)) for name in state.channel_names()]
    selected_brand = load_brand(brand_dir(brand))
    guard = Guard(repo.store, open_checkout(repo_root(), brand), lambda _: None, fetch=False)
    lacking = list(guard.lacking(state))
    violations = violations_in_directory(repo, state, now())
    copies = served.load(repo.store)
    behind = copies.behind(state) if copies else []
    # The qualification results of each release. JSON has all releases of a channel, and the table
    # only the newest.
    passed = {
        (name, offer.version): in_directory(repo.store, state, name, offer)
        for name, channel in entries
        for offer in (channel.offers[: None if as_json else 1] if channel else ())
    }
    expiry = {
        "timestamp": state.timestamp.signed.expires,
        "snapshot": state.snapshot.signed.expires,
        "targets": state.targets.signed.expires,
        "root": repo.keys.complete_roots()[-1].signed.expires,
    }
    if as_json:
        document = {
            "channels": {
                name: _as_json(channel, passed, selected_brand) for name, channel in entries
            },
            "lacking": [_lack_as_json(lack) for lack in lacking],
            "violations": [asdict(violation) for violation in violations],
            "behind": behind,
            "expires": {role: rfc3339(time) for role, time in expiry.items()},
        }
        click.echo(json.dumps(document, indent=2))
        return
    table = [
        ("channel", "version", "since", "rollout", "held", "expires"),
        *(_row(name, channel) for name, channel in entries),
    ]
    click.echo("\n".join(table_lines(table, min_widths=(8, 12, 17), right=(3, 4))))
    _print_releases(state, entries, passed)
    for violation in violations:
        click.echo(f"{violation.channel} breaks a rule: {violation}")
    _print_lacking(lacking)
    for name in selected_brand.lines:
        if name not in state.channel_names():
            click.echo(f"{name} is defined in brand.toml, but not published yet")
        elif end := selected_brand.support_end(name):
            has = "has had no support since" if end <= now().date() else "has no support from"
            click.echo(f"{name} {has} {end}")
    for address in behind:
        suggest(
            f"{address} is behind, so its machines see an older state",
            command="./strake repository copy",
        )
    click.echo(
        ", ".join(f"{role} expires {time_left(time, now())}" for role, time in expiry.items())
    )


def _print_lacking(lacking: Sequence[Lack]) -> None:
    """Print the fixes that each release is known to lack, and why some could not be compared.

    A `Lack` compares the current releases of two channels. For example, beta's 401.0.0 (`channel`
    and `version`) lacks a fix of stable's hotfix 400.2.0 (`of_channel` and `of_version`).
    """
    for lack in lacking:
        if lack.known:
            click.echo(
                f"{lack.channel} {lack.version} lacks what {lack.of_channel} has in "
                f"{lack.of_version}:{listing(lack.known)}"
            )
    for obstacle in dict.fromkeys(text for lack in lacking for text in lack.obstacles):
        click.echo(f"note: some releases cannot be compared, because {obstacle}")


def _print_releases(
    state: State,
    entries: Sequence[tuple[str, Channel | None]],
    passed: Mapping[tuple[str, Version], Record | None],
) -> None:
    """Print what the table has no column for."""
    currents = [(name, channel.current) for name, channel in entries if channel and channel.current]
    if any(offer.architectures for _, offer in currents):
        for name, offer in currents:
            click.echo(f"{offer.version} in {name} is for {' and '.join(offer.architecture_names)}")
    for (name, version), record in passed.items():
        # `record` has the results of the release's checks, and its `policy` is set if the channel
        # required checks. The EXEMPT channels (alpha) never require checks, so a release without a
        # record is not worth a line there.
        if record and record.policy:
            click.echo(f"{version} entered {name} with: {record.summary()}")
        elif record:
            click.echo(f"{version} in {name} has these results: {record.summary()}")
        elif name not in EXEMPT:
            click.echo(f"{version} entered {name} without qualification")
    for name, channel in entries:
        for withdrawal in channel.withdrawn if channel else ():
            when = f"{withdrawal.when:%Y-%m-%d}"
            click.echo(
                f"{withdrawal.version} was withdrawn from {name} on {when}: {withdrawal.why}"
            )
    _warn_without_images(state, state.channel_names())
    for name, offer in currents:
        if offer.barrier:
            click.echo(f"{offer.version} in {name} has the barrier {offer.barrier}")


@click.command()
@click.argument("version", callback=refuse_channel_as_version, shell_complete=complete_versions)
@click.argument("source", type=CHANNEL, metavar="SOURCE")
@click.argument("destination", type=CHANNEL, metavar="DESTINATION")
@barrier_option
@click.option("--rollout", type=Percentage(), help="Percentage of machines to offer it to.")
@drop_option
@waiver_options
@regressions_option
@click.option(
    "--move-line",
    is_flag=True,
    help="Let a long-term line change its first version number, as from 400.2.3 to 450.0.0.",
)
@effect_options
@repository_option
@keys_option
def promote(
    version: str,
    source: str,
    destination: str,
    barrier: str | None,
    rollout: int | None,
    dropped: tuple[str, ...],
    dropped_flavors: tuple[str, ...],
    waive: tuple[str, ...],
    why: str,
    allow_regressions: bool,
    move_line: bool,
    dry_run: bool,
    as_json: bool,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Publish VERSION from channel SOURCE in channel DESTINATION, without rebuilding it.

    The release must have passed the checks of DESTINATION, which ./strake qualify runs. An urgent
    fix can go out with a waiver, which is published. Release checks that the cut skipped, and that
    have no signed result, are run here.

    A release is refused if it lacks a fix that DESTINATION has, or has an older version of a
    package. A waiver accepts that, and need not be repeated for later channels. The git history of
    both releases is needed for this comparison, and to write the notes of DESTINATION.

    Every file is checked against the digests signed for SOURCE, then signed with the key of
    DESTINATION. The release keeps its percentage and its barrier, and gets the barriers of
    DESTINATION. Deltas from the latest releases of DESTINATION are generated and published
    too. The channels are alpha, beta, stable, and those that the brand defines.

    \b
    ./strake promote 400.0.0 alpha beta
    ./strake promote 400.0.0 beta stable --rollout 10
    ./strake promote 400.0.1 beta stable --waive days --why "Fixes a remote crash"
    """
    policy = Policy(parse_version(barrier) if barrier else None, rollout)
    overrides = parse_overrides(
        waive,
        why,
        regressions=allow_regressions,
        dropped=dropped + dropped_flavors,
        move_line=move_line,
    )
    repo = open_repository(repository, keys, brand)
    selected_brand = load_brand(brand_dir(brand))
    require_channel(destination, selected_brand, repo.keys.keyring)
    say = log_without_repeats()
    promotion = promotions.Promotion(
        version=parse_version(version),
        source=source,
        destination=destination,
        brand=selected_brand,
        guard=Guard(repo.store, open_checkout(repo_root(), brand), say),
        overrides=overrides,
        policy=policy,
    )
    with DelayedProgressBar("checking the release's files") as bar:
        effects = promotions.PromotionEffects(
            boot_test=boot_problems,
            log=say,
            clock=now,
            progress=bar.advance,
            on_total=bar.set_total,
            delta_generator=DeltaGenerator(generate_delta, log),
        )
        promoted = promotions.promote(repo, promotion, effects)
    # A machine that is installed from the release's images may follow another channel than the one
    # that the release was promoted to. Images from stable do not follow lts2027, for example.
    if (followed := promoted.manifest.channel_followed(destination)) != destination:
        suggest(
            f"warning: its images follow {followed} unless update.conf says GROUP={destination}; "
            f"for images that follow {destination}, cut a release after",
            command=f"./strake hotfix {destination}",
            err=True,
        )
    if not dry_run:
        print_admission(promoted.change.record, destination)
        _update_feeds(repo, brand, [destination])
        warn_if_unsupported(selected_brand, destination, now())
        suggest("verify it", command=f"./strake verify --channel {destination}", err=True)
    summary = f"published {promotion.version} in {destination}, {megabytes(promoted.size)}"
    fields = offer_fields(promoted.change, destination, promotion.version)
    report_change(repo, promoted.change, summary, as_json=as_json, fields=fields)


@click.command()
@click.argument("version", callback=refuse_channel_as_version, shell_complete=complete_versions)
@click.argument("channel", type=CHANNEL, metavar="CHANNEL")
@click.argument("percent", type=Percentage(), metavar="PERCENT")
@barrier_option
@waiver_options
@regressions_option
@effect_options
@repository_option
@keys_option
def rollout(
    version: str,
    channel: str,
    percent: int,
    barrier: str | None,
    waive: tuple[str, ...],
    why: str,
    allow_regressions: bool,
    dry_run: bool,
    as_json: bool,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Offer VERSION to PERCENT of the machines in CHANNEL.

    The percentage is signed, and needs no server. For stages that advance and stop by themselves,
    use `updateservicectl rollout`.

    A PERCENT of 0 pauses the rollout: machines that already run VERSION keep it, and no others are
    offered it. Unlike a withdrawn release, a paused rollout can be resumed.

    Raising the percentage is refused if one of these things has happened since VERSION entered
    CHANNEL: a check has failed, a passed check has expired, another channel has withdrawn VERSION,
    or CHANNEL has got a hotfix that VERSION lacks.

    \b
    ./strake rollout 400.0.0 stable 50
    """
    repo = open_repository(repository, keys, brand)
    guard = Guard(repo.store, open_checkout(repo_root(), brand), log)
    wanted = parse_version(version)
    change = repositories.roll_out(
        repo,
        wanted,
        channel,
        now(),
        rollout=percent,
        barrier=parse_version(barrier) if barrier else None,
        examine=promotions.examiner(repo, wanted, channel, channel, guard),
        overrides=parse_overrides(waive, why, regressions=allow_regressions),
    )
    summary = f"{channel} offers {wanted} to {percent} % of its machines"
    fields = offer_fields(change, channel, wanted)
    report_change(repo, change, summary, as_json=as_json, fields=fields)


@click.command()
@click.argument("version", callback=refuse_channel_as_version, shell_complete=complete_versions)
@click.argument("listed", nargs=-1, type=CHANNEL, metavar="[CHANNEL]...")
@click.option("--why", required=True, help="The reason, which is published.")
@click.option(
    "--channel",
    "names",
    type=CHANNEL,
    multiple=True,
    help="Alternative to CHANNEL; may be repeated.",
)
@click.option(
    "--allow-stranding",
    is_flag=True,
    help="Withdraw even if some machines can then no longer update.",
)
@effect_options
@repository_option
@keys_option
def withdraw(
    version: str,
    listed: tuple[str, ...],
    why: str,
    names: tuple[str, ...],
    allow_stranding: bool,
    dry_run: bool,
    as_json: bool,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Withdraw VERSION from each CHANNEL, or else from all channels that offer it.

    Machines are no longer offered VERSION. Machines that already run it keep it until there is
    another release. A withdrawn version cannot be published again, or promoted any further. To undo
    a promotion that came too early, pause it with ./strake rollout.

    The withdrawal of a release that machines still need, such as an update barrier, is refused.
    Machines are offered an earlier release in place of VERSION. If that earlier release has failed
    a check or lacks a fix, it is paused.
    """
    repo = open_repository(repository, keys, brand)
    names = tuple(dict.fromkeys(listed + names))
    wanted = parse_version(version)
    change = repositories.withdraw(repo, wanted, why, now(), names, allow_stranding=allow_stranding)
    is_offered_elsewhere = any(
        channel.listing.offer(wanted) for channel in change.state.channels.values()
    )
    if is_offered_elsewhere:
        suggest(
            f"warning: {wanted} can never be promoted again, to {change.channels[0]} or to any "
            "other channel; to hold a release back for a while, pause it instead",
            command=f"./strake rollout {wanted} {change.channels[0]} 0",
            err=True,
        )
    if not dry_run:
        _warn_without_images(_state(repo), change.channels)
        _update_feeds(repo, brand, change.channels)
    summary = f"{version} is withdrawn from {', '.join(change.channels)}"
    fields: dict[str, object] = {"version": version, "channels": change.channels}
    report_change(repo, change, summary, as_json=as_json, fields=fields)


@click.command()
@click.option(
    "--keep-days",
    type=click.IntRange(max=36500),
    help="Days to keep a file after the metadata stops referencing it.  "
    "[default: 14, or the timestamp's lifetime if that is longer]",
)
@click.option(
    "--daily",
    "scheduler",
    type=click.Choice(list(schedule.TEMPLATES)),
    help="Do not refresh; print a systemd timer, cron line or CI job that refreshes daily.",
)
@click.option(
    "--trust-clock",
    is_flag=True,
    help="Trust this host's clock, and replace metadata that was signed with a future date.",
)
@click.option(
    "--channel",
    type=CHANNEL,
    help="Renew this channel, and fail if its key is not available. Other channels may stay"
    " expired.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON, and the rest on standard error.")
@repository_option
@keys_option
def refresh(
    keep_days: int | None,
    scheduler: str | None,
    trust_clock: bool,
    as_json: bool,
    channel: str | None,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Re-sign the TUF timestamp and any other metadata that expires soon. Run this daily.

    Machines reject a repository whose timestamp has expired, which protects them from an attacker
    who withholds updates (a freeze attack).

    Also publishes new root and targets metadata from the key directory once it is fully signed, and
    removes files that have been unreferenced for --keep-days, such as withdrawn releases. If
    the repository has a retention setting, the images of old releases become unreferenced.

    The served copies are updated too. The expiry that is printed is the earliest of all metadata.

    \b
    ./strake refresh
    ./strake refresh --daily systemd         print a script that installs a timer
    ./strake refresh --daily systemd | sh    install the timer
    """
    if scheduler and as_json:
        raise click.UsageError("--json and --daily exclude each other")
    if scheduler and trust_clock:
        raise click.UsageError("--trust-clock is a repair, and cannot be combined with --daily")
    repo = open_repository(repository, keys, brand)
    if channel:
        require_channel(channel, load_brand(brand_dir(brand)), repo.keys.keyring)
    if scheduler is not None:
        task = _daily_task(repo, keep_days, keys, brand, channel)
        click.echo(schedule.TEMPLATES[scheduler](task), nl=False)
        return
    if keep_days is None:
        keep_days = max(
            repositories.GRACE_PERIOD.days, repo.keys.keyring.lifetime_days("timestamp")
        )
    require_grace_period(repo, datetime.timedelta(days=keep_days))
    signed = repositories.refresh(repo, now(), trust_clock=trust_clock)
    state = _state(repo)
    say = partial(click.echo, err=as_json)
    warnings = list(_upkeep_warnings(repo, state))
    for warning in warnings:
        say(f"warning: {warning}")
    collected = repositories.collect_garbage(repo, now(), datetime.timedelta(days=keep_days))
    if collected.removed:
        files = counted(len(collected.removed), "unreferenced file")
        say(f"removed {files}, {mebibytes(collected.freed)}")
    if collected.pending:
        files = counted(collected.pending, "unreferenced file")
        say(f"{files} will be removed after {keep_days} days")
    repo.deliver(click.get_current_context().params)
    role, expires = _earliest_expiry(repo, state, brand)
    # A release's role, such as stable-400.0.0, is reported under its channel.
    signers = dict.fromkeys(name.partition("-")[0] for name in signed)
    say(f"signed {', '.join(signers)}; {role} expires {time_left(expires, now())}")
    # The refresh has silently skipped every channel whose key is not on this host. With `--channel
    # beta`, the command now fails if beta's key is missing, whatever the state of other channels.
    # Without the option, it fails if a channel without its key has expired and is still supported.
    # The check comes last, so that machines get the new timestamp in any case.
    for name in [channel] if channel else _expired_in_support(brand, state):
        try:
            repo.keys.require_threshold(name)
        except KeysError as error:
            message = f"the timestamp is signed, but {name} cannot be renewed: {error.message}"
            raise KeysError(message, error.advice, command=error.command) from error
    if as_json:
        document = {
            "signed": list(signed),
            "expires": rfc3339(expires),
            "removed": len(collected.removed),
            "freed": collected.freed,
            "pending": collected.pending,
            "warnings": warnings,
        }
        click.echo(json.dumps(document, indent=2))


def _upkeep_warnings(repo: Repository, state: State) -> Iterator[str]:
    """Yield a warning for each task that is due, and that this refresh could not do.

    Such a task needs a key that is not here, such as an offline key, or needs another command.
    """
    options = click.get_current_context().params
    if repo.keys.is_behind:
        yield f"the repository has newer root or targets metadata than {repo.keys.path}: git pull"
    for offline in (repo.keys.complete_roots()[-1].signed, state.targets.signed):
        if offline.expires - now() < datetime.timedelta(days=30):
            renew = with_caller_options(command="./strake keys rotate --renew", options=options)
            yield f"{offline.type} expires {time_left(offline.expires, now())}: {renew}"
    expiring = [
        f"{channel.name} expires {time_left(channel.expires, now())}"
        for channel in filter(None, map(state.channel, state.channel_names()))
        if channel.expires - now() < datetime.timedelta(days=14)
    ]
    if expiring:
        renew = with_caller_options(command="./strake refresh", options=options)
        yield f"{', '.join(expiring)}; on a host with the channel's key, run: {renew}"
    dates = {name: advisories.as_of(state, name) for name in state.channel_names()}
    stale = {name: date for name, date in dates.items() if date and now() - date > STALE_AFTER}
    if stale:
        days = (now() - max(stale.values())).days
        publish = with_caller_options(
            command=f"./strake publish-advisories {' '.join(stale)}", options=options
        )
        yield f"the advisories of {', '.join(stale)} are {days} days old: {publish}"
    for name in sorted({due.channel for due in repo.to_prune(state, now())}):
        yield f"{name} has old releases to prune; that needs its key"


def _earliest_expiry(repo: Repository, state: State, brand: str) -> tuple[str, datetime.datetime]:
    """Return the metadata that machines will refuse first, and when.

    A channel whose support has ended is left out, because its metadata is allowed to expire.
    """
    expiry = {
        "the timestamp": state.timestamp.signed.expires,
        "the snapshot": state.snapshot.signed.expires,
        "the targets metadata": state.targets.signed.expires,
        "the root metadata": repo.keys.complete_roots()[-1].signed.expires,
    }
    for channel in filter(None, map(state.channel, state.channel_names())):
        if channel.expires < expiry["the timestamp"] and _is_supported(brand, channel.name):
            expiry[channel.name] = channel.expires
    return min(expiry.items(), key=lambda item: item[1])


def _expired_in_support(brand: str, state: State) -> Iterator[str]:
    """Yield the channels whose metadata has expired although they are still supported."""
    for channel in filter(None, map(state.channel, state.channel_names())):
        if channel.expires <= now() and _is_supported(brand, channel.name):
            yield channel.name


def _is_supported(brand: str, channel: str) -> bool:
    """Return False only for a brand's own channel whose end of support has been reached."""
    own = load_brand(brand_dir(brand))
    end = own.support_end(channel) if channel in own.lines else None
    return end is None or now().date() < end


def _warn_without_images(state: State, names: Iterable[str]) -> None:
    for name in names:
        if retention.lacks_images(state, name):
            click.echo(
                f"warning: retention has removed the images of the newest release in {name}; "
                "cut or promote another one, so that machines can be installed and updated",
                err=True,
            )


def _update_feeds(repo: Repository, brand: str, channels: Iterable[str]) -> None:
    """Update the channels' Atom feeds of advisories after a promotion or a withdrawal.

    That change is already published. An error here would suggest that it is not, so a failure is
    only a warning.
    """
    try:
        advisories.update_feeds(repo, load_brand(brand_dir(brand)), channels, now())
    except StrakeError as error:
        suggest(
            f"warning: the feeds of advisories are not up to date: {error.message}; update them",
            command="./strake publish-advisories",
            err=True,
        )


def _daily_task(
    repo: Repository, keep_days: int | None, keys: Path | None, brand: str, channel: str | None
) -> schedule.Task:
    """Return this `refresh` invocation with absolute paths, so that it can run anywhere."""
    argv = [str((assembled_product() or repo_root()) / "strake"), "refresh", "--brand", brand]
    argv += ["--repository", str(repo.store.directory.resolve())]
    if keys:
        argv += ["--keys", str(keys.resolve())]
    if keep_days is not None:
        argv += ["--keep-days", str(keep_days)]
    if channel:
        argv += ["--channel", channel]
    # The scheduler must pass on the variables that hold signing keys, as in the URI `env:NAME`.
    roles = {"timestamp", channel}
    uris = [entry.uri for entry in repo.keys.keyring.keys if roles.intersection(entry.roles)]
    secrets = [uri.removeprefix("env:") for uri in uris if uri.startswith("env:")]
    return schedule.Task(argv, f"refresh-{brand}", f"Re-sign the {brand} release metadata", secrets)


def _state(repo: Repository) -> State:
    state = repo.state()
    if state is None:
        raise RepositoryError(
            f"no repository in {repo.store.directory}",
            f"create one with {FIRST_CUT}",
            command="./strake cut alpha",
        )
    return state


def _row(name: str, channel: Channel | None) -> tuple[object, ...]:
    current = channel.current if channel else None
    if channel is None or current is None:
        return name, "nothing", "", "", "", ""
    since = f"{current.since:%Y-%m-%d %H:%M}"
    rollout = f"{current.rollout} %"
    return (
        name,
        current.version,
        since,
        rollout,
        len(channel.offers),
        time_left(channel.expires, now()),
    )


def _lack_as_json(lack: Lack) -> dict[str, object]:
    return asdict(lack) | {"version": str(lack.version), "of_version": str(lack.of_version)}


def _as_json(
    channel: Channel | None, passed: Mapping[tuple[str, Version], Record | None], brand: Brand
) -> dict[str, object] | None:
    if channel is None:
        return None
    support_end = brand.support_end(channel.name)
    return {
        "expires": rfc3339(channel.expires),
        "support_end": support_end.isoformat() if support_end else None,
        "releases": [
            {
                "version": str(offer.version),
                "since": rfc3339(offer.since),
                "manifest": offer.manifest.sha256,
                # "floor" is the former name of "barrier".
                "floor": str(offer.barrier) if offer.barrier else None,
                "barrier": str(offer.barrier) if offer.barrier else None,
                "rollout": offer.rollout,
                "architectures": list(offer.architecture_names),
                "qualification": (record := passed[channel.name, offer.version])
                and record.as_json(),
            }
            for offer in channel.offers
        ],
        "withdrawn": [withdrawal.as_fields() for withdrawal in channel.withdrawn],
    }
