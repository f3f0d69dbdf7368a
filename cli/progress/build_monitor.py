"""Progress display and logging for a build that uses its own cache directory."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from rich.console import Console

from cli.progress.builds import Durations, Progress
from tools.buildsystem.pants import follow_steps
from tools.workspace import store_dir


@contextmanager
def monitor_build(
    text: str,
    cache: Path,
    log: Path,
    durations: Durations,
    console: Console | None = None,
) -> Iterator[Callable[[str], None]]:
    """Print `text`, then show the progress of a build's steps.

    Yields a callback that must be given each line of the build's output.

    Args:
        cache: the build's XDG_CACHE_HOME.
        log: the file that receives the build's output.
        durations: earlier step durations. These are separate from those of normal builds, because
            cold caches and fewer CPUs change the times.
    """
    console = console or Console(stderr=True, soft_wrap=True)
    console.print(text, highlight=False)
    log.parent.mkdir(parents=True, exist_ok=True)
    store = store_dir({"XDG_CACHE_HOME": str(cache)})
    with (
        log.open("w", buffering=1) as file,
        Progress(durations, console) as progress,
        follow_steps(store, progress.report) as on_pants_line,
    ):

        def on_line(line: str) -> None:
            print(line, file=file)
            on_pants_line(line)

        yield on_line
