"""`./strake log`: show the history of the channels."""

import itertools
import json
import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path

import click

from cli.options.release_options import CHANNEL, keys_option, pinned_root
from cli.options.repository_reader import history_session, location_option, root_option
from release.repository import channel_log
from services.lib.cli.table import table_row
from services.lib.text.times import rfc3339
from services.lib.trust import Withdrawal


@click.command()
@click.argument("names", metavar="[CHANNEL]...", type=CHANNEL, nargs=-1)
@click.option(
    "-n",
    "--max-count",
    type=click.IntRange(1),
    metavar="N",
    help="Show only the newest N releases of each channel.",
)
@click.option("--oneline", is_flag=True, help="Print one line for each release.")
@location_option
@root_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@keys_option
def log(
    names: tuple[str, ...],
    max_count: int | None,
    oneline: bool,
    repository: str | None,
    root: Path | None,
    as_json: bool,
    keys: Path | None,
    brand: str,
) -> None:
    """Show the releases of each CHANNEL with their notes, newest first.

    A release's notes name the changes since the channel's previous release. Without CHANNEL, all
    channels are shown. Withdrawn releases are listed after the others. To compare any two releases,
    use ./strake diff.
    """
    with history_session(repository, brand, pinned_root(root, keys, brand)) as session:
        channels = {
            name: (
                list(itertools.islice(channel_log.entries(session, name), max_count)),
                session.channel(name).withdrawn,
            )
            for name in names or session.channel_names()
        }
    if as_json:
        document = {
            name: _as_json(entries, withdrawn) for name, (entries, withdrawn) in channels.items()
        }
        click.echo(json.dumps({"channels": document}, indent=2))
        return
    lines: list[str] = []
    for name, (entries, withdrawn) in channels.items():
        for entry in entries:
            lines += [_one_line(entry)] if oneline else _paragraphs(entry)
        if not entries:
            lines.append(f"{name} has no release")
        lines += (
            f"{withdrawal.version} was withdrawn from {name} on {withdrawal.when:%Y-%m-%d}: "
            f"{withdrawal.why}"
            for withdrawal in withdrawn
        )
    click.echo("\n".join(lines).rstrip() or "no release has been published")


def _notes(entry: channel_log.Entry) -> str:
    """Return a release's notes, followed by those of the withdrawn releases just before it."""
    return f"{entry.notes}\n\n{entry.skipped_notes}".rstrip()


def _one_line(entry: channel_log.Entry) -> str:
    cells = (entry.channel, entry.version, f"{entry.since:%Y-%m-%d}", entry.title)
    return table_row(cells, (7, 11, 11), gap=1)


def _paragraphs(entry: channel_log.Entry) -> Iterator[str]:
    yield click.style(f"release {entry.version} ({entry.channel})", fg="yellow")
    yield f"Date:     {entry.since:%Y-%m-%d %H:%M:%S %z}"
    yield f"Manifest: {entry.manifest.digest}"
    text = f"{entry.title}\n\n{_notes(entry)}".rstrip()
    yield f"\n{textwrap.indent(text, '    ')}\n"


def _as_json(entries: Sequence[channel_log.Entry], withdrawn: Sequence[Withdrawal]) -> object:
    releases = [
        {
            "version": str(entry.version),
            "since": rfc3339(entry.since),
            "manifest": entry.manifest.digest,
            "title": entry.title,
            "notes": _notes(entry),
        }
        for entry in entries
    ]
    return {"releases": releases, "withdrawn": [withdrawal.as_fields() for withdrawal in withdrawn]}
