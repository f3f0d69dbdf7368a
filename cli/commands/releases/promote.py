"""`./strake promote`, `rollout` and `withdraw`: change what a channel offers."""

from collections.abc import Iterable
from functools import partial
from pathlib import Path

import click

from cli.commands.releases.channels import published_state, warn_without_images
from cli.commands.releases.effects import (
    effect_options,
    log_without_repeats,
    offer_fields,
    report_change,
)
from cli.commands.releases.gate import (
    parse_waiver,
    print_admission,
    qualify_published,
    waiver_options,
)
from cli.hints import suggest
from cli.options.channel_name import refuse_channel_as_version, require_channel
from cli.options.checkout import open_checkout, warn_if_unsupported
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
from cli.progress.builds import log
from cli.progress.byte_bar import DelayedProgressBar
from release import repository as repositories
from release.assurance.advisories import publish as advisories
from release.contents.delta.sandboxed import generate_delta
from release.manifest import Policy
from release.repository import DeltaGenerator, Repository
from release.workflows import promotion as promotions
from release.workflows.comparison.changes import corrected_notes
from release.workflows.comparison.guard import Guard
from release.workflows.cut.boot import boot_problems
from release.workflows.qualify import runs
from services.lib.errors import StrakeError
from services.lib.release.version import parse_version
from services.lib.text.sizes import megabytes
from tools.brand import load_brand
from tools.workspace import repo_root


@click.command()
@click.argument("version", callback=refuse_channel_as_version, shell_complete=complete_versions)
@click.argument("names", nargs=-1, required=True, type=CHANNEL, metavar="[SOURCE] DESTINATION")
@barrier_option
@click.option("--rollout", type=Percentage(), help="Percentage of machines to offer it to.")
@waiver_options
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
    names: tuple[str, ...],
    barrier: str | None,
    rollout: int | None,
    waive: tuple[str, ...],
    why: str,
    move_line: bool,
    dry_run: bool,
    as_json: bool,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Publish VERSION in channel DESTINATION, without rebuilding it.

    SOURCE is by default the most stable other channel that has VERSION.

    The release must pass the checks of DESTINATION. Those that have no result yet are run first, as
    ./strake qualify would. An urgent fix can go out with a waiver, which is published.

    A release is refused if it lacks a fix that DESTINATION has, or has an older version of a
    package. A waiver accepts that, and need not be repeated for later channels. The git history of
    both releases is needed for this comparison, and to write the notes of DESTINATION.

    Every file is checked against the digests signed for SOURCE, then signed with the key of
    DESTINATION. The release keeps its percentage and its barrier, and gets the barriers of
    DESTINATION. Deltas from the latest releases of DESTINATION are generated and published
    too. The channels are alpha, beta, stable, and those that the brand defines.

    \b
    ./strake promote 400.0.0 beta
    ./strake promote 400.0.0 stable --rollout 10
    ./strake promote 400.0.1 stable --waive days --why "Fixes a remote crash"
    """
    *sources, destination = names
    if len(sources) > 1:
        raise click.UsageError("a release is promoted to one channel at a time")
    policy = Policy(parse_version(barrier) if barrier else None, rollout)
    waiver = parse_waiver(waive, why, move_line=move_line)
    repo = open_repository(repository, keys, brand)
    selected_brand = load_brand(brand_dir(brand))
    require_channel(destination, selected_brand, repo.keys.keyring)
    say = log_without_repeats()
    wanted = parse_version(version)
    promotion = promotions.Promotion(
        version=wanted,
        source=sources[0] if sources else promotions.find_source(repo, wanted, destination),
        destination=destination,
        brand=selected_brand,
        guard=Guard(repo.store, open_checkout(repo_root(), brand), say),
        waiver=waiver,
        policy=policy,
    )
    # `qualify_published` fills in the jobs, from the checks that the destination requires.
    checks = runs.Request(repo_root(), selected_brand, repo.keys, destination, jobs=(), clock=now)
    with DelayedProgressBar("checking the release's files") as bar:
        effects = promotions.PromotionEffects(
            boot_test=boot_problems,
            qualify=partial(qualify_published, repo, checks, wanted, waiver),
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

    The notes of VERSION are signed again if a commit since the cut has corrected them. To publish
    only a correction, give the percentage that VERSION already has.

    Raising the percentage is refused if one of these things has happened since VERSION entered
    CHANNEL: a check has failed, a passed check has expired, another channel has withdrawn VERSION,
    or CHANNEL has got a hotfix that VERSION lacks.

    \b
    ./strake rollout 400.0.0 stable 50
    """
    repo = open_repository(repository, keys, brand)
    guard = Guard(repo.store, open_checkout(repo_root(), brand), log)
    wanted = parse_version(version)
    selected_brand = load_brand(brand_dir(brand))
    change = repositories.roll_out(
        repo,
        wanted,
        channel,
        now(),
        rollout=percent,
        barrier=parse_version(barrier) if barrier else None,
        # The release is examined as for a promotion, with the channel as source and destination.
        examine=promotions.examiner(repo, wanted, channel, channel, guard),
        waiver=parse_waiver(waive, why),
        correct=lambda state, notes: corrected_notes(guard, selected_brand, state, channel, notes),
    )
    summary = f"{channel} offers {wanted} to {percent} % of its machines"
    fields = offer_fields(change, channel, wanted)
    # A served copy that offers the release must have its files. A pause need not wait for them.
    needs = f"targets/{channel}/{wanted}/" if percent else ""
    report_change(repo, change, summary, as_json=as_json, fields=fields, needs=needs)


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
        warn_without_images(published_state(repo), change.channels)
        _update_feeds(repo, brand, change.channels)
    summary = f"{version} is withdrawn from {', '.join(change.channels)}"
    fields: dict[str, object] = {"version": version, "channels": change.channels}
    report_change(repo, change, summary, as_json=as_json, fields=fields)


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
