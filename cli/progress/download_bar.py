"""The progress display of commands that download Debian packages."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import click
from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, TextColumn, TimeRemainingColumn
from rich.progress import Progress as Bar

from tools.debian import fetch

_LINE_BYTES = 100_000_000
"""Without a terminal, a line is printed whenever this much more was downloaded."""

StatusCallback = Callable[[str], None]


@contextmanager
def download_bar(title: str) -> Iterator[tuple[StatusCallback, fetch.ProgressCallback]]:
    """Yield status and progress callbacks. Without a terminal, lines are printed instead."""
    console = Console(stderr=True)
    columns = (TextColumn("{task.description}"), BarColumn(), DownloadColumn())
    with Bar(*columns, TimeRemainingColumn(), console=console, transient=True) as bar:
        task = bar.add_task(title, total=None)

        def note(text: str) -> None:
            bar.update(task, description=text)
            if not console.is_terminal:
                click.echo(text, err=True)

        shown = 0

        def progress(state: fetch.Progress) -> None:
            nonlocal shown
            if not console.is_terminal and state.bytes_done // _LINE_BYTES > shown:
                done = state.bytes_done / 1e6
                total = state.bytes / 1e6
                click.echo(f"downloaded {done:,.0f} of {total:,.0f} MB", err=True)
            shown = state.bytes_done // _LINE_BYTES
            if state.bytes:
                bar.update(task, completed=state.bytes_done, total=state.bytes)
            else:
                bar.update(task, completed=state.files_done, total=state.files)

        yield note, progress
