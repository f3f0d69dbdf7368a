"""Show what a change of the repository does to machines."""

from __future__ import annotations

import json
from collections.abc import Callable

import click

from release.repository import Repository
from release.rules.routes import update_routes
from services.lib.release.version import Version


def effect_options(function: Callable[..., None]) -> Callable[..., None]:
    """Add `--dry-run` and `--json`."""
    dry_run = click.option(
        "--dry-run", is_flag=True, help="Show the effect on machines, and change nothing."
    )
    as_json = click.option("--json", "as_json", is_flag=True, help="Print JSON.")
    return dry_run(as_json(function))


def effect_as_json(repository: Repository) -> dict[str, object]:
    """Describe the last change that the rules have approved."""
    change = repository.approved
    assert change is not None
    channels = [change.state.channels[name] for name in change.channels]
    return {
        "dry_run": repository.dry_run,
        "effect": {c.name: [route.as_json() for route in update_routes(c)] for c in channels},
        "qualification": change.record.as_json() if change.record else None,
        "notes": list(change.notes),
    }


def print_effect(repository: Repository) -> None:
    """Print the routes of machines after the last change. They are a dry run's only output."""
    change = repository.approved
    assert change is not None
    for name in change.channels:
        routes = [str(route) for route in update_routes(change.state.channels[name])]
        text = "\n  ".join([f"machines on {name}:", *(routes or ["no release is offered"])])
        click.echo(text, err=not repository.dry_run)
    if repository.dry_run:
        click.echo("\n".join([*change.notes, "nothing was changed"]), err=True)


def report_change(repository: Repository, summary: str, as_json: bool, **fields: object) -> None:
    """Print the result of a command, or what it would be. `fields` go into the JSON."""
    if as_json:
        click.echo(json.dumps(fields | effect_as_json(repository), indent=2))
        return
    if not repository.dry_run:
        click.echo(summary)
    print_effect(repository)


def offer_fields(repository: Repository, channel: str, version: Version) -> dict[str, object]:
    """Return the JSON fields of a release's offer after the last change."""
    assert repository.approved is not None
    offer = repository.approved.state.channel(channel).require(version)
    barrier = str(offer.barrier) if offer.barrier else None
    return {
        "version": str(version),
        "channel": channel,
        "rollout": offer.rollout,
        "barrier": barrier,
    }
