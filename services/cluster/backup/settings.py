"""The rules for the settings of scheduled backups. No I/O.

The destination is a directory, a web server or an S3 bucket. A backup contains the key of the
cluster's CA, so it may be sent over plain HTTP only if a passphrase encrypts it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import urlsplit

from services.cluster.backup import s3
from services.cluster.backup.status import Schedule
from services.lib.errors import StrakeError

USER = "HTTP_USER"
PASSWORD = "HTTP_PASSWORD"
MIN_INTERVAL_S = 10
MAX_INTERVAL_S = 366 * 86400
MAX_KEPT = 1000
_BUCKET = re.compile(r"[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]")
_FORMS = "write /DIRECTORY, https://HOST/PATH or s3://BUCKET/PREFIX"


class ScheduleError(StrakeError):
    """A schedule is invalid. The message never quotes a secret."""


def check(schedule: Schedule) -> None:
    """Raises ScheduleError."""
    if not MIN_INTERVAL_S <= schedule.every <= MAX_INTERVAL_S:
        raise ScheduleError(f"the interval must be from {MIN_INTERVAL_S} seconds to a year")
    if not 1 <= schedule.keep <= MAX_KEPT:
        raise ScheduleError(f"the number of backups to keep must be from 1 to {MAX_KEPT}")
    destination = schedule.destination
    credentials = schedule.credentials
    if not destination.isprintable():
        raise ScheduleError("the destination has a control character", _FORMS)
    if destination.startswith("/"):
        _check_credentials(credentials, required=(), optional=())
    elif destination.startswith("s3://"):
        _check_bucket(destination, credentials)
    else:
        _check_url(destination, "the destination")
        # A web server gets either no login or a complete one.
        _check_credentials(
            credentials, required=(USER, PASSWORD) if credentials else (), optional=()
        )
    server = credentials.get(s3.ENDPOINT, destination)
    if server.startswith("http:") and not schedule.passphrase:
        raise ScheduleError(
            "the key of the cluster's CA would cross the network unencrypted",
            "use https://, or encrypt the backups",
        )


def _check_bucket(destination: str, credentials: Mapping[str, str]) -> None:
    if not _BUCKET.fullmatch(destination.split("/")[2]):
        raise ScheduleError("the destination has no valid name of a bucket", _FORMS)
    _check_credentials(
        credentials, required=(s3.KEY_ID, s3.SECRET), optional=(s3.REGION, s3.ENDPOINT)
    )
    if not re.fullmatch(r"[\w-]*", credentials.get(s3.REGION, ""), re.ASCII):
        raise ScheduleError(f"{s3.REGION} is not the name of a region")
    if s3.ENDPOINT in credentials:
        _check_url(credentials[s3.ENDPOINT], s3.ENDPOINT)


def _check_url(text: str, what: str) -> None:
    try:
        url = urlsplit(text)
        # Reading `url.port` raises ValueError if the port is not a number in the valid range.
        is_valid = text.startswith(("http://", "https://")) and url.hostname and url.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ScheduleError(f"{what} is not valid", _FORMS)
    if "@" in url.netloc or url.query or url.fragment:
        hint = f"everybody can see it: put {USER} and {PASSWORD} into --credentials-file"
        raise ScheduleError(f"{what} must not have a login or a query", hint)


def _check_credentials(
    given: Mapping[str, str], required: tuple[str, ...], optional: tuple[str, ...]
) -> None:
    known = (*required, *optional)
    if missing := [name for name in required if not given.get(name)]:
        raise ScheduleError(f"this destination needs {' and '.join(missing)} in --credentials-file")
    if unknown := sorted(given.keys() - known):
        hint = f"it takes {', '.join(known) or 'no credentials'}"
        raise ScheduleError(f"this destination has no use for {unknown[0]}", hint)


def parse_credentials(text: str) -> dict[str, str]:
    """Parse lines of `NAME=VALUE`, as in an environment file. Raises ScheduleError."""
    found = {}
    for number, line in enumerate(map(str.strip, text.splitlines()), 1):
        if line and not line.startswith("#"):
            match = re.fullmatch(r"""(?:export\s+)?([A-Z_]+)\s*=\s*(["']?)(.*)\2""", line)
            if not match:
                raise ScheduleError(f"line {number} of the credentials is not NAME=VALUE")
            name, _quote, value = match.groups()
            found[name] = value
    return found
