"""Finish a command that changes the repository, and show what the change does to machines.

Machines usually read a *copy* of the repository, such as a directory on a web server.
`report_change` updates those copies, and then prints each channel's *routes*: which releases its
machines install, as in `400.0.0 → 401.0.0, for 10 %`. The module also has the options `--dry-run`,
`--json` and `--verbose`, which these commands share.
"""

import datetime
import json
from collections.abc import Callable
from typing import TypeVar

import click

from cli.hints import suggest
from cli.progress.builds import log
from cli.publication import CommandRepository, may_be_served_elsewhere
from release.rules.decide import ApprovedChange
from release.rules.routes import UpdateRoute, update_routes
from services.lib.errors import StrakeError
from services.lib.release.version import Version

_Command = TypeVar("_Command", bound=Callable[..., object])


def effect_options(function: Callable[..., None]) -> Callable[..., None]:
    """Add `--dry-run` and `--json`."""
    dry_run = click.option(
        "--dry-run", is_flag=True, help="Show the effect on machines, and change nothing."
    )
    as_json = click.option("--json", "as_json", is_flag=True, help="Print JSON.")
    return dry_run(as_json(function))


def verbose_option(function: _Command) -> _Command:
    """Add `--verbose`."""
    return click.option("--verbose", is_flag=True, help="Also print each step and each file.")(
        function
    )


def log_without_repeats() -> Callable[[str], None]:
    """Return a function that prints each message only the first time."""
    said: set[str] = set()

    def say(text: str) -> None:
        if text not in said:
            said.add(text)
            log(text)

    return say


def detail_log(verbose: bool) -> Callable[[str], None]:
    """Return the function that prints the smaller steps of a command."""
    return log if verbose else lambda _: None


def effect_as_json(change: ApprovedChange, *, dry_run: bool) -> dict[str, object]:
    """Describe a change that the rules have approved."""
    return {
        "dry_run": dry_run,
        "effect": {
            name: [route.as_json() for route in _routes(change, name)] for name in change.channels
        },
        "qualification": change.record.as_json() if change.record else None,
        "notes": list(change.notes),
    }


def print_effect(change: ApprovedChange, *, dry_run: bool) -> None:
    """Print the routes of machines after a change.

    In a dry run, the routes are the result, and go to standard output. Otherwise they go to
    standard error.
    """
    for name in change.channels:
        text = "\n  ".join([f"machines on {name}:", *_describe_routes(change, name)])
        click.echo(text, err=not dry_run)
    if dry_run:
        click.echo("\n".join([*change.notes, "nothing was changed"]), err=True)


def report_change(
    repository: CommandRepository,
    change: ApprovedChange,
    summary: str,
    *,
    as_json: bool,
    fields: dict[str, object],
    err: bool = False,
    needs: str = "",
) -> None:
    """Bring a change to the machines, and print its effect. `fields` go into the JSON.

    The change is already in the repository. This updates the copies of it that machines read.
    With `err`, the summary goes to standard error, as the effect does. `needs` is for `deliver`.

    Raises:
        StrakeError: the change has not reached the machines, for example because the host of a copy
            is down. With `as_json`, the JSON is printed first. The summary and the routes are not.
    """
    failure = None
    try:
        repository.deliver(click.get_current_context().params, needs)
    except StrakeError as error:
        failure = error
    if not repository.dry_run and may_be_served_elsewhere(repository.store):
        suggest(
            "note: no copy was updated; name the one that machines read, or `none`",
            command="./strake repository configure --served COPY",
            err=True,
        )
    if as_json:
        document = fields | effect_as_json(change, dry_run=repository.dry_run)
        click.echo(json.dumps(document, indent=2))
    if failure:
        raise failure
    if not as_json:
        if not repository.dry_run:
            click.echo(summary, err=err)
        print_effect(change, dry_run=repository.dry_run)


def offer_fields(change: ApprovedChange, channel: str, version: Version) -> dict[str, object]:
    """Return the JSON fields of a release's offer after a change."""
    offer = change.state.channel(channel).require(version)
    barrier = str(offer.barrier) if offer.barrier else None
    return {
        "version": str(version),
        "channel": channel,
        "rollout": offer.rollout,
        "barrier": barrier,
    }


def time_left(time: datetime.datetime, now: datetime.datetime) -> str:
    """Say when something expires, as in `in 3 days`."""
    left = time - now
    if left < datetime.timedelta():
        return f"{time:%Y-%m-%d}, EXPIRED"
    if left < datetime.timedelta(days=2):
        return f"in {left // datetime.timedelta(hours=1)} h"
    return f"in {left.days} days"


def _describe_routes(change: ApprovedChange, name: str) -> list[str]:
    """Return a line for each route of the channel `name`.

    Machines that already run the channel's newest release have the route "no update". That would
    read as if the rollout were paused, so it is left out. If no other route remains, the only line
    is `401.0.0: up to date`.
    """
    current = change.state.channels[name].listing.current
    if current is None:
        return [str(route) for route in _routes(change, name)] or ["no release is offered"]
    older = [str(route) for route in _routes(change, name) if route.starts != (current.version,)]
    return older or [f"{current.version}: up to date"]


def _routes(change: ApprovedChange, name: str) -> list[UpdateRoute]:
    return update_routes(change.state.channels[name], change.before.channels[name])
