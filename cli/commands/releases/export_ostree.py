"""`./strake export ostree`: write the channels as an OSTree repository."""

import json
from dataclasses import asdict
from pathlib import Path

import click

from cli.options.release_options import CHANNEL, keys_option, pinned_root
from cli.options.repository_reader import history_session, location_option, root_option
from cli.paths import CallerPath
from release.publishing.export.ostree import export
from services.lib.cli.table import table_row


@click.command()
@click.argument("directory", type=CallerPath(file_okay=False))
@click.option(
    "--channel", "names", type=CHANNEL, multiple=True, help="Export this channel; may be repeated."
)
@location_option
@root_option
@click.option("--json", "as_json", is_flag=True, help="Print each channel's commits as JSON.")
@keys_option
def ostree(
    directory: Path,
    names: tuple[str, ...],
    repository: str | None,
    root: Path | None,
    as_json: bool,
    keys: Path | None,
    brand: str,
) -> None:
    """Write the releases as an OSTree repository in DIRECTORY.

    Each channel is a ref, and each release a commit with the files of its root slot, its version
    and its notes. Any static web server can serve the directory. Export again to add new releases,
    and to repair missing or damaged files. The refs for arm64 are named arm64/CHANNEL.

    \b
    ./strake export ostree dist/ostree
    ostree --repo=dist/ostree log alpha
    ostree --repo=dist/ostree diff alpha^ alpha
    """
    with history_session(repository, brand, pinned_root(root, keys, brand)) as session:
        channels = export(
            session,
            names or session.channel_names(),
            directory,
            lambda line: click.echo(line, err=True),
        )
    if as_json:
        listed = {name: list(map(asdict, commits)) for name, commits in channels.items()}
        click.echo(json.dumps({"directory": str(directory), "channels": listed}, indent=2))
        return
    width = max([7, *(len(name) + 1 for name in channels)])
    for name, commits in channels.items():
        if not commits:
            click.echo(table_row((name, "no release"), (width,), gap=1))
            continue
        counts = f"{sum(commit.new for commit in commits)} of {len(commits)} commits are new"
        cells = (name, commits[0].version, f"{commits[0].commit}  {counts}")
        click.echo(table_row(cells, (width, 11), gap=1))
        if withdrawn := [commit.version for commit in commits if commit.withdrawn]:
            click.echo(
                f"note: the history of {name} keeps the withdrawn {', '.join(withdrawn)}, so a"
                " fresh export has other commit IDs; compare the content checksums instead",
                err=True,
            )
