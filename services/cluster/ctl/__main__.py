"""The entry point of `fleetctl`, with the commands of the scheduler and of the cluster manager."""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence

from services.cluster.ctl.command_table import COMMANDS
from services.fleet.client.options import Options
from services.fleet.ctl import program


def _warn_of_expiry(options: Options) -> None:
    if not options.cert_file:
        return
    from services.cluster.ctl import expiry

    if warning := expiry.warning(options.cert_file, time.time()):
        print(warning, file=sys.stderr)


def main(argv: Sequence[str] | None = None) -> int:
    """Run fleetctl and return its exit status."""
    return program.main(argv, COMMANDS, before_connecting=_warn_of_expiry)


if __name__ == "__main__":
    sys.exit(main())
