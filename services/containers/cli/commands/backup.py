"""`gear backup` and `gear restore`."""

from __future__ import annotations

import sys
from argparse import ArgumentParser, Namespace
from contextlib import suppress
from pathlib import Path

from services.containers.api.routes import from_os_error
from services.containers.cli.output import print_json
from services.containers.client import Client, Locator, parse_locator
from services.containers.transfer import backup as backups


def backup_arguments(parser: ArgumentParser) -> None:
    _add_arguments(parser)
    parser.add_argument(
        "--live", action="store_true", help="stop nothing; a database's copy may then be unusable"
    )


def backup(args: Namespace, client: Client) -> int:
    """Save the data of a container or a Compose project, or one volume, to a file on this machine.

    The containers that use the volumes are stopped meanwhile. An earlier FILE is replaced only when
    the new one is complete.
    """
    target = parse_locator(args.name)
    try:
        done = backups.save(
            client,
            target,
            Path(args.file),
            _say,
            live=args.live,
            volumes_only=args.volumes_only,
            include_shared=args.include_shared,
        )
    except OSError as error:
        raise from_os_error(error) from None
    return _report(args, client, target, done, f"to {args.file}", "Saved")


def restore_arguments(parser: ArgumentParser) -> None:
    _add_arguments(parser)
    parser.add_argument("--replace", action="store_true", help="discard the present files")


def restore(args: Namespace, client: Client) -> int:
    """Load the data of a container or a Compose project, or one volume, from `gear backup`.

    The container may have another name and host than the one that was saved. The whole file is
    checked first, and the containers that use the volumes are stopped meanwhile.
    """
    target = parse_locator(args.name)
    try:
        done = backups.load(
            client,
            target,
            Path(args.file),
            _say,
            replace=args.replace,
            volumes_only=args.volumes_only,
            include_shared=args.include_shared,
        )
    except OSError as error:
        raise from_os_error(error) from None
    return _report(args, client, target, done, f"from {args.file}", "Restored")


def _add_arguments(parser: ArgumentParser) -> None:
    parser.add_argument(
        "name", metavar="[HOST/]NAME", help="a container, a project, or else a volume"
    )
    parser.add_argument(
        "--volumes-only", action="store_true", help="leave out the mounted directories of the host"
    )
    parser.add_argument(
        "--include-shared", action="store_true", help="include data that other projects write to"
    )
    parser.add_argument("file", metavar="FILE", help="the backup file, on this machine")


def _say(line: str) -> None:
    with suppress(OSError):  # A closed terminal must not keep the containers stopped.
        print(line, file=sys.stderr, flush=True)


def _report(
    args: Namespace, client: Client, target: Locator, done: backups.Outcome, place: str, verb: str
) -> int:
    """Print the result, and then wait until the containers that were stopped work again."""
    if args.json:
        volumes = [{"Name": entry.volume, "Path": entry.path} for entry in done.entries]
        print_json({"File": args.file, "Volumes": volumes})
    else:
        names = ", ".join(entry.path or entry.volume for entry in done.entries)
        print(f"{verb} {names} of {target} {place}")
    if done.stopped:
        # These containers were stopped for the copy, and have been started again. The host waits
        # for them to become healthy, and then returns the remaining problems of each.
        found = client.request(
            target.host, "POST", "/deployments/verify", {"Affected": done.stopped}
        )
        for name, problems in found.data.items():
            for problem in problems:
                _say(f"warning: {name}: {problem}")
    return 0
