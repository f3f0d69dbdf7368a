"""The part of `coreos-install` that concerns Secure Boot.

`prepare` runs before the disk is erased, and writes the boot files to a directory that becomes the
ESP. `finish` runs at the end, and requests the enrollment or names the next step.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from services.config.secureboot import enrollment, status
from services.config.secureboot.host import Host
from services.lib.cli.exits import report_errors
from services.lib.secureboot import pcr7


@report_errors()
def main(arguments: Sequence[str], root: Path = Path("/")) -> int:
    """Run one phase, and return the exit status."""
    parser = argparse.ArgumentParser()
    parser.add_argument("phase", choices=("prepare", "finish"))
    parser.add_argument("uki", type=Path)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--enroll", action="store_true")
    options = parser.parse_args(arguments)
    host = Host.of(root, options.directory, options.uki)
    if options.phase == "prepare":
        host.write(host.files.for_esp(host.esp.places, with_shim=_wants_shim(host)))
        if options.enroll:
            plan = enrollment.plan(host)
            # The running system shares the firmware, so a change could lock its encrypted volumes.
            if plan.method and host.firmware.state != "on":
                pcr7.require_consent(root, "the enrollment")
            host.write(plan.files)
    elif text := _last_words(host, enroll=options.enroll):
        print(text)
    return 0


def _wants_shim(host: Host) -> bool:
    """Return False if this firmware does not need the shim, or might not start it."""
    if host.accepts(host.files.loader, by_shim=False):
        return False
    is_trusted = host.firmware.state != "setup" and host.accepts(host.files.shim, by_shim=False)
    return is_trusted or host.files.signs_shim


def _last_words(host: Host, *, enroll: bool) -> str:
    state = host.firmware.state
    if enroll and (plan := enrollment.plan(host)).method:
        warnings = "".join(f"warning: {text}\n" for text in status.warnings(host))
        return warnings + enrollment.request(host.firmware, plan)
    if state == "unsupported" or (state == "on" and status.would_boot(host)):
        return ""
    if state == "on":
        return "warning: with Secure Boot on, this firmware refuses that release; install with -s"
    if state == "off" and status.would_boot(host):
        return "Secure Boot is off. Turn it on in the firmware's setup before the first boot."
    return f"Secure Boot is off. To turn it on, run on the new machine: {status.ENROLL}"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
