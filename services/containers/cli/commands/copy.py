"""`gear copy`."""

from __future__ import annotations

import sys
from argparse import ArgumentParser, Namespace
from typing import Any

from services.containers.cli.output import print_json, report_errors
from services.containers.cli.parser import UsageError
from services.containers.client import LOCAL, Client, Host, parse_host
from services.containers.transfer.copy import copy_image, copy_volume


def copy_arguments(parser: ArgumentParser) -> None:
    parser.add_argument("kind", choices=("image", "volume"), help="what to copy")
    parser.add_argument("name", metavar="NAME", help="the name of the image or volume")
    parser.add_argument("hosts", nargs="*", metavar="HOST", help="default: this machine")
    parser.add_argument(
        "--from", dest="source", metavar="HOST", help="the host that has it (default: this machine)"
    )
    parser.add_argument(
        "--replace", action="store_true", help="replace a volume that has files already"
    )
    parser.add_argument(
        "--live", action="store_true", help="copy a volume although a running container uses it"
    )


def copy(args: Namespace, client: Client) -> int:
    """Copy an image or a volume to other hosts, without a registry.

      gear copy image app:1 host1 host2
      gear copy volume data host2 --from host1

    A host checks the whole copy before it changes anything.
    """
    source = parse_host(args.source or "")
    targets = list(dict.fromkeys(map(parse_host, args.hosts))) or [LOCAL]
    if targets == [source]:
        raise UsageError("the source is also the target", "name another HOST, or pass --from HOST")
    if args.kind == "image" and (args.replace or args.live):
        raise UsageError("--replace and --live apply only to volumes")

    def copy_to(target: Host) -> dict[str, Any]:
        def progress(line: str) -> None:
            sys.stderr.write(f"{target}: {line}\n")

        if args.kind == "image":
            return copy_image(client, source, target, args.name, progress)
        return copy_volume(client, source, target, args.name, args.replace, args.live, progress)

    outcomes = client.each(targets, copy_to)
    copies = [{"Host": str(outcome.item), **outcome.value} for outcome in outcomes if outcome.value]
    if args.json:
        print_json({"Copies": copies})
    else:
        for result in copies:
            state = "copied" if result["Copied"] else "already has"
            print(f"{result['Host']}: {state} {args.kind} {result['Name']}")
    return report_errors(outcomes)
