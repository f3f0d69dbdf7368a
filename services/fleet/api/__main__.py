"""Serve the fleet API for a simulated in-memory cluster."""

from __future__ import annotations

import argparse
import asyncio
import signal
import sys
from collections.abc import Sequence
from pathlib import Path

from services.fleet.api.access import Access, read
from services.fleet.api.handler import Api
from services.fleet.api.memory_backend import MemoryBackend
from services.fleet.api.server import activated, listen, serve
from services.fleet.model import AGENT_VERSION, FleetMachine
from services.lib.cli.exits import report_errors
from services.lib.errors import StrakeError
from services.lib.runtime import tasks
from services.lib.transport.tls import TlsConfig


def parser() -> argparse.ArgumentParser:
    result = argparse.ArgumentParser("services.fleet.api", description=__doc__, allow_abbrev=False)
    result.add_argument("--driver", choices=["memory"], default="memory", help="storage backend")
    result.add_argument("--machines", type=int, default=3, help="number of simulated machines")
    result.add_argument("--listen", action="append", default=[], metavar="URL")
    result.add_argument(
        "--access", type=Path, help="file that grants roles to tokens and certificates"
    )
    result.add_argument("--cert-file", default="")
    result.add_argument("--key-file", default="")
    result.add_argument("--ca-file", default="", help="CA for verifying client certificates")
    return result


def fake_machines(count: int) -> list[FleetMachine]:
    """Return `count` machines with realistic IDs and IP addresses."""
    # The digits of an ID are reversed, so that short IDs, which are prefixes, differ too.
    return [
        FleetMachine(f"{n:032x}"[::-1], f"192.0.2.{n % 255}", version=AGENT_VERSION)
        for n in range(1, count + 1)
    ]


async def run(args: argparse.Namespace) -> None:
    """Serve until SIGINT or SIGTERM. Raises StrakeError."""
    access = read(args.access) if args.access else Access()
    listeners = [listen(url) for url in args.listen]
    listeners += activated(tls=bool(args.cert_file))
    if not listeners:
        raise StrakeError("no listen URL given", "pass --listen unix:///tmp/fleet.sock")
    tls = None
    if args.cert_file:
        tls = TlsConfig(args.cert_file, args.key_file, args.ca_file)
    api = Api(MemoryBackend(fake_machines(args.machines)), lambda: access)
    server = await serve(api, listeners, tls)
    stop = asyncio.Event()
    for signum in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(signum, stop.set)
    print("serving", *args.listen, flush=True)
    await stop.wait()
    await server.stop(1.0)


@report_errors()
def main(argv: Sequence[str] | None = None) -> int:
    """Run the server and return the exit status."""
    tasks.run(run(parser().parse_args(argv)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
