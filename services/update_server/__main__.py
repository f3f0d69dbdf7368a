"""The `update-server` program.

Exit status: 0 after a shutdown signal, 1 if the server cannot start or a command fails,
and 2 for a usage error.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import uvloop

from services.lib.cli.exits import report_errors
from services.lib.errors import StrakeError
from services.update_server import options
from services.update_server.maintenance import commands
from services.update_server.serve import serve


@report_errors(subject="system call failed")
def main(argv: Sequence[str] | None = None) -> int:
    """Run the server and return its exit status."""
    arguments = list(sys.argv[1:] if argv is None else argv)
    parsed: options.Task | options.Options
    try:
        is_task = bool(arguments) and arguments[0] in options.TASKS
        parsed = options.parse_task(arguments) if is_task else options.parse(arguments)
    except StrakeError as error:
        print(error.render(), file=sys.stderr)
        return 2
    logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
    logging.getLogger("services").setLevel(logging.INFO)
    if isinstance(parsed, options.Task):
        uvloop.run(_run(parsed))
        return 0
    with suppress(KeyboardInterrupt):
        uvloop.run(serve(parsed))
    return 0


async def _run(task: options.Task) -> None:
    source = task.source
    target = task.target
    say = partial(print, flush=True)
    if task.name == "backup":
        await commands.backup(source, Path(target), say)
    elif task.name == "restore":
        await commands.restore(Path(source), target, say, replace=task.replace, pause=task.pause)
    else:
        await commands.move(source, target, say, replace=task.replace)


if __name__ == "__main__":
    sys.exit(main())
