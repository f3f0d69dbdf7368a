"""flanneld: it brings the network up, and then runs it whenever fleetd does not.

Once the network is up, flanneld hands it over to fleetd, so that no second Python process stays. It
replaces itself with a shell that waits on its connection to fleetd. If fleetd ends, that shell runs
flanneld again, with the variable `handover.RESUMED`.
"""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from services.cluster.flannel import handover, options, session
from services.cluster.flannel.controller import Controller
from services.cluster.flannel.options import Options
from services.cluster.flannel.state import PATHS, try_lock
from services.fleet.model import VERSION
from services.lib.errors import StrakeError
from services.lib.machine import identity
from services.lib.runtime import tasks
from services.lib.systemd.machine_id import read as read_machine_id
from services.lib.systemd.notify import sd_notify

_PROGRAM = "/usr/bin/flanneld"
_MAX_SAID = 50
"""At the handover, flanneld tells fleetd which messages it has logged, so that they are not logged
again. It sends at most this many, because fleetd limits the length of the request's line."""


def _say(message: str) -> None:
    print(message, flush=True)
    if message.startswith(("waiting", "cannot")):
        sd_notify(f"STATUS={message}")


async def _run(given: Options) -> tuple[socket.socket, list[str]]:
    """Run the network until it is ready and fleetd listens.

    Return the connection to fleetd, and the messages that it need not repeat.
    """
    loop = asyncio.get_running_loop()
    if task := asyncio.current_task():
        loop.add_signal_handler(signal.SIGTERM, task.cancel)
    started: asyncio.Future[Controller] = loop.create_future()

    async def await_fleetd(knocks: socket.socket) -> socket.socket:
        controller = await started
        await controller.ready.wait()
        sd_notify("READY=1\nSTATUS=flanneld follows the leases")
        while (connection := handover.connect()) is None:
            # fleetd is not running. When it starts, it sends a datagram to the socket `knocks`.
            await loop.sock_recv(knocks, 1)
        return connection

    machine_id = read_machine_id()
    own_identity = identity.load()
    with handover.bind(handover.FLANNELD_SOCKET, socket.SOCK_DGRAM) as knocks:
        async with asyncio.TaskGroup() as group:
            work = group.create_task(
                session.run(machine_id, given, own_identity, _say, started.set_result)
            )
            connection = await await_fleetd(knocks)
            work.cancel()
    return connection, sorted(started.result().notes)[:_MAX_SAID]


def _start(argv: Sequence[str]) -> None:
    given, notes = options.parse(argv, os.environ)
    if given.help or given.version:
        print(options.usage() if given.help else f"flanneld version {VERSION}")
        return
    if os.geteuid() != 0:
        raise StrakeError("flanneld must run as root", command="sudo systemctl start flanneld")
    lock = try_lock(PATHS.run / "flanneld.lock")
    if lock is None:
        raise StrakeError("flanneld is already running", command="systemctl status flanneld")
    Path("/proc/self/comm").write_text("flanneld")
    if handover.RESUMED not in os.environ:
        # This is a real start of the service, and not a return from fleetd. Two marker files of the
        # previous run are removed. `settled` would let the machine keep a subnet that a new config
        # excludes. `stopped` would keep the next boot from restoring the network.
        PATHS.settled.unlink(missing_ok=True)
        PATHS.stopped.unlink(missing_ok=True)
        for note in notes:
            _say(f"warning: {note}")
    with suppress(asyncio.CancelledError, KeyboardInterrupt):
        connection, said = tasks.run(_run(given))
        sd_notify("STATUS=fleetd follows the leases")
        handover.wait(
            connection, {"options": given.to_json(), "said": said}, lock, [_PROGRAM, *argv]
        )


def main(argv: Sequence[str] | None = None) -> int:
    """Run flanneld and return its exit status."""
    failure = None
    try:
        _start(sys.argv[1:] if argv is None else argv)
    except* (StrakeError, OSError) as errors:
        failure = errors.exceptions[0]
    if failure is None:
        return 0
    sd_notify(f"STATUS={' '.join(str(failure).split())}")
    print(StrakeError(str(failure), getattr(failure, "hint", "")).render(), file=sys.stderr)
    return 1


if __name__ == "__main__":
    sys.exit(main())
