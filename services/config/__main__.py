"""What `strake-config.service` runs at a start of the machine.

What is at hand is applied at once, and then the service is ready: `strake-config-first.service`
holds the machine up until then, where that matters. Where the platform has a service or somebody
handed over an address, the rest follows as soon as there is a network. So does a text that speaks
of the machine's own address. Commands of units come last, in their order.
"""

from __future__ import annotations

import os
import socket
import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from services.config import sources
from services.config.addresses import NAMES
from services.config.apply.machine import Local
from services.config.apply.perform import perform
from services.config.read import is_once
from services.config.sources.metadata import Metadata, SourceError
from services.config.provision import Outside, Started, start
from services.config.userdata import decode

KEPT = Path("/var/lib/strake/config/user-data")
"""What a platform hands over only once."""

_PATIENCE_S = 60
"""For an address; a machine without a network is configured without one."""

_KERNEL_LOG = Path("/dev/kmsg")


def main() -> int:
    """Configure this machine; returns the exit status, 1 if something went wrong."""
    system = sources.System()
    here = sources.platform(system)
    found = _kept(sources.local(here, system))
    outside = Outside(Local(), tell=_tell, kernel_line=system.value("/proc/cmdline"))
    online = sources.is_online(here, system)
    waits = _mentions_address(found)
    started: list[Started] = []
    if not waits and (found.user_data is not None or not online):
        started.append(start(found, outside))
        started[-1].report.save()
    _ready()
    if waits and not online:
        started.append(start(replace(found, addresses=_addresses(system)), outside))
    if online:
        from services.config.sources.client import Client

        more = sources.network(here, system, Client(here.service))
        started.append(start(_kept(found.then(more)), outside, only_platform=bool(started)))
        if here.name == "azure":
            _report_to_azure()
    return _finish(started)


def _mentions_address(found: Metadata) -> bool:
    """Whether the owner's text speaks of an address of the machine that nobody has said yet."""
    data = found.user_data or b""
    given = decode(data)
    text = "" if is_once(data) else "".join(part.text for part in (given, *given.parts))
    return any(f"${name}" in text and name not in found.addresses for name in NAMES)


def _addresses(system: sources.System) -> dict[str, str]:
    """The machine's own, once it has one."""
    for _ in range(_PATIENCE_S * 5):
        if addresses := system.addresses():
            return addresses
        time.sleep(0.2)
    return {}


def _finish(started: Sequence[Started]) -> int:
    """Run commands now that units can be, and keep the whole report."""
    failures = [failure for one in started for failure in perform(one.commands, whole=False)]
    for failure in failures:
        _tell(failure)
    first, last = started[0].report, started[-1].report
    report = replace(
        last,
        outcome=first.outcome if first.outcome != "nothing" else last.outcome,
        findings=tuple(dict.fromkeys((*first.findings, *last.findings))),
        problems=tuple(dict.fromkeys((*first.problems, *last.problems, *failures))),
        notes=tuple(dict.fromkeys((*first.notes, *last.notes))),
    )
    report.save()
    return 1 if report.problems else 0


def _kept(found: Metadata) -> Metadata:
    """With what an earlier start was given for good."""
    if found.user_data is None and KEPT.exists():
        return replace(found, user_data=KEPT.read_bytes())
    if found.user_data is not None and found.first_boot_only:
        KEPT.parent.mkdir(parents=True, exist_ok=True)
        KEPT.touch(0o600)
        KEPT.write_bytes(found.user_data)
    return found


def _report_to_azure() -> None:
    from services.config.sources import azure
    from services.config.sources.client import Client

    try:
        azure.report_ready(Client(azure.WIRE_SERVER))
    except SourceError as error:
        _tell(error.message)


def _tell(text: str) -> None:
    """On every console, and in the journal."""
    _KERNEL_LOG.write_text(f"<0>strake-config: {text}\n")


def _ready() -> None:
    """Let the machine go on to start."""
    address = os.environ.get("NOTIFY_SOCKET", "")
    if address:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify:
            notify.connect(f"\0{address[1:]}" if address[0] == "@" else address)
            notify.send(b"READY=1")


if __name__ == "__main__":
    sys.exit(main())
