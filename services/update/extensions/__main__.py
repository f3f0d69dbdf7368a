"""The programs of the extension units.

prepare   print the names to select at this boot; for /usr/lib/strake/select-extensions
sync      download and load the enabled extensions; for strake-extensions.service
scan      read the release files of disk images; for strake-extensions-scan.service
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable, Sequence

from services.lib.cli.exits import report_errors
from services.lib.errors import StrakeError
from services.update.extensions import boot, images, report
from services.update.extensions.host import RUN, ExtensionError, ExtensionHost

_PAUSES_S = (2, 3, 5, 10, 20, 20, 30, 30)
"""The pauses between the first attempts, for which Docker's units and the health check wait."""
_TIMEOUT_S = 180


def sync_with_retries(
    host: ExtensionHost, attempt: Callable[[], None], sleep: Callable[[float], None] = time.sleep
) -> None:
    """Call `attempt`, and retry for a while if the repository is at fault. Raises StrakeError.

    After that, systemd restarts the unit at growing intervals, for one attempt each.
    """
    from services.lib.trust import TrustError

    is_first_run = report.last_error(host) is None
    pauses = iter(_PAUSES_S if is_first_run else ())
    deadline = time.monotonic() + _TIMEOUT_S
    # `boot.prepare` leaves this marker to have the unit started, which has now happened.
    host.path(f"{RUN}/adopted").unlink(missing_ok=True)
    while True:
        try:
            attempt()
            break
        except (StrakeError, OSError) as cause:
            error = cause if isinstance(cause, StrakeError) else ExtensionError(str(cause))
            report.record_error(host, error)
            pause = next(pauses, None)
            if pause is None or not isinstance(error, TrustError) or time.monotonic() > deadline:
                raise error from None
            # For the journal, <4> marks a warning.
            print(f"<4>{error.message}; trying again in {pause} s", flush=True)
            sleep(pause)
    report.record_error(host, None)


@report_errors()
def main(argv: Sequence[str] | None = None) -> int:
    """Run one of the programs and return the exit status."""
    parser = argparse.ArgumentParser("extensions", description=__doc__)
    parser.add_argument("program", choices=("prepare", "sync", "scan"))
    host = ExtensionHost()
    match parser.parse_args(argv).program:
        case "prepare":
            print(*sorted(boot.prepare(host)))
        case "scan":
            images.find(host, scan=True)
        case "sync":
            # Only this program needs TUF and cryptography, which are slow to import.
            from services.update.extensions.manage import sync
            from services.update.repository.published import connect

            sync_with_retries(host, lambda: sync(host, connect))
    return 0


if __name__ == "__main__":
    sys.exit(main())
