"""The update client behind the command line that the TUF conformance suite expects.

    client.py --metadata-dir DIR init ROOT
    client.py --metadata-dir DIR --metadata-url URL refresh
    client.py … --target-name PATH --target-base-url URL --target-dir DIR download

The exit status is 0 on success, and 1 if verification or a download fails. This is a thin wrapper
around `services.lib.trust` with no verification logic of its own. The only difference from a
machine is that the trusted root is read from the metadata directory.
"""

import argparse
import datetime
import shutil
import sys
import urllib.parse
from collections.abc import Sequence
from pathlib import Path

from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.trust.session import Session


def main(argv: Sequence[str] | None = None, now: datetime.datetime | None = None) -> int:
    """Run one command and return the exit status. `now` overrides the system time."""
    arguments = _parser().parse_args(argv)
    directory: Path = arguments.metadata_dir
    if arguments.command == "init":
        shutil.copyfile(arguments.root, directory / "root.json")
        return 0
    now = now or datetime.datetime.now(datetime.UTC)
    source = trust.Source(
        f"{arguments.metadata_url.rstrip('/')}/",
        f"{(arguments.target_base_url or '').rstrip('/')}/",
        trust.HttpFetcher(),
    )
    try:
        pinned = (directory / "root.json").read_bytes()
        with trust.session(directory, pinned, source, now) as session:
            if arguments.command == "download":
                for name in arguments.target_name:
                    _download(session, name, arguments.target_dir)
    except (StrakeError, OSError) as error:
        print(error.render() if isinstance(error, StrakeError) else error, file=sys.stderr)
        return 1
    return 0


def _download(session: Session, name: str, directory: Path) -> None:
    target = session.find(name)
    if target is None:
        raise trust.NotFoundError(f"no trusted metadata lists {name}")
    session.fetch(target, directory / urllib.parse.quote(name, safe=""))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--metadata-dir", type=Path, required=True)
    parser.add_argument("--metadata-url", default="")
    parser.add_argument("--target-name", action="append", default=[])
    parser.add_argument("--target-base-url", default="")
    parser.add_argument("--target-dir", type=Path)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("init").add_argument("root", type=Path)
    commands.add_parser("refresh")
    commands.add_parser("download")
    return parser


if __name__ == "__main__":
    sys.exit(main())
