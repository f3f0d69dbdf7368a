"""`./strake channels`: show what each channel offers, and what is wrong with it."""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path

import click

from cli.commands.releases.effects import (
    time_left,
)
from cli.hints import suggest
from cli.options.checkout import open_checkout
from cli.options.release_options import (
    brand_dir,
    keys_option,
    now,
    open_repository,
    repository_option,
)
from release.assurance.qualification.published import in_directory
from release.assurance.verify.rules import violations_in_directory
from release.errors import FIRST_CUT
from release.repository import Repository, RepositoryError, State, retention, served
from release.rules.policy import EXEMPT
from release.rules.record import Record
from release.workflows.comparison.guard import Guard, Lack
from release.workflows.comparison.regressions import listing
from services.lib.cli.table import table_lines
from services.lib.release.version import Version
from services.lib.text.times import rfc3339
from services.lib.trust.layout import Channel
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
    state = published_state(repo)
    entries = [(name, state.channel(name)) for name in state.channel_names()]
    selected_brand = load_brand(brand_dir(brand))
    # The guard compares releases by their packages and git history, to find the lacking fixes.
    guard = Guard(repo.store, open_checkout(repo_root(), brand), lambda _: None, fetch=False)
    lacking = list(guard.lacking(state))
    violations = violations_in_directory(repo, state, now())
    copies = served.load(repo.store)
    behind = copies.behind(state) if copies else []
    # The qualification results of each release. JSON has all releases of a channel, and the table
    # only the newest.
    releases_shown = None if as_json else 1
    passed = {
        (name, offer.version): in_directory(repo.store, state, name, offer)
        for name, channel in entries
        for offer in (channel.offers[:releases_shown] if channel else ())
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
    _print_brand_channels(selected_brand, state)
    for address in behind:
        suggest(
            f"{address} is behind, so its machines see an older state",
            command="./strake repository copy",
        )
    click.echo(
        ", ".join(f"{role} expires {time_left(time, now())}" for role, time in expiry.items())
    )


def _print_brand_channels(brand: Brand, state: State) -> None:
    """Say which of the brand's own channels (`lines`) are unpublished, and when support ends."""
    for name in brand.lines:
        if name not in state.channel_names():
            click.echo(f"{name} is defined in brand.toml, but not published yet")
        elif end := brand.support_end(name):
            has = "has had no support since" if end <= now().date() else "has no support from"
            click.echo(f"{name} {has} {end}")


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
    _print_qualifications(passed)
    _print_withdrawals(entries)
    warn_without_images(state, state.channel_names())
    for name, offer in currents:
        if offer.barrier:
            click.echo(f"{offer.version} in {name} has the barrier {offer.barrier}")


def _print_qualifications(passed: Mapping[tuple[str, Version], Record | None]) -> None:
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


def _print_withdrawals(entries: Sequence[tuple[str, Channel | None]]) -> None:
    for name, channel in entries:
        for withdrawal in channel.withdrawn if channel else ():
            when = f"{withdrawal.when:%Y-%m-%d}"
            click.echo(
                f"{withdrawal.version} was withdrawn from {name} on {when}: {withdrawal.why}"
            )


def warn_without_images(state: State, names: Iterable[str]) -> None:
    """Warn of each of these channels whose newest release has lost its images."""
    for name in names:
        if retention.lacks_images(state, name):
            click.echo(
                f"warning: retention has removed the images of the newest release in {name}; "
                "cut or promote another one, so that machines can be installed and updated",
                err=True,
            )


def published_state(repo: Repository) -> State:
    """Return what is published. Raises RepositoryError if there is nothing."""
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


def _record_as_json(record: Record | None) -> object:
    return record.as_json() if record else None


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
                "barrier": str(offer.barrier) if offer.barrier else None,
                "rollout": offer.rollout,
                "architectures": list(offer.architecture_names),
                "qualification": _record_as_json(passed[channel.name, offer.version]),
            }
            for offer in channel.offers
        ],
        "withdrawn": [withdrawal.as_fields() for withdrawal in channel.withdrawn],
    }
