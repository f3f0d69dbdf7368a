"""`./strake refresh`: renew a repository's metadata, and remove its unreferenced files."""

import datetime
import json
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path

import click

from cli.commands import schedule
from cli.commands.releases.channels import published_state
from cli.commands.releases.effects import (
    time_left,
)
from cli.hints import with_caller_options
from cli.options.channel_name import require_channel
from cli.options.release_options import (
    CHANNEL,
    brand_dir,
    keys_option,
    now,
    open_repository,
    repository_option,
)
from cli.paths import assembled_product
from release import repository as repositories
from release.assurance.advisories import publish as advisories
from release.repository import Repository, State
from release.repository.garbage import require_grace_period
from release.signing.keys import KeysError
from services.lib.text.plural import counted
from services.lib.text.sizes import mebibytes
from services.lib.text.times import rfc3339
from services.lib.trust.vulnerabilities import STALE_AFTER
from tools.brand import load_brand
from tools.workspace import repo_root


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
    state = published_state(repo)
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
    renewed = dict.fromkeys(name.partition("-")[0] for name in signed)
    say(f"signed {', '.join(renewed)}; {role} expires {time_left(expires, now())}")
    # The refresh has silently skipped every channel whose key is not on this host. With `--channel
    # beta`, the command now fails if beta's key is missing, whatever the state of other channels.
    # Without the option, it fails if a channel without its key has expired and is still supported.
    # The check comes last, so that machines get the new timestamp in any case.
    required = [channel] if channel else _expired_in_support(brand, state)
    _require_keys(repo, required)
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


def _require_keys(repo: Repository, channels: Iterable[str]) -> None:
    for name in channels:
        try:
            repo.keys.require_threshold(name)
        except KeysError as error:
            message = f"the timestamp is signed, but {name} cannot be renewed: {error.message}"
            raise KeysError(message, error.advice, command=error.command) from error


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
    selected = load_brand(brand_dir(brand))
    end = selected.support_end(channel) if channel in selected.lines else None
    return end is None or now().date() < end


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
