"""The options of commands that read vulnerability feeds."""

import functools
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import click

from cli.options.release_options import now
from cli.paths import resolve_from_caller
from release.assurance.audit import feeds, settings
from services.lib.cli.durations import duration


@dataclass(frozen=True, slots=True)
class FeedFlags:
    """The values of the options. One that is not given leaves the brand's setting as it is."""

    debian: str | None = None
    kernel: str | None = None
    kernel_rejected: str | None = None
    max_age: float | None = None
    offline: bool = False
    refresh: bool = False
    python: str | None = None


def _max_age(context: click.Context, parameter: click.Parameter, text: str | None) -> float | None:
    try:
        return None if text is None else duration(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def _location(context: click.Context, parameter: click.Parameter, text: str | None) -> str | None:
    if text == "":
        raise click.BadParameter("expected a URL or a path")
    return None if text is None else settings.location(text, resolve_from_caller(Path()))


_OPTIONS = (
    click.option(
        "--debian-feed",
        envvar="STRAKE_DEBIAN_FEED",
        metavar="LOCATION",
        callback=_location,
        help="The JSON of Debian's security tracker, or OSV records: a URL or a path.",
    ),
    click.option(
        "--kernel-feed",
        envvar="STRAKE_KERNEL_FEED",
        metavar="LOCATION",
        callback=_location,
        help="The kernel's CVE records: a URL or a path.",
    ),
    click.option(
        "--python-feed",
        envvar="STRAKE_PYTHON_FEED",
        metavar="LOCATION",
        callback=_location,
        help="OSV records for Python packages: a URL or a path.",
    ),
    click.option(
        "--kernel-rejected",
        envvar="STRAKE_KERNEL_REJECTED",
        metavar="LOCATION",
        callback=_location,
        help="A list of rejected CVE IDs, if the kernel feed does not mark them.",
    ),
    click.option(
        "--max-age",
        metavar="DURATION",
        callback=_max_age,
        help=f"Refuse a feed that is older.  [default: {settings.MAX_AGE}]",
    ),
    click.option("--offline", is_flag=True, help="Use the cached feeds, and download none."),
    click.option("--refresh-feeds", is_flag=True, help="Check for newer feeds, however recent."),
)


def feed_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options, and pass their values as the one argument `feed_flags`."""

    @functools.wraps(function)
    def command(*args: Any, **given: Any) -> Any:
        flags = FeedFlags(
            debian=given.pop("debian_feed"),
            kernel=given.pop("kernel_feed"),
            kernel_rejected=given.pop("kernel_rejected"),
            max_age=given.pop("max_age"),
            offline=given.pop("offline"),
            refresh=given.pop("refresh_feeds"),
            python=given.pop("python_feed"),
        )
        if flags.offline and flags.refresh:
            raise click.UsageError("choose one of --offline and --refresh-feeds")
        return function(*args, feed_flags=flags, **given)

    decorated: Callable[..., Any] = command
    for option in reversed(_OPTIONS):
        decorated = option(decorated)
    return decorated


def open_feeds(flags: FeedFlags, config: settings.Settings) -> feeds.Feeds:
    """Load the brand's feeds, with the options overriding its settings. Raises AuditError."""
    own = config.feeds
    chosen = replace(
        own,
        debian=flags.debian or own.debian,
        kernel=flags.kernel or own.kernel,
        kernel_rejected=flags.kernel_rejected or own.kernel_rejected,
        max_age=own.max_age if flags.max_age is None else flags.max_age,
        python=flags.python or own.python,
        offline=flags.offline,
        refresh=flags.refresh,
    )
    return feeds.load(chosen, now(), lambda text: click.echo(text, err=True))
