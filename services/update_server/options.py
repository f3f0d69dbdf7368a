"""The command line of `update-server`."""

from __future__ import annotations

import argparse
import ipaddress
import math
import os
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import unquote

from services.lib.cli.durations import parse_duration
from services.lib.cli.values import integer
from services.update_server.api import flags as api_flags
from services.update_server.checks.admission import DEFAULT_MAX_MACHINES, DEFAULT_PER_MINUTE
from services.update_server.errors import InvalidError

_DATABASE_VARIABLE = "UPDATE_SERVER_DATABASE"

TASKS = {
    "backup": "Write the database to a file, also while the server runs.",
    "restore": "Load a backup into SQLite or PostgreSQL.",
    "move": "Copy the data from SQLite to PostgreSQL, or back.",
}
"""The commands that work on the database, in place of running the server."""


@dataclass(frozen=True, slots=True)
class Task:
    """A command of `TASKS`, which copies data from `source` to `target`.

    Attributes:
        source, target: a `str` is a database's URL. A `Path` is a data directory or a backup file.
        replace: whether data that the target already has may be replaced.
        pause: whether a restore pauses the groups of the backup.
    """

    name: str
    source: Path | str
    target: Path | str
    replace: bool = False
    pause: bool = False


@dataclass(frozen=True, slots=True)
class Options:
    """The values of the flags."""

    listen: tuple[str, int]
    repository: str | None
    root: Path | None
    data_dir: Path | None
    database: str | None
    tls_cert: Path | None
    tls_key: Path | None
    trusted_proxy: list[str]
    new_machines_per_minute: int | None
    require_lock_credential: bool
    gone_after: float
    forget_after: float
    audit_retention: float | None
    max_metadata_age: float | None
    max_machines: int
    start_empty: bool
    brand_name: str | None
    brand_colour: str | None
    brand_logo: Path | None
    brand_css: Path | None
    api: api_flags.ApiSettings


def parse(argv: list[str]) -> Options:
    """Parse the arguments. Raises InvalidError if they contradict each other."""
    args = _parser().parse_args(argv)
    if not args.data_dir and not args.database:
        raise InvalidError("the server needs a database", "pass --data-dir DIR or --database URL")
    if bool(args.tls_cert) != bool(args.tls_key):
        raise InvalidError("--tls-cert and --tls-key must be given together")
    if args.root and not args.repository:
        raise InvalidError("--root requires --repository")
    if args.max_metadata_age and not args.repository:
        raise InvalidError("--max-metadata-age requires --repository")
    if args.forget_after < args.gone_after:
        raise InvalidError("--forget-after must not be shorter than --gone-after")
    values = {name: getattr(args, name) for name in Options.__slots__ if name != "api"}
    return Options(**values, api=api_flags.from_arguments(args))


def parse_task(argv: list[str]) -> Task:
    """Parse the arguments of one of the `TASKS`. Raises InvalidError."""
    name = argv[0]
    parser = argparse.ArgumentParser(
        prog=f"update-server {name}", description=TASKS[name], allow_abbrev=False
    )
    add = parser.add_argument
    if name != "backup":
        add("--replace", action="store_true", help="replace the data that the target has")
    if name == "move":
        for flag, about in (("from", "source"), ("to", "target")):
            text = f"the {about}: a data directory, or postgresql://USER@HOST/NAME"
            add(f"--{flag}", dest=about, metavar="DIR|URL", type=_place, required=True, help=text)
        args = parser.parse_args(argv[1:])
        return Task(name, args.source, args.target, replace=args.replace)
    add("file", metavar="FILE", type=Path, help="the backup")
    _add_database(parser)
    if name == "restore":
        add("--no-pause", action="store_true", help="do not pause the groups of the backup")
    args = parser.parse_args(argv[1:])
    if not (place := args.database or args.data_dir):
        raise InvalidError(f"{name} needs a database", "pass --data-dir DIR or --database URL")
    if name == "backup":
        return Task(name, place, args.file)
    return Task(name, args.file, place, replace=args.replace, pause=not args.no_pause)


def _add_database(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--data-dir", metavar="DIR", type=Path, help="where to keep the SQLite database")
    add(
        "--database",
        metavar="URL",
        default=os.environ.get(_DATABASE_VARIABLE),
        help=f"use PostgreSQL: postgresql://USER@HOST/NAME (default: ${_DATABASE_VARIABLE})",
    )


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="update-server",
        description="Roll releases out to machines in stages, and show how that goes.",
        epilog="commands:\n" + "".join(f"  {name:9}{text}\n" for name, text in TASKS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    add = parser.add_argument
    add(
        "--repository",
        metavar="DIR|URL",
        type=_repository,
        help="the release repository, or an OCI export of it, to choose from and serve",
    )
    add(
        "--root",
        metavar="FILE",
        type=Path,
        help="the TUF root to trust (default: the repository's first root)",
    )
    add(
        "--max-metadata-age",
        metavar="DURATION",
        type=_age,
        help="accept expired metadata up to this age, such as 90d, at a site without a network",
    )
    _add_database(parser)
    add(
        "--start-empty",
        action="store_true",
        help="accept an empty database although the data directory was used with another",
    )
    add(
        "--audit-retention",
        metavar="DURATION",
        type=_duration,
        help="delete audit entries at this age (default: keep them)",
    )

    add = parser.add_argument_group("network").add_argument
    add(
        "--listen",
        metavar="HOST:PORT",
        type=_address,
        default="127.0.0.1:8000",
        help="the address to listen on; port 0 picks a free port (default: %(default)s)",
    )
    add("--tls-cert", metavar="FILE", type=Path, help="serve HTTPS with this certificate chain")
    add("--tls-key", metavar="FILE", type=Path, help="the certificate's private key")
    add(
        "--trusted-proxy",
        metavar="NETWORK",
        type=_network,
        action="append",
        default=[],
        help="accept X-Forwarded-For and X-Forwarded-Proto from this address; may be repeated",
    )

    add = parser.add_argument_group("machines").add_argument
    add(
        "--new-machines-per-minute",
        metavar="N",
        type=integer,
        help="the limit on new machine IDs per address, or 0 for none"
        f" (default: {DEFAULT_PER_MINUTE}, and none for loopback)",
    )
    add(
        "--max-machines",
        metavar="N",
        type=integer,
        default=DEFAULT_MAX_MACHINES,
        help="refuse new machine IDs beyond this number, or 0 for none (default: %(default)s)",
    )
    add(
        "--require-lock-credential",
        action="store_true",
        help="give reboot locks only to clients with a machine credential, even if no group"
        " requires one",
    )
    add(
        "--gone-after",
        metavar="DURATION",
        type=_duration,
        default="24h",
        help="leave a machine out of the figures once it is unseen for this long (default: 24h)",
    )
    add(
        "--forget-after",
        metavar="DURATION",
        type=_duration,
        default="30d",
        help="delete unseen machines, and machines' events and audit entries, at this age"
        " (default: 30d)",
    )

    api_flags.add_arguments(parser)
    add = parser.add_argument_group("brand (default: that of the repository's pages)").add_argument
    add("--brand-name", metavar="NAME", help="the name on the web pages")
    add("--brand-colour", metavar="#RRGGBB", help="the accent colour")
    add("--brand-logo", metavar="FILE", type=Path, help="the logo, as SVG or PNG")
    add("--brand-css", metavar="FILE", type=Path, help="a style sheet that is loaded last")
    return parser


def _place(text: str) -> Path | str:
    """Return a database's URL as it is, and anything else as the path of a data directory."""
    return text if "://" in text else Path(text)


def _repository(text: str) -> str:
    """Turn a `file:` URL into its path. Other URLs, and paths, stay as they are."""
    if not text.startswith("file:"):
        return text
    path = text.removeprefix("file://").removeprefix("localhost")
    if not path.startswith("/"):
        raise argparse.ArgumentTypeError("a file URL has the form file:///DIRECTORY")
    return unquote(path)


def _age(text: str) -> float:
    # `6m` would be six minutes, but is probably meant as months, so that unit is refused. The age
    # must be between an hour and a hundred years.
    if text.endswith("m") or not 3600 <= _duration(text) <= 36500 * 86400:
        raise argparse.ArgumentTypeError(f"{text!r} is not an age in hours or days, such as 90d")
    return _duration(text)


def _address(text: str) -> tuple[str, int]:
    host, colon, port = text.rpartition(":")
    if not (colon and port.isascii() and port.isdigit() and int(port) < 1 << 16):
        raise argparse.ArgumentTypeError(f"{text!r} is not HOST:PORT, such as 0.0.0.0:8000")
    return host.removeprefix("[").removesuffix("]"), int(port)


def _network(text: str) -> str:
    try:
        return str(ipaddress.ip_network(text))
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def _duration(text: str) -> float:
    try:
        seconds = parse_duration(text, maximum=math.inf)
    except ValueError:
        seconds = 0
    if seconds < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration such as 90s, 12h or 30d")
    return seconds
