"""`./strake rules`: show or change the rules that a repository has published.

A channel's *gate* is what a release needs to enter it: checks, days and rebuilders.
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import asdict
from pathlib import Path

import click

from cli.commands.releases.effects import effect_options, report_change
from cli.options.release_options import (
    CHANNEL,
    keys_option,
    now,
    open_repository,
    repository_option,
)
from release.repository.publish import submit
from release.rules.fields import RULES, channel_fields
from release.rules.gates import GateRules, loosenings, stricter
from release.rules.model import ChannelState
from release.rules.requests import ChangeRules
from services.lib.release.version import parse_version


@click.command()
@click.argument("channels", nargs=-1, type=CHANNEL, metavar="[CHANNEL]...")
@click.option(
    "--publish", is_flag=True, help="Publish this checkout's rules, unless they are looser."
)
@click.option(
    "--loosen", is_flag=True, help="Publish this checkout's rules, even if they are looser."
)
@click.option(
    "--remove-barrier",
    "barriers",
    metavar="VERSION",
    multiple=True,
    help="Let the machines of CHANNEL skip this barrier; may be repeated.",
)
@click.option("--why", default="", help="The reason for loosening, which is published.")
@effect_options
@repository_option
@keys_option
def rules(
    channels: tuple[str, ...],
    publish: bool,
    loosen: bool,
    barriers: tuple[str, ...],
    why: str,
    dry_run: bool,
    as_json: bool,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Show or change the published rules of each CHANNEL: checks, days, rebuilders and barriers.

    The rules are signed with the channel's key, and apply in every clone. If [qualification] in the
    keyring of an up-to-date checkout is stricter, the next cut, promotion or refresh from that
    checkout publishes the stricter rules. Only this command loosens them.

    \b
    ./strake rules
    ./strake rules stable --loosen --why "The till is no longer sold"
    ./strake rules stable --remove-barrier 400.2.0 --why "401.0.0 migrates the data itself"
    """
    if why and not (loosen or barriers):
        raise click.UsageError("--why is the reason for --loosen or --remove-barrier")
    if barriers and (publish or not channels):
        raise click.UsageError("--remove-barrier needs a CHANNEL, and excludes --publish")
    repo = open_repository(repository, keys, brand)
    published = repo.published(repo.state(), now())
    gates = repo.gates()
    chosen = [published.channel(name) for name in dict.fromkeys(channels or published.channels)]
    if not (publish or loosen or barriers):
        _show(chosen, gates, as_json=as_json)
        return
    # --remove-barrier changes every chosen channel. The other flags change only the channels
    # for which this checkout has another gate than the published one.
    names = tuple(channel.name for channel in chosen if barriers or _differences(channel, gates))
    request = ChangeRules(
        names, loosen=loosen, remove_barriers=tuple(map(parse_version, barriers)), why=why
    )
    change = submit(repo, lambda _: request, now())
    after = change.state
    summary = f"published the rules of {', '.join(names)}" if names else "the rules are the same"
    described = {
        channel.name: _as_json(after.channels.get(channel.name, channel), gates)
        for channel in chosen
    }
    report_change(repo, change, summary, as_json=as_json, fields={"channels": described})


def _show(channels: list[ChannelState], gates: Mapping[str, GateRules], *, as_json: bool) -> None:
    if as_json:
        described = {channel.name: _as_json(channel, gates) for channel in channels}
        click.echo(json.dumps({"channels": described}, indent=2))
    else:
        for channel in channels:
            click.echo("\n  ".join(_lines(channel, gates)))


def _differences(channel: ChannelState, gates: Mapping[str, GateRules]) -> list[str]:
    """Describe how this checkout's gate for a channel differs from the published one.

    The checkout's gate can be both looser and stricter, for example if it drops one check and adds
    another. Each returned text is printed after the words "this checkout", as in "this checkout is
    looser: no check boot".
    """
    if (own := gates.get(channel.name)) is None:
        return []
    # Without a published gate, `own` is compared with itself, because nothing can be looser.
    differences = [f"is looser: {what}" for what in loosenings(channel.gate or own, own)]
    # `stricter` returns a gate with the requirements of both. If that is not the published gate,
    # the checkout requires something more.
    if stricter(channel.gate, own) != (channel.gate or GateRules()):
        differences.append(f"has rules that are not published: {own.summary()}")
    return differences


def _lines(channel: ChannelState, gates: Mapping[str, GateRules]) -> Iterator[str]:
    yield f"{channel.name} requires: {(channel.gate or GateRules()).summary()}"
    for barrier in channel.barriers:
        yield f"barrier {barrier.version}, before {barrier.needed_from} and later releases"
    for exemption in channel.exemptions:
        yield f"{exemption.when[:10]}: {exemption.what} ({exemption.why})"
    for difference in _differences(channel, gates):
        yield f"this checkout {difference}"


def _as_json(channel: ChannelState, gates: Mapping[str, GateRules]) -> dict[str, object]:
    return {
        **channel_fields(channel)[RULES],
        "decisions": sorted(channel.decisions.current.values()),
        "exemptions": [asdict(exemption) for exemption in channel.exemptions],
        "checkout": _differences(channel, gates),
    }
