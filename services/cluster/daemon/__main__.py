"""The fleet daemon.

It runs this machine's agent, serves the API, and schedules units while it is the elected leader.
Units keep running if the daemon crashes or restarts.
"""

from __future__ import annotations

import faulthandler
import logging
import sys
from asyncio import sslproto
from collections.abc import Sequence
from pathlib import Path

from services.cluster.daemon.fleetd import Daemon
from services.fleet.client import fleet_conf
from services.fleet.model import VERSION
from services.lib.cli import flags
from services.lib.cli.flags import Flag
from services.lib.cli.values import boolean
from services.lib.errors import StrakeError
from services.lib.runtime import tasks

_FLAGS = (
    Flag("config", f"Configuration file (default: {fleet_conf.PATH})", Path),
    Flag("version", "Print the version", boolean),
    flags.HELP,
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run fleetd and return its exit status."""
    try:
        words = sys.argv[1:] if argv is None else argv
        given = flags.parse(words, _FLAGS, flags.Dialect(arguments=False)).values
    except flags.FlagError as error:
        print(StrakeError(error.message, command="fleetd --help").render(), file=sys.stderr)
        return 2
    if given["help"] or given["version"]:
        print(_usage() if given["help"] else f"fleetd version {VERSION}")
        return 0
    logging.basicConfig(format="%(message)s", level=logging.INFO)
    faulthandler.enable()  # Log a traceback when the watchdog aborts a hung process.
    Path("/proc/self/comm").write_text("fleetd")  # The process name in pgrep, top and the journal.
    # Each TLS connection gets a buffer of this size, 256 KiB by default, and each watch has one.
    sslproto.SSLProtocol.max_size = 32 << 10
    failure = ""
    try:
        tasks.run(Daemon(given["config"]).run())
    except* StrakeError as errors:
        failure = _format_first_error(errors)
    if failure:
        print(failure, file=sys.stderr)
    return 1 if failure else 0


def _usage() -> str:
    from services.lib.cli.help import flag_lines, sections

    return f"Usage: fleetd [FLAG]...\n\n{__doc__}\n{sections({'Flags': flag_lines(_FLAGS)})}"


def _format_first_error(error: BaseException) -> str:
    """Format the first error of an exception group for the user."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return StrakeError(str(error), getattr(error, "hint", "")).render()


if __name__ == "__main__":
    sys.exit(main())
